/** The state that all queues and topics of a client share. */

import { Connection, type Limit } from "./connection.js";
import type { Argument } from "./encoding.js";
import type { Report } from "./errors.js";
import type { Seeds } from "./seeds.js";
import { checkOptions, checkSignal } from "./validation.js";

/** How long the calls in progress may continue after the client is closed. */
const CLOSE_GRACE_MS = 2000;

export interface CallOptions {
  /** Makes the call reject with the signal's reason. The cluster may still execute the call. */
  signal?: AbortSignal;
}

export class Cluster {
  readonly seeds: Seeds;
  readonly report: Report;
  readonly callTimeoutMs: number;
  /** Carries the application's calls. Workers and consumers open connections of their own. */
  readonly connection: Connection;
  readonly #closed = new AbortController();

  constructor(seeds: Seeds, report: Report, callTimeoutMs: number) {
    this.seeds = seeds;
    this.report = report;
    this.callTimeoutMs = callTimeoutMs;
    this.connection = new Connection(seeds, { coalescesWrites: true });
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  checkOpen(): void {
    if (this.closed.aborted) throw new Error("the client is closed");
  }

  /** Checks a call's options against the `known` names, and returns the limit of the call. */
  beginCall(
    options: CallOptions,
    known: readonly string[] = ["signal"],
  ): Limit & { deadline: number } {
    checkOptions("the options", options, known);
    const signal = checkSignal(options.signal);
    if (signal?.aborted) throw signal.reason;

    this.checkOpen();
    return { deadline: performance.now() + this.callTimeoutMs, signal };
  }

  async call<T>(command: string, args: Argument[], limit: Limit): Promise<T> {
    return (await this.connection.send<T>(command, args, limit)).value;
  }

  close(): void {
    this.#closed.abort();
    this.connection.close(CLOSE_GRACE_MS);
  }
}
