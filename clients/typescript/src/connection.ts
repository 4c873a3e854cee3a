/** Sends commands, and retries them while the cluster elects a leader. */

import { setTimeout } from "node:timers/promises";
import type { Redis } from "ioredis";

export type Argument = string | number | Buffer;
export type Report = (error: Error) => void;

/** How long to keep retrying a command, and the pause between attempts. */
const PATIENCE_MS = 30_000;
const PAUSE_MS = 200;
/** A node replies within ten seconds, so after this much silence its host must be down. */
const SILENCE_MS = 15_000;
/**
 * How long one blocking command waits for work. A stopping worker waits for the command's reply, so
 * that it does not leave a leased message behind.
 */
export const WAIT_MS = 1000;

export class Connection {
  readonly #redis: Redis;
  readonly #open: () => Redis;
  readonly report: Report;

  constructor(open: () => Redis, report: Report) {
    this.#open = open;
    this.report = report;
    this.#redis = open().on("error", report);
    this.#redis.options.socketTimeout ??= SILENCE_MS;
  }

  /**
   * Calls `use` with a separate connection, so that its blocking commands do not delay other
   * commands.
   */
  async apart(use: (own: Connection) => Promise<void>): Promise<void> {
    const own = new Connection(this.#open, this.report);
    await use(own).finally(() => own.close());
  }

  /**
   * Sends a command that is safe to retry. Retries stop after `PATIENCE_MS`. If `until` is given,
   * they continue until that signal aborts instead, and the result is then null.
   */
  async send<T>(name: string, words: Argument[], until?: AbortSignal): Promise<T | null> {
    const deadline = performance.now() + PATIENCE_MS;
    for (let isFirst = true; !until?.aborted; isFirst = false) {
      try {
        return (await this.#call(name, words, until)) as T | null;
      } catch (error) {
        const isOver = this.#redis.status === "end" || (!until && performance.now() > deadline);
        if (isOver || !isTransient(error as Error)) throw error;
        if (isFirst) this.report(new Error(`repeating ${name}`, { cause: error }));
      }
      await pause(PAUSE_MS, until);
    }
    return null;
  }

  /**
   * Sends a command once. ioredis can queue a command for a long time while it connects, which must
   * not delay a worker that is stopping.
   */
  #call(name: string, words: Argument[], until?: AbortSignal): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const giveUp = () => until?.aborted && this.#redis.status !== "ready" && resolve(null);
      const timer = setInterval(giveUp, PAUSE_MS).unref();
      this.#redis
        .callBuffer(name, words)
        .then(resolve, reject)
        .finally(() => clearInterval(timer));
    });
  }

  close(): void {
    this.#redis.disconnect();
  }
}

function isTransient(error: Error): boolean {
  return error.name !== "ReplyError" || /^(TRYAGAIN|CLUSTERDOWN|LOADING|UNKNOWNOUTCOME) /.test(error.message);
}

/** Sleeps for `ms` milliseconds, or until `signal` aborts. */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  await setTimeout(ms, undefined, { signal }).catch(() => {});
}

/**
 * Calls `run` with `signal`, or by default with a signal that SIGTERM and SIGINT abort during the
 * call.
 */
export async function untilStopped(
  signal: AbortSignal | undefined,
  run: (stop: AbortSignal) => Promise<void>,
) {
  if (signal) return run(signal);
  const controller = new AbortController();
  const abort = () => controller.abort();
  process.on("SIGTERM", abort).on("SIGINT", abort);
  await run(controller.signal).finally(() => process.off("SIGTERM", abort).off("SIGINT", abort));
}

/** Converts a list of alternating names and values to a map. */
export function toMap<T>(words: T[]): Map<string, T> {
  return new Map(words.flatMap((name, at) => (at % 2 ? [] : [[String(name), words[at + 1] as T]])));
}
