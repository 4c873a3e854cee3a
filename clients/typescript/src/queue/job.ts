/** A job as its handler sees it, and the lease that the worker keeps for it. */

import { RENEWALS_PER_LEASE } from "../constants.js";
import { toMap } from "../encoding.js";

/** Why a job no longer belongs to its handler. */
export type LostReason = "timeout" | "lease" | "shutdown";

/** A message that is leased to a worker. */
export interface Job {
  /** The message's number, which `push` returned. */
  id: string;
  payload: Buffer;
  headers: Map<string, Buffer>;
  /** The number of times the message has been delivered, including this time. */
  deliveries: number;
  /** Lets you call `Q.ACK` in your own transaction or script. */
  receipt: string;
  /**
   * Aborts when the handler should give up, because another worker may receive the message. The
   * handler's result is ignored from then on.
   */
  readonly lost: AbortSignal;
  /**
   * Says why `lost` has aborted: the time limit ran out, the lease expired or was cancelled, or the
   * worker's `shutdownTimeoutMs` ended.
   */
  readonly lostReason: LostReason | undefined;
  /** Aborts when the worker begins to shut down. The handler may still finish the job. */
  readonly stopping: AbortSignal;
  /** Parses the payload as JSON. The type is not checked. */
  json<T = unknown>(): T;
  /** Tells the worker that you have sent `Q.ACK` yourself, so that it leaves the message alone. */
  markAcknowledged(): void;
}

/** One message in the reply to Q.TAKE. */
export type Taken = [
  number: string,
  receipt: Buffer,
  payload: Buffer,
  deliveries: string,
  headers: Buffer[],
  leaseMs: string,
  timeoutMs: string,
];

export const LOST_MESSAGES: Record<LostReason, string> = {
  timeout: "the job exceeded its time limit",
  lease: "the job's lease expired or was cancelled",
  shutdown: "the worker shut down before the job finished",
};

/** The worker's record of a job. */
export class Lease {
  readonly taken: Taken;
  readonly number: string;
  readonly receipt: string;
  readonly durationMs: number;
  /** The earliest time at which the node can have started or last renewed the lease. */
  confirmedAt: number;
  /** When the next renewal is due. */
  renewAt: number;
  /** If the handler has not started by this time, the lease must be renewed first. */
  startBy: number;
  /** When the time limit runs out. */
  deadline: number;
  /** Whether the worker still has to renew the lease and send the job's outcome. */
  isHeld = true;
  lostReason: LostReason | undefined;

  // Controllers are expensive and most handlers never look at them, so they are created on demand.
  #lost: AbortController | undefined;
  #stopping: AbortController | undefined;
  #isStopping = false;

  constructor(taken: Taken, sentAt: number, receivedAt: number) {
    const [number, receipt, _payload, _deliveries, _headers, leaseMs, timeoutMs] = taken;
    this.taken = taken;
    this.number = number;
    this.receipt = receipt.toString();
    this.durationMs = Number(leaseMs);
    this.confirmedAt = sentAt;
    this.renewAt = sentAt + this.renewalIntervalMs;
    this.startBy = sentAt + this.freshMs;
    this.deadline = Number(timeoutMs) > 0 ? receivedAt + Number(timeoutMs) : Infinity;
  }

  get expiresAt(): number {
    return this.confirmedAt + this.durationMs;
  }

  get renewalIntervalMs(): number {
    return this.durationMs / RENEWALS_PER_LEASE;
  }

  /**
   * The age up to which a lease is fresh enough for its job to start. The worker cannot renew a
   * lease while a handler blocks the event loop, so most of the lease must be left.
   */
  get freshMs(): number {
    return this.durationMs / 5;
  }

  get lost(): AbortSignal {
    this.#lost ??= new AbortController();
    this.#abortIfLost();
    return this.#lost.signal;
  }

  get stopping(): AbortSignal {
    this.#stopping ??= new AbortController();
    if (this.#isStopping) this.#stopping.abort();
    return this.#stopping.signal;
  }

  lose(reason: LostReason): void {
    this.isHeld = false;
    this.lostReason = reason;
    this.#abortIfLost();
  }

  announceStop(): void {
    this.#isStopping = true;
    this.#stopping?.abort();
  }

  #abortIfLost(): void {
    if (this.lostReason) {
      this.#lost?.abort(new DOMException(LOST_MESSAGES[this.lostReason], "AbortError"));
    }
  }
}

export class LeasedJob implements Job {
  /** `lost` is an own property, so that it survives `{ ...job }`. */
  static readonly #LOST: PropertyDescriptor = {
    enumerable: true,
    get(this: LeasedJob) {
      return this.#lease.lost;
    },
  };

  readonly #lease: Lease;
  id: string;
  payload: Buffer;
  headers: Map<string, Buffer>;
  deliveries: number;
  receipt: string;
  declare readonly lost: AbortSignal;

  constructor(lease: Lease) {
    const [_number, _receipt, payload, deliveries, headers] = lease.taken;
    this.#lease = lease;
    this.id = lease.number;
    this.payload = payload;
    this.headers = toMap(headers);
    this.deliveries = Number(deliveries);
    this.receipt = lease.receipt;
    Object.defineProperty(this, "lost", LeasedJob.#LOST);
  }

  get lostReason(): LostReason | undefined {
    return this.#lease.lostReason;
  }

  get stopping(): AbortSignal {
    return this.#lease.stopping;
  }

  json<T = unknown>(): T {
    return JSON.parse(this.payload.toString());
  }

  markAcknowledged(): void {
    this.#lease.isHeld = false;
  }
}
