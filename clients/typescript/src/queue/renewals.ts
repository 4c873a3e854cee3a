/** Renews a worker's leases in batches. */

import type { Connection } from "../connection.js";
import { BATCH_LENGTH_MAX } from "../encoding.js";
import { isReply, type Report } from "../errors.js";
import type { Lease } from "./job.js";

const SILENCE_MS_MIN = 500;

export class Renewals {
  readonly #connection: Connection;
  readonly #queue: string;
  readonly #report: Report;
  readonly #onLost: (lease: Lease) => void;

  /** `onLost` is called for each lease that the node no longer knows. */
  constructor(
    connection: Connection,
    queue: string,
    report: Report,
    onLost: (lease: Lease) => void,
  ) {
    this.#connection = connection;
    this.#queue = queue;
    this.#report = report;
    this.#onLost = onLost;
  }

  /** Renews `leases`, and retries until `deadline`. Never rejects. */
  async renew(leases: Lease[], deadline: number): Promise<void> {
    const now = performance.now();
    const batches: Lease[][] = [];
    for (const lease of leases) {
      lease.renewAt = now + lease.renewalIntervalMs;

      // The leases in a batch must have the same duration. Durations only differ after a change to
      // the queue's settings.
      const batch = batches.at(-1);
      if (batch?.[0]?.durationMs === lease.durationMs && batch.length < BATCH_LENGTH_MAX) {
        batch.push(lease);
      } else {
        batches.push([lease]);
      }
    }

    await Promise.all(batches.map((batch) => this.#extend(batch, deadline)));
  }

  async #extend(leases: Lease[], deadline: number): Promise<void> {
    const { durationMs, renewalIntervalMs } = leases[0] as Lease;
    // If the node is silent, the next one must be asked while the lease still lasts.
    const options = { deadline, silenceMs: Math.max(renewalIntervalMs, SILENCE_MS_MIN) };
    const args = [this.#queue, durationMs, ...leases.map((lease) => lease.receipt)];
    try {
      const { value, sentAt } = await this.#connection.send<string>("Q.EXTEND", args, options);
      const renewed = Number(value);
      const held = leases.filter((lease) => lease.isHeld);

      if (renewed === leases.length) {
        for (const lease of held) {
          lease.confirmedAt = Math.max(lease.confirmedAt, sentAt);
        }
      } else if (renewed === 0) {
        for (const lease of held) {
          this.#onLost(lease);
        }
      } else {
        // The reply does not say which leases are gone, so the two halves are renewed separately.
        const middle = Math.ceil(held.length / 2);
        const halves = [held.slice(0, middle), held.slice(middle)].filter(
          (half) => half.length > 0,
        );
        await Promise.all(halves.map((half) => this.#extend(half, deadline)));
      }
    } catch (cause) {
      // If the cluster is unreachable, the worker reports each lease when it expires.
      if (isReply(cause)) {
        this.#report(new Error(`cannot renew the leases of ${this.#queue}`, { cause }));
      }
    }
  }
}
