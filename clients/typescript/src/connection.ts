/**
 * Sends commands, and retries them through failovers.
 *
 * A connection keeps each request until it is answered, aborted or overdue. If the socket breaks or
 * the node falls silent, the connection opens a socket to the next seed, and sends the remaining
 * requests again in their original order. Every command must therefore be safe to repeat.
 */

import type { Redis } from "ioredis";
import type { Argument } from "./encoding.js";
import { describeError, isReply, TimeoutError } from "./errors.js";
import type { Seeds } from "./seeds.js";
import { Alarm, onAbort } from "./waiting.js";

/** How long a node may stay silent, or keep asking for retries, before the next seed is tried. */
const NODE_TIMEOUT_MS = 3000;
/** Large requests get extra time, on the assumption that at least 1 MiB is sent per second. */
const BYTES_PER_MS = 1024;
const CHECK_INTERVAL_MS = 250;
const RETRY_PAUSE_MS = 100;
const RECONNECT_PAUSE_MS_MIN = 25;
const RECONNECT_PAUSE_MS_MAX = 400;

/** Determines when a request stops retrying. */
export interface Limit {
  /** The time at which the request fails with a `TimeoutError`. The default is never. */
  deadline?: number;
  signal?: AbortSignal;
}

export interface RequestOptions extends Limit {
  /** How long the node may deliberately wait before it replies. */
  blockMs?: number;
  /** Gives up on a silent node after this time, if that is earlier than usual. */
  silenceMs?: number;
  /** Replaces the arguments from the second attempt on. */
  retryArgs?: Argument[];
}

export interface Response<T> {
  value: T;
  /** When the successful attempt began. The node cannot have executed that attempt earlier. */
  sentAt: number;
  /** Whether there was an earlier attempt, which the node may have executed too. */
  wasRetried: boolean;
}

interface Request {
  command: string;
  args: Argument[];
  options: RequestOptions;
  attempts: number;
  /** When to send the next attempt, if none is in flight. */
  retryAt: number;
  resolve: (response: Response<unknown>) => void;
  reject: (error: unknown) => void;
  unsubscribe?: () => void;
}

/** The state of one socket. */
interface Link {
  redis: Redis;
  seed: number;
  /** The unanswered attempts, including those whose callers have given up. */
  inFlight: Set<Request>;
  bytesRead: number;
  checkedAt: number;
  silentMs: number;
  /** The time since which the node has only replied with transient errors. */
  failingSince?: number;
  error?: Error;
}

export class Connection {
  readonly #seeds: Seeds;
  readonly #coalescesWrites: boolean;
  readonly #requests = new Set<Request>();
  readonly #alarm = new Alarm(() => this.#check());
  #link: Link | undefined;
  #reconnectAt = 0;
  #reconnectPauseMs = RECONNECT_PAUSE_MS_MIN;
  #closeAt = Infinity;
  #lastError: unknown;

  /** With `coalescesWrites`, the commands of one tick are written together when it ends. */
  constructor(seeds: Seeds, { coalescesWrites = false } = {}) {
    this.#seeds = seeds;
    this.#coalescesWrites = coalescesWrites;
  }

  /** The error of the last attempt, if it failed and is being retried. */
  get lastError(): unknown {
    return this.#lastError;
  }

  /** Connects ahead of the first request. */
  open(): void {
    this.#link ??= this.#connect();
  }

  /** Sends a command. In the reply, strings are buffers and integers are strings. */
  send<T>(command: string, args: Argument[], options: RequestOptions): Promise<Response<T>> {
    return new Promise<Response<unknown>>((resolve, reject) => {
      const { signal, deadline = Infinity } = options;
      const now = performance.now();
      if (signal?.aborted) throw signal.reason;
      if (now >= this.#closeAt) throw closedError(command);

      // Another connection has given up on this seed, so there is no need to wait for it again.
      if (this.#link?.inFlight.size === 0 && this.#link.seed !== this.#seeds.current) {
        this.#disconnect();
      }

      const request: Request = { command, args, options, attempts: 0, retryAt: 0, resolve, reject };
      this.#requests.add(request);
      if (signal) {
        request.unsubscribe = onAbort(signal, () => this.#abandon(request, signal.reason));
      }

      // While the connection waits to reconnect, a new request must not overtake the older ones.
      const mayConnect = this.#requests.size === 1 && now >= this.#reconnectAt;
      if (this.#link || mayConnect) {
        this.#attempt(request, now);
      } else {
        this.#alarm.set(this.#reconnectAt);
      }

      this.#alarm.set(Math.min(deadline, this.#closeAt, now + CHECK_INTERVAL_MS));
    }) as Promise<Response<T>>;
  }

  /** Disconnects as soon as all requests are answered, and rejects any that outlast `graceMs`. */
  close(graceMs = 0): void {
    this.#closeAt = Math.min(this.#closeAt, performance.now() + graceMs);
    this.#check();
  }

  #connect(): Link {
    const link: Link = {
      seed: this.#seeds.current,
      redis: this.#seeds.openManaged(),
      inFlight: new Set(),
      bytesRead: 0,
      checkedAt: 0,
      silentMs: 0,
    };

    link.redis.on("error", (error) => {
      link.error = error;
      // After a failed SELECT, ioredis would continue in the wrong database.
      if (isReply(error)) this.#refuse(link, error);
    });
    link.redis.on("end", () =>
      this.#fail(link, link.error ?? new Error("the node closed the connection")),
    );
    link.redis.connect().catch(() => {});
    return link;
  }

  #attempt(request: Request, now: number): void {
    this.#link ??= this.#connect();
    const link = this.#link;

    // The time for which the socket was idle does not count as silence.
    if (link.inFlight.size === 0) {
      link.checkedAt = now;
      link.silentMs = 0;
    }
    link.inFlight.add(request);

    const { stream } = link.redis;
    if (this.#coalescesWrites && link.redis.status === "ready" && !stream.writableCorked) {
      stream.cork();
      process.nextTick(() => stream.uncork());
    }

    const wasRetried = request.attempts > 0;
    request.attempts++;

    const { retryArgs } = request.options;
    const args = wasRetried && retryArgs ? retryArgs : request.args;
    link.redis.callBuffer(request.command, args).then(
      (value) => this.#onReply(link, request, { value, sentAt: now, wasRetried }),
      (error) => this.#onError(link, request, error),
    );
  }

  #onReply(link: Link, request: Request, response: Response<unknown>): void {
    if (link !== this.#link) return;

    link.inFlight.delete(request);
    link.failingSince = undefined;
    this.#lastError = undefined;
    this.#reconnectPauseMs = RECONNECT_PAUSE_MS_MIN;
    this.#remove(request);
    request.resolve(response);
  }

  #onError(link: Link, request: Request, error: Error): void {
    if (link !== this.#link) return;

    if (!isReply(error)) {
      this.#fail(link, link.error ?? error);
      return;
    }

    link.inFlight.delete(request);
    if (!isTransient(error)) {
      this.#remove(request);
      request.reject(error);
      return;
    }

    const now = performance.now();
    this.#lastError = error;
    this.#seeds.reportRetry(request.command, error);
    request.retryAt = now + RETRY_PAUSE_MS;
    this.#alarm.set(request.retryAt);

    // A node that is cut off from its cluster still replies, but cannot serve anything.
    link.failingSince ??= now;
    if (now - link.failingSince > NODE_TIMEOUT_MS) this.#fail(link, error);
  }

  /** Handles an error in the handshake, such as a wrong password. */
  #refuse(link: Link, error: Error): void {
    if (link !== this.#link) return;

    if (!isTransient(error)) {
      for (const request of this.#requests) {
        this.#remove(request);
        request.reject(error);
      }
    }
    this.#fail(link, error);
  }

  /** Gives up on a socket, and schedules the remaining requests for the next seed. */
  #fail(link: Link, error: Error): void {
    if (link !== this.#link) return;

    this.#disconnect();
    this.#seeds.skip(link.seed);
    this.#reconnectAt = performance.now() + this.#reconnectPauseMs;
    this.#reconnectPauseMs = Math.min(2 * this.#reconnectPauseMs, RECONNECT_PAUSE_MS_MAX);

    const [oldest] = this.#requests;
    if (!oldest) return;

    this.#lastError = error;
    this.#seeds.reportRetry(oldest.command, error);
    for (const request of this.#requests) {
      request.retryAt = 0;
    }
    this.#alarm.set(this.#reconnectAt);
  }

  #disconnect(): void {
    const redis = this.#link?.redis;
    this.#link = undefined;
    if (redis && redis.status !== "end") redis.disconnect();
  }

  #remove(request: Request): void {
    this.#requests.delete(request);
    request.unsubscribe?.();

    if (this.#closeAt < Infinity && this.#requests.size === 0) {
      this.#disconnect();
      this.#alarm.clear();
    }
  }

  #abandon(request: Request, error: unknown): void {
    // Later commands would have to wait behind a blocking command that its caller has abandoned.
    if (request.options.blockMs && this.#link?.inFlight.has(request)) this.#disconnect();
    this.#remove(request);
    request.reject(error);
  }

  /** Detects a silent node, rejects overdue requests, and sends the retries that are due. */
  #check(): void {
    const now = performance.now();
    if (this.#link?.inFlight.size) this.#checkSilence(this.#link, now);

    let next = Math.min(now + CHECK_INTERVAL_MS, this.#closeAt);
    for (const request of this.#requests) {
      const { deadline = Infinity } = request.options;
      if (now >= this.#closeAt) {
        this.#abandon(request, closedError(request.command));
        continue;
      }
      if (now >= deadline) {
        this.#abandon(request, timeoutError(request.command, this.#lastError));
        continue;
      }

      next = Math.min(next, deadline);
      if (this.#link?.inFlight.has(request)) continue;

      const retryAt = Math.max(request.retryAt, this.#reconnectAt);
      if (now >= retryAt) {
        this.#attempt(request, now);
      } else {
        next = Math.min(next, retryAt);
      }
    }

    if (this.#closeAt < Infinity && this.#requests.size === 0) {
      this.#disconnect();
      this.#alarm.clear();
    } else if (this.#requests.size > 0 || this.#link?.inFlight.size) {
      this.#alarm.set(next);
    }
  }

  /** Measures silence instead of each attempt's age, so that a long pipeline is not an outage. */
  #checkSilence(link: Link, now: number): void {
    // The time for which the event loop was blocked says nothing about the node.
    const elapsedMs = Math.min(now - link.checkedAt, 2 * CHECK_INTERVAL_MS);
    const bytesRead = link.redis.stream?.bytesRead ?? 0;
    link.silentMs = bytesRead === link.bytesRead ? link.silentMs + elapsedMs : 0;
    link.bytesRead = bytesRead;
    link.checkedAt = now;
    if (link.silentMs === 0) return;

    let timeoutMs = NODE_TIMEOUT_MS;
    for (const { options } of link.inFlight) {
      timeoutMs = Math.min(timeoutMs, options.silenceMs ?? Infinity);
    }

    // Blocking commands and large requests may take longer.
    for (const request of link.inFlight) {
      if (link.silentMs < timeoutMs + extraTimeMs(request)) return;
    }
    this.#fail(link, new Error(`the node has not replied for ${Math.round(link.silentMs)} ms`));
  }
}

export function timeoutError(operation: string, cause: unknown): TimeoutError {
  const message = `${operation} timed out, and may or may not have been executed`;
  if (cause === undefined) return new TimeoutError(message);
  return new TimeoutError(`${message} (${describeError(cause)})`, { cause });
}

function closedError(command: string): Error {
  return new Error(`the connection was closed before ${command} was answered`);
}

function isTransient(error: Error): boolean {
  return /^(TRYAGAIN|CLUSTERDOWN|LOADING|UNKNOWNOUTCOME) /.test(error.message);
}

/** Returns how much longer than usual the reply to a request may take. */
function extraTimeMs({ args, options }: Request): number {
  let bytes = 0;
  for (const argument of args) {
    if (typeof argument !== "number") bytes += argument.length;
  }
  return (options.blockMs ?? 0) + bytes / BYTES_PER_MS;
}
