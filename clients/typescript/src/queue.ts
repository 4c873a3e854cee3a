/** Queues: the producer and the worker. */

import { randomUUID } from "node:crypto";
import { type Argument, type Connection, pause, toMap, untilStopped, WAIT_MS } from "./connection.js";

const REASON_CHARS_MAX = 1000;

/** A message that is leased to a worker. */
export interface Job {
  id: string;
  payload: Buffer;
  headers: Map<string, Buffer>;
  /** The number of times the message has been delivered, including this time. */
  deliveries: number;
  /** Lets you call `Q.ACK` in your own transaction or script. */
  receipt: string;
  /** Aborts when the lease has expired. Another worker may then have received the message. */
  lost: AbortSignal;
}

export interface PushOptions {
  /** A deduplication id. The message is not added if the queue has recently seen this id. */
  id?: string;
  /** The FIFO group. Messages in the same group run one at a time, in order. */
  group?: string;
  /** From 0 to 9. Messages with a higher priority run first. */
  priority?: number;
  delayMs?: number;
  ttlMs?: number;
  headers?: Record<string, string | Buffer>;
}

export interface WorkOptions {
  /** The maximum number of concurrent jobs. The default is 1. */
  concurrency?: number;
  /**
   * How long a crashed worker's jobs wait before they are redelivered. The default is 30 seconds.
   * Leases are renewed, so jobs may run for longer.
   */
  leaseMs?: number;
  /** Stops the worker. If this is set, SIGTERM and SIGINT do not stop it. */
  signal?: AbortSignal;
}

type Taken = [id: string, receipt: Buffer, payload: Buffer, deliveries: string, headers: Buffer[]];

export class Queue {
  readonly #connection: Connection;
  readonly name: string;

  constructor(connection: Connection, name: string) {
    this.#connection = connection;
    this.name = name;
  }

  /**
   * Adds a message and returns its number. The message is only added once, even if a failover
   * forces a retry.
   */
  async push(payload: string | Buffer, options: PushOptions = {}): Promise<string> {
    const { id = randomUUID(), group, priority, delayMs, ttlMs, headers = {} } = options;
    const given = Object.entries({ ID: id, GROUP: group, PRIORITY: priority, DELAY: delayMs, TTL: ttlMs });
    const words: Argument[] = given.flatMap(([name, value]) => (value === undefined ? [] : [name, value]));
    for (const header of Object.entries(headers)) words.push("HEADER", ...header);
    return String(await this.#connection.send("Q.PUSH", [this.name, ...words, "VALUES", payload]));
  }

  /**
   * Removes a ready, delayed or dead message. After a failover, this may return false even though
   * it removed the message.
   */
  async remove(number: string): Promise<boolean> {
    return Number(await this.#connection.send("Q.REMOVE", [this.name, number])) > 0;
  }

  /**
   * Calls `handle` for each message, and keeps running through failovers. If `handle` returns, the
   * message is acknowledged. If it throws, the message returns to the queue and is redelivered
   * after the queue's retry delay.
   *
   * On SIGTERM or SIGINT, the method finishes the running jobs and returns.
   */
  async work(handle: (job: Job) => unknown, options: WorkOptions = {}): Promise<void> {
    const { concurrency = 1, leaseMs = 30_000, signal } = options;
    if (!(concurrency >= 1 && leaseMs >= 1000)) {
      throw new RangeError("concurrency must be at least 1, and leaseMs at least 1000");
    }

    const running = new Set<Promise<unknown>>();
    let wake = () => {};
    const takeAll = async (own: Connection, stop: AbortSignal) => {
      while (!stop.aborted) {
        const words = [this.name, "COUNT", concurrency - running.size, "VISIBLE", leaseMs, "WAIT", WAIT_MS];
        for (const taken of (await own.send<Taken[]>("Q.TAKE", words, stop)) ?? []) {
          const job: Promise<unknown> = this.#run(handle, taken, leaseMs).then(
            () => running.delete(job) && wake(),
          );
          running.add(job);
        }
        if (running.size >= concurrency) await new Promise<void>((resolve) => (wake = resolve));
      }
    };
    await untilStopped(signal, (stop) =>
      this.#connection.apart((own) => takeAll(own, stop)).finally(() => Promise.all(running)),
    );
  }

  async #run(handle: (job: Job) => unknown, taken: Taken, leaseMs: number): Promise<void> {
    const [id, receipt, payload, deliveries, headers] = taken;
    const [lost, ended] = [new AbortController(), new AbortController()];
    const job = {
      id,
      payload,
      headers: toMap(headers),
      deliveries: Number(deliveries),
      receipt: String(receipt),
    };
    this.#renew(receipt, leaseMs, lost, ended.signal).catch(this.#connection.report);

    let outcome: [string, Argument[]] = ["Q.ACK", [this.name, receipt]];
    try {
      await handle({ ...job, lost: lost.signal });
    } catch (cause) {
      this.#connection.report(new Error(`job ${id} of ${this.name} has failed`, { cause }));
      outcome = [
        "Q.NACK",
        [this.name, "REASON", String(cause).slice(0, REASON_CHARS_MAX), "RECEIPTS", receipt],
      ];
    }
    await this.#connection.send(...outcome).catch(this.#connection.report);
    ended.abort();
  }

  async #renew(receipt: Buffer, leaseMs: number, lost: AbortController, ended: AbortSignal): Promise<void> {
    while (!ended.aborted) {
      await pause(leaseMs / 3, ended);
      const renewed = await this.#connection.send("Q.EXTEND", [this.name, leaseMs, receipt], ended);
      if (!ended.aborted && Number(renewed) === 0) return lost.abort();
    }
  }
}
