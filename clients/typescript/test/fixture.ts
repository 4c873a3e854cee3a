/** Gives each test its own client, queue and topic, and removes them afterwards. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  Client,
  type ClientOptions,
  type ConsumeOptions,
  type Entry,
  type Job,
  type WorkOptions,
} from "flin-client";
import { Relay } from "./relay.js";

export const FLIN_URL =
  process.env.FLIN_URL ?? assert.fail("set FLIN_URL to the URL of a running node");
/** The tests of a suite mostly wait, so they overlap. */
export const SUITE = { concurrency: 4, timeout: 120_000 };

const WAIT_MS_MAX = 20_000;

export interface Running {
  done: Promise<void>;
  stop(): Promise<void>;
}

export class Fixture {
  readonly name = `test-${randomUUID()}`;
  readonly reports: Error[] = [];
  readonly #cleanups: (() => unknown)[] = [];
  readonly client = this.connect(FLIN_URL);
  readonly queue = this.client.queue(this.name);
  readonly topic = this.client.topic(`${this.name}-events`);

  constructor(context: TestContext) {
    this.defer(() => this.client.redis.call("Q.DELETE", this.queue.name));
    this.defer(() => this.client.redis.call("T.DELETE", this.topic.name));
    context.after(async () => {
      for (const cleanup of this.#cleanups.reverse()) await cleanup();
    });
  }

  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
  }

  connect(url: string | string[], options: ClientOptions = {}): Client {
    const client = new Client(url, options, (error) => this.reports.push(error));
    this.defer(() => client.close());
    return client;
  }

  /** Returns a client whose connections pass through a relay. */
  async relayed(options: ClientOptions = {}) {
    const relay = await Relay.start(FLIN_URL);
    this.defer(() => relay.close());
    const client = this.connect(relay.url, options);
    return {
      relay,
      client,
      queue: client.queue(this.queue.name),
      topic: client.topic(this.topic.name),
    };
  }

  work(handle: (job: Job) => unknown, options: WorkOptions = {}, queue = this.queue): Running {
    return this.#start((signal) =>
      queue.work(handle, { shutdownTimeoutMs: WAIT_MS_MAX, ...options, signal }),
    );
  }

  consume(
    handle: (entry: Entry) => unknown,
    options: ConsumeOptions = {},
    topic = this.topic,
  ): Running {
    return this.#start((signal) => topic.consume("readers", handle, { ...options, signal }));
  }

  #start(run: (signal: AbortSignal) => Promise<void>): Running {
    const controller = new AbortController();
    const done = run(controller.signal);
    const stop = () => {
      controller.abort();
      return done;
    };
    this.defer(stop);
    return { done, stop };
  }

  reported(pattern: RegExp): Error[] {
    return this.reports.filter((error) => pattern.test(error.message));
  }

  async untilEmpty(): Promise<void> {
    await until(async () =>
      Object.values(await this.queue.lengths()).every((count) => count === 0),
    );
  }

  async untilDead(): Promise<void> {
    await until(async () => (await this.queue.lengths()).dead > 0);
  }

  async shardLengths(): Promise<number[]> {
    const shards = (await this.client.redis.call("T.SHARDS", this.topic.name)) as string[];
    return Promise.all(shards.map((shard) => this.client.redis.xlen(shard)));
  }
}

export async function until(isMet: () => unknown): Promise<void> {
  const deadline = performance.now() + WAIT_MS_MAX;
  while (!(await isMet())) {
    assert.ok(performance.now() < deadline, `timed out waiting for ${isMet}`);
    await setTimeout(25);
  }
}

export function range(length: number): number[] {
  return Array.from({ length }, (_, index) => index);
}

/** Stands in for a handler that hangs. */
export function forever(): Promise<never> {
  return new Promise(() => {});
}

/** Stands in for a handler that computes synchronously. */
export function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
