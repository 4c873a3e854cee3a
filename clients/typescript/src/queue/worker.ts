/**
 * Runs a queue's jobs.
 *
 * The worker takes as many messages as it has free slots, starts their handlers, and sends their
 * outcomes. A slot is free as soon as its handler ends, so the next take overlaps with the
 * acknowledgement. Takes block, so outcomes and renewals use a second connection.
 *
 * A handler that computes synchronously blocks the event loop, and with it all timers and replies.
 * The worker therefore does its bookkeeping between handlers too: it sends the finished job's
 * outcome, renews the leases that are due, and only starts a job whose lease is fresh.
 */

import { randomUUID } from "node:crypto";
import type { Cluster } from "../cluster.js";
import { Connection } from "../connection.js";
import {
  ABANDON_AFTER_MS,
  LEASE_MS_MIN,
  SHUTDOWN_DELAY_MS,
  STOP_GRACE_MS,
  TAKE_WAIT_MS_MAX,
  TAKE_WAIT_MS_MIN,
} from "../constants.js";
import { BATCH_LENGTH_MAX } from "../encoding.js";
import {
  describeError,
  findVerdict,
  Notice,
  Permanent,
  RetryAfter,
  throwIfError,
} from "../errors.js";
import { noteAbandonedHandler, noteAbandonedHandlerEnded, type StopOptions } from "../signals.js";
import { checkDuration, checkInteger, checkOptions } from "../validation.js";
import { Alarm, Condition, nextTurn, onAbort } from "../waiting.js";
import { type Job, Lease, LeasedJob, LOST_MESSAGES, type LostReason, type Taken } from "./job.js";
import { DONE, type Outcome, Outcomes } from "./outcomes.js";
import { Renewals } from "./renewals.js";

/** How long handlers may occupy the event loop before the worker yields to sockets and signals. */
const BURST_MS = 10;
/**
 * The node starts a job's time limit before the worker receives the job, so it ends the lease
 * slightly early. A lease that is lost this close to the deadline counts as a timeout.
 */
const TIMEOUT_SKEW_MS = 100;
/** Takes pause while there are more unconfirmed outcomes than this per slot. */
const PENDING_OUTCOMES_PER_SLOT = 2;

const NOT_STARTED: Outcome = {
  kind: "returned",
  delayMs: 0,
  reason: "the worker was shutting down",
};
const SHUT_DOWN: Outcome = {
  kind: "returned",
  delayMs: SHUTDOWN_DELAY_MS,
  reason: LOST_MESSAGES.shutdown,
};
const LEASE_LOST: Outcome = { kind: "lost", reason: LOST_MESSAGES.lease };

export interface WorkOptions extends StopOptions {
  /** The maximum number of concurrent jobs. The default is 1. */
  concurrency?: number;
  /**
   * How long a crashed worker's jobs wait before they are redelivered. The minimum is 1000, and the
   * default is the queue's `visibilityMs`. Leases are renewed, so jobs may run for longer.
   */
  leaseMs?: number;
  /** The time limit of jobs for which neither the message nor the queue sets one. */
  timeoutMs?: number;
  /**
   * How long a stopping worker waits for its handlers. It then aborts their `lost` signals, gives
   * their jobs back without using an attempt, and returns. By default, it waits indefinitely.
   */
  shutdownTimeoutMs?: number;
}

interface WorkerSettings {
  concurrency: number;
  leaseMs: number | undefined;
  timeoutMs: number;
  shutdownTimeoutMs: number;
}

const WORK_OPTIONS = [
  "concurrency",
  "leaseMs",
  "timeoutMs",
  "shutdownTimeoutMs",
  "signal",
  "handleSignals",
];

export function parseWorkOptions(options: WorkOptions): WorkerSettings {
  checkOptions("the options", options, WORK_OPTIONS);

  const { concurrency, leaseMs, timeoutMs, shutdownTimeoutMs } = options;
  return {
    concurrency: checkInteger("concurrency", concurrency ?? 1, 1),
    leaseMs: leaseMs == null ? undefined : checkDuration("leaseMs", leaseMs, LEASE_MS_MIN),
    timeoutMs: checkDuration("timeoutMs", timeoutMs ?? 0) || Infinity,
    shutdownTimeoutMs:
      shutdownTimeoutMs == null ? Infinity : checkDuration("shutdownTimeoutMs", shutdownTimeoutMs),
  };
}

/** A series of handler starts within one turn of the event loop. */
interface Burst {
  endsAt?: number;
}

export class Worker {
  readonly #cluster: Cluster;
  readonly #queue: string;
  readonly #handle: (job: Job) => unknown;
  readonly #settings: WorkerSettings;
  readonly #stop: AbortController;
  readonly #takeConnection: Connection;
  readonly #controlConnection: Connection;
  readonly #outcomes: Outcomes;
  readonly #renewals: Renewals;
  readonly #alarm = new Alarm(() => this.#check());
  readonly #changed = new Condition();
  /** The jobs that are leased but not started, in the order of their delivery. */
  readonly #waiting = new Set<Lease>();
  /** The jobs whose handlers occupy a slot. */
  readonly #running = new Set<Lease>();
  #burst: Burst | undefined;
  #nextRenewalAt = Infinity;
  #shutdownAt = Infinity;
  #isStopping = false;

  constructor(
    cluster: Cluster,
    queue: string,
    handle: (job: Job) => unknown,
    settings: WorkerSettings,
    stop: AbortController,
  ) {
    this.#cluster = cluster;
    this.#queue = queue;
    this.#handle = handle;
    this.#settings = settings;
    this.#stop = stop;
    this.#takeConnection = new Connection(cluster.seeds);
    this.#controlConnection = new Connection(cluster.seeds);
    this.#outcomes = new Outcomes(cluster, this.#controlConnection, queue, () =>
      this.#changed.notify(),
    );
    this.#renewals = new Renewals(this.#controlConnection, queue, cluster.report, (lease) => {
      const isOverdue = performance.now() >= lease.deadline - TIMEOUT_SKEW_MS;
      this.#lose(lease, isOverdue ? "timeout" : "lease");
    });
  }

  async run(): Promise<void> {
    onAbort(this.#stop.signal, () => this.#beginStop());
    this.#controlConnection.open();

    let failure: unknown;
    const taking = this.#takeAll().catch((error) => {
      if (!this.#isStopping) failure = error;
      this.#stop.abort();
    });
    await this.#changed.until(() => this.#isStopping && this.#running.size === 0);

    // The last take may still return messages, which have to be given back.
    this.#takeConnection.close(STOP_GRACE_MS);
    const closing = setTimeout(() => this.#controlConnection.close(), STOP_GRACE_MS);
    await taking;
    await this.#changed.until(() => this.#outcomes.pending === 0);

    clearTimeout(closing);
    this.#controlConnection.close();
    this.#alarm.clear();
    if (failure) throw failure;
  }

  async #takeAll(): Promise<void> {
    const { concurrency, leaseMs } = this.#settings;
    const name = randomUUID();
    const visible = leaseMs === undefined ? [] : ["VISIBLE", leaseMs];
    let sequence = 1;
    let blockMs = TAKE_WAIT_MS_MAX;

    while (true) {
      await this.#changed.until(() => this.#isStopping || this.#hasCapacity());

      // Handlers that end in the same turn share one take.
      await nextTurn();
      if (this.#isStopping) return;

      const count = Math.min(concurrency - this.#running.size, BATCH_LENGTH_MAX);
      const once = ["ONCE", name, sequence];
      const args = [this.#queue, "COUNT", count, ...visible, "WAIT", blockMs, ...once];
      const options = { blockMs, retryArgs: [...args, "RETRY"] };
      const { value, sentAt } = await this.#takeConnection.send<Taken[]>("Q.TAKE", args, options);

      // A long wait on a busy sharded queue can miss a wake-up, so waits start short after a job.
      if (value.length > 0) {
        sequence++;
        blockMs = TAKE_WAIT_MS_MIN;
        this.#accept(value, sentAt);
      } else {
        blockMs = Math.min(2 * blockMs, TAKE_WAIT_MS_MAX);
      }
    }
  }

  #hasCapacity(): boolean {
    const { concurrency } = this.#settings;
    return (
      this.#waiting.size === 0 &&
      this.#running.size < concurrency &&
      this.#outcomes.pending <= PENDING_OUTCOMES_PER_SLOT * concurrency
    );
  }

  #accept(messages: Taken[], sentAt: number): void {
    const now = performance.now();
    for (const taken of messages) {
      const lease = new Lease(taken, sentAt, now);
      this.#waiting.add(lease);
      this.#nextRenewalAt = Math.min(this.#nextRenewalAt, lease.renewAt);
    }

    if (this.#isStopping) {
      this.#giveBackWaiting(now);
    } else {
      this.#alarm.set(this.#nextRenewalAt);
      this.#scheduleBurst();
    }
  }

  /**
   * Starts each waiting job in a separate callback. Node.js runs promise continuations between
   * callbacks, so a handler that does no I/O ends before the next handler starts.
   */
  #scheduleBurst(): void {
    const burst: Burst = {};
    this.#burst = burst;
    for (let index = 0; index < this.#waiting.size; index++) {
      setImmediate(() => this.#startNext(burst));
    }
  }

  /** Starts the oldest waiting job, unless a newer burst has replaced this one. */
  #startNext(burst: Burst): void {
    const [lease] = this.#waiting;
    if (burst !== this.#burst || !lease) return;

    const now = performance.now();
    burst.endsAt ??= now + BURST_MS;

    if (now >= lease.deadline) {
      this.#lose(lease, "timeout");
    } else if (now >= lease.startBy) {
      void this.#refresh(now + lease.durationMs);
    } else if (now > burst.endsAt) {
      this.#scheduleBurst();
    } else {
      this.#renewDue(now);
      void this.#run(lease, now);
    }
  }

  /**
   * Renews all leases, and starts no handler until the node has replied. A lease may look old only
   * because its take waited for a long time, and the renewal shows whether it is still valid.
   */
  async #refresh(deadline: number): Promise<void> {
    this.#burst = undefined;
    this.#outcomes.flush();
    await this.#renewals.renew(this.#heldLeases(), deadline);

    const now = performance.now();
    for (const lease of this.#waiting) {
      lease.startBy = Math.min(now + lease.freshMs, lease.expiresAt);
      if (now >= lease.expiresAt) this.#lose(lease, "lease");
    }
    this.#scheduleBurst();
  }

  async #run(lease: Lease, startedAt: number): Promise<void> {
    this.#waiting.delete(lease);
    this.#running.add(lease);

    // The worker's time limit only applies if the node has not set one.
    if (lease.deadline === Infinity) lease.deadline = startedAt + this.#settings.timeoutMs;
    this.#alarm.set(Math.min(lease.deadline, lease.expiresAt));
    this.#changed.notify();

    let outcome = DONE;
    try {
      // The local variable keeps the handler from receiving the worker as `this`.
      const handle = this.#handle;
      throwIfError(await handle(new LeasedJob(lease)));
    } catch (error) {
      outcome = this.#toOutcome(lease, error);
    }

    const now = performance.now();
    if (lease.isHeld && now >= lease.deadline) this.#lose(lease, "timeout");
    if (lease.isHeld) this.#outcomes.add(lease, outcome, now);

    const hadSlot = this.#running.delete(lease);
    if (!hadSlot) noteAbandonedHandlerEnded();

    // A cancelled message blocks its FIFO group until it is returned or its lease ends.
    if (hadSlot && lease.lostReason === "lease") this.#outcomes.add(lease, LEASE_LOST, now);

    this.#renewDue(now);
    this.#changed.notify();
  }

  #toOutcome(lease: Lease, cause: unknown): Outcome {
    const verdict = findVerdict(cause);
    if (verdict instanceof RetryAfter) {
      return { kind: "postponed", delayMs: verdict.delayMs, reason: verdict.message };
    }

    // A lost job has already been reported, and its handler was asked to abort.
    const isAbortError = (cause as Error | undefined)?.name === "AbortError";
    if (!lease.lostReason || !isAbortError) {
      this.#cluster.report(
        new Error(`job ${lease.number} of ${this.#queue} has failed`, { cause }),
      );
    }

    if (verdict instanceof Permanent) return { kind: "dead", reason: verdict.message };
    return { kind: "failed", reason: describeError(cause) };
  }

  /** Takes a job away from its handler, or drops it if it has not started. */
  #lose(lease: Lease, reason: LostReason): void {
    if (!lease.isHeld) return;

    const message = LOST_MESSAGES[reason];
    const now = performance.now();
    const wasWaiting = this.#waiting.delete(lease);

    // A running job that has lost its lease is only returned once its handler has ended.
    if (reason === "timeout") {
      this.#outcomes.add(lease, { kind: "lost", reason: message }, now);
    } else if (reason === "shutdown") {
      this.#outcomes.add(lease, SHUT_DOWN, now);
    } else if (wasWaiting) {
      this.#outcomes.add(lease, LEASE_LOST, now);
    }

    this.#cluster.report(new Notice(`giving up job ${lease.number} of ${this.#queue}: ${message}`));
    lease.lose(reason);
    this.#changed.notify();
  }

  #heldLeases(): Lease[] {
    return [...this.#running, ...this.#waiting].filter((lease) => lease.isHeld);
  }

  #renewDue(now: number): void {
    if (now < this.#nextRenewalAt) return;

    // Leases that are almost due are renewed early, so that they share a command.
    const held = this.#heldLeases();
    const due = held.filter((lease) => lease.renewAt - now < lease.renewalIntervalMs / 2);

    // The renewal is retried until the last of these leases has expired.
    let deadline = now;
    for (const lease of due) {
      deadline = Math.max(deadline, lease.expiresAt);
    }
    void this.#renewals.renew(due, deadline);

    this.#nextRenewalAt = Infinity;
    for (const lease of held) {
      this.#nextRenewalAt = Math.min(this.#nextRenewalAt, lease.renewAt);
    }
    this.#alarm.set(this.#nextRenewalAt);
  }

  /** Enforces time limits, lease ends and the shutdown timeout, and renews leases. */
  #check(): void {
    const now = performance.now();
    let next = Infinity;
    for (const lease of this.#running) {
      if (now >= lease.deadline) {
        this.#lose(lease, "timeout");
      } else if (now >= lease.expiresAt) {
        this.#lose(lease, "lease");
      } else if (now >= this.#shutdownAt) {
        this.#lose(lease, "shutdown");
      }

      // Nothing can end a handler that ignores its signal, so it only loses its slot.
      const abandonAt = Math.min(lease.deadline + ABANDON_AFTER_MS, this.#shutdownAt);
      if (now >= abandonAt) {
        this.#running.delete(lease);
        noteAbandonedHandler();
        continue;
      }

      next = Math.min(next, abandonAt);
      if (lease.isHeld) next = Math.min(next, lease.deadline, lease.expiresAt);
    }

    this.#renewDue(now);
    if (this.#running.size + this.#waiting.size > 0) {
      this.#alarm.set(Math.min(next, this.#nextRenewalAt));
    }
    this.#changed.notify();
  }

  #beginStop(): void {
    const now = performance.now();
    this.#isStopping = true;
    this.#shutdownAt = now + this.#settings.shutdownTimeoutMs;
    this.#alarm.set(this.#shutdownAt);

    this.#giveBackWaiting(now);
    for (const lease of this.#running) {
      lease.announceStop();
    }
    this.#changed.notify();
  }

  #giveBackWaiting(now: number): void {
    for (const lease of this.#waiting) {
      this.#outcomes.add(lease, NOT_STARTED, now);
    }
    this.#waiting.clear();
  }
}
