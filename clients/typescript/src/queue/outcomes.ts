/** Sends the outcomes of a worker's jobs in batches. */

import type { Cluster } from "../cluster.js";
import type { Connection } from "../connection.js";
import { REASON_CHARS_MAX } from "../constants.js";
import { type Argument, BATCH_LENGTH_MAX } from "../encoding.js";
import { describeError, isReply, Notice, outlastsTtl } from "../errors.js";
import type { Lease } from "./job.js";

/** The number of jobs that a log line names. */
const NAMED_JOBS_MAX = 10;
/**
 * Outcomes normally wait for the end of the event loop's turn. If the last batch is older than
 * this, handlers may be blocking the loop, so an outcome is sent immediately.
 */
const BATCH_WINDOW_MS = 100;

/**
 * A job is "postponed" by its handler, or "returned" by a stopping worker, and neither uses an
 * attempt.
 */
export type Outcome =
  | { kind: "done" }
  | { kind: "failed" | "lost" | "dead"; reason: string }
  | { kind: "postponed" | "returned"; reason: string; delayMs: number };

export const DONE: Outcome = { kind: "done" };

export class Outcomes {
  readonly #cluster: Cluster;
  readonly #connection: Connection;
  readonly #queue: string;
  readonly #onSettled: () => void;
  /** Jobs with identical outcomes share a command. */
  readonly #batches = new Map<string, { outcome: Outcome; leases: Lease[] }>();
  #pending = 0;
  #flushedAt = 0;

  /** `onSettled` is called whenever `pending` falls. */
  constructor(cluster: Cluster, connection: Connection, queue: string, onSettled: () => void) {
    this.#cluster = cluster;
    this.#connection = connection;
    this.#queue = queue;
    this.#onSettled = onSettled;
  }

  /** The number of outcomes that the node has not confirmed yet. */
  get pending(): number {
    return this.#pending;
  }

  add(lease: Lease, outcome: Outcome, now: number): void {
    lease.isHeld = false;
    this.#pending++;
    if (this.#batches.size === 0) setImmediate(() => this.flush());

    const key = outcome === DONE ? "" : JSON.stringify(outcome);
    let batch = this.#batches.get(key);
    if (!batch) {
      batch = { outcome, leases: [] };
      this.#batches.set(key, batch);
    }
    batch.leases.push(lease);

    const isFull = batch.leases.length === BATCH_LENGTH_MAX;
    if (isFull || now - this.#flushedAt > BATCH_WINDOW_MS) this.flush();
  }

  flush(): void {
    this.#flushedAt = performance.now();
    for (const { outcome, leases } of this.#batches.values()) {
      void this.#send(outcome, leases).then(() => {
        this.#pending -= leases.length;
        this.#onSettled();
      });
    }
    this.#batches.clear();
  }

  async #send(outcome: Outcome, leases: Lease[]): Promise<void> {
    const command = outcome.kind === "done" ? "Q.ACK" : "Q.NACK";
    const args = [this.#queue, ...toArguments(outcome), ...leases.map((lease) => lease.receipt)];
    const deadline = performance.now() + this.#cluster.callTimeoutMs;

    try {
      const { value, wasRetried } = await this.#connection.send<string>(command, args, {
        deadline,
      });

      // An earlier attempt may have used the receipts, and a lost job's receipt is usually invalid.
      const missed = leases.length - Number(value);
      if (missed > 0 && !wasRetried && outcome.kind !== "lost") {
        const problem = `${command} came too late for ${missed} of ${this.#describe(leases)}`;
        this.#cluster.report(
          new Notice(`${problem}: a job whose lease has expired will run again`),
        );
      }
    } catch (cause) {
      await this.#recover(command, outcome, leases, cause);
    }
  }

  /** Handles a failed command, by trying the outcome's fallback if it has one. */
  async #recover(
    command: string,
    outcome: Outcome,
    leases: Lease[],
    cause: unknown,
  ): Promise<void> {
    const problem = `${command} failed for ${this.#describe(leases)} (${describeError(cause)})`;
    const fallback = isReply(cause) && toFallback(outcome, cause);
    if (!fallback) {
      this.#cluster.report(
        new Notice(`${problem}; they may run again when their leases expire`, { cause }),
      );
    } else if (outlastsTtl(cause) && leases.length > 1) {
      // The delay may exceed the time to live of only some of the messages.
      await Promise.all(leases.map((lease) => this.#send(outcome, [lease])));
    } else {
      const result = fallback.kind === "dead" ? "they become dead letters" : "they use an attempt";
      this.#cluster.report(new Notice(`${problem}; ${result}`, { cause }));
      await this.#send(fallback, leases);
    }
  }

  #describe(leases: Lease[]): string {
    const numbers = leases.slice(0, NAMED_JOBS_MAX).map((lease) => lease.number);
    if (leases.length > NAMED_JOBS_MAX) numbers.push("...");
    return `the jobs [${numbers.join(", ")}] of ${this.#queue}`;
  }
}

/** Returns the closest outcome to try after the node has rejected this one, if there is any. */
function toFallback(outcome: Outcome, rejection: Error): Outcome | undefined {
  if (outcome.kind === "done" || outcome.kind === "failed" || outcome.kind === "lost") {
    return undefined;
  }

  if (outcome.kind === "postponed" && outlastsTtl(rejection)) {
    return { kind: "dead", reason: `${outcome.reason}, but the job would expire before then` };
  }
  return { kind: "failed", reason: outcome.reason };
}

/** Returns the arguments between the queue's name and the receipts. */
function toArguments(outcome: Outcome): Argument[] {
  if (outcome.kind === "done") return [];
  if (outcome.kind === "postponed" || outcome.kind === "returned") {
    return ["POSTPONE", outcome.delayMs, "RECEIPTS"];
  }

  const args = ["REASON", outcome.reason.slice(0, REASON_CHARS_MAX), "RECEIPTS"];
  return outcome.kind === "dead" ? ["DEAD", ...args] : args;
}
