/** The public interface of a topic. */

import type { CallOptions, Cluster } from "../cluster.js";
import { type Argument, checkSize, encodePayload, type Payload, toPairs } from "../encoding.js";
import { unwrapBatch } from "../errors.js";
import { untilStopped } from "../signals.js";
import {
  checkBoolean,
  checkDuration,
  checkHandler,
  checkInteger,
  checkList,
  checkName,
  checkOptions,
  checkString,
} from "../validation.js";
import { type ConsumeOptions, Consumer, type Entry, parseConsumeOptions } from "./consumer.js";
import { type EncodedEntry, Publisher } from "./publisher.js";

const SHARDS_MAX = 256;
const KEY_BYTES_MAX = 64 * 1024;
const CREATE_OPTIONS = ["maxLength", "retentionMs", "maxBytes", "compact", "signal"];

/** The fields of an entry. Each value is encoded like the payload of a message. */
export type Fields = Record<string, Payload> | ReadonlyMap<string, Payload>;

/** An element of `publishMany`. */
export interface NewEntry {
  key: string;
  fields: Fields;
}

/** The limits apply to each shard. The default for each is 0, which means no limit. */
export interface CreateOptions extends CallOptions {
  maxLength?: number;
  retentionMs?: number;
  maxBytes?: number;
  /** Keeps only the last entry for each key. */
  compact?: boolean;
}

/**
 * Every method checks its arguments before it sends anything, and retries through failovers until
 * the client's `callTimeoutMs` has passed.
 */
export class Topic {
  readonly #cluster: Cluster;
  readonly #publisher: Publisher;
  readonly name: string;

  constructor(cluster: Cluster, name: string) {
    this.#cluster = cluster;
    this.#publisher = new Publisher(cluster, name);
    this.name = name;
  }

  /** Creates the topic if it does not exist. An existing topic keeps its settings. */
  async create(shards: number, options: CreateOptions = {}): Promise<void> {
    const limit = this.#cluster.beginCall(options, CREATE_OPTIONS);
    const args: Argument[] = [this.name, checkInteger("shards", shards, 1, SHARDS_MAX)];
    args.push("MAX-LENGTH", checkInteger("maxLength", options.maxLength ?? 0));
    args.push(
      "RETENTION-MS",
      checkDuration("retentionMs", options.retentionMs ?? 0, 0, Number.MAX_SAFE_INTEGER),
    );
    args.push("MAX-BYTES", checkInteger("maxBytes", options.maxBytes ?? 0));
    args.push("COMPACT", Number(checkBoolean("compact", options.compact ?? false)));

    await this.#cluster.call("T.CREATE", args, limit);
  }

  /**
   * Adds an entry only once, even if a failover forces a retry. Entries with the same `key` go to
   * the same shard in call order, and an empty key picks any shard. Concurrent calls are batched.
   */
  async publish(key: string, fields: Fields, options: CallOptions = {}): Promise<void> {
    const limit = this.#cluster.beginCall(options);
    await this.#publisher.publish(encodeEntry(key, fields), limit);
  }

  /**
   * Adds any number of entries in order. The batch is not atomic. If only some entries are added,
   * the call throws a `BatchError` that says which.
   */
  async publishMany(entries: Iterable<NewEntry>, options: CallOptions = {}): Promise<void> {
    const limit = this.#cluster.beginCall(options);
    const encoded = checkList("the entries", entries).map((entry) => {
      checkOptions("each entry", entry, ["key", "fields"]);
      return encodeEntry(entry.key, entry.fields);
    });

    const publications = encoded.map((entry) => this.#publisher.publish(entry, limit));
    unwrapBatch(await Promise.allSettled(publications));
  }

  /**
   * Publishes a tombstone, which consumers receive as an entry with `deleted` set. In a compacted
   * topic, it replaces the key's entry.
   */
  async deleteKey(key: string, options: CallOptions = {}): Promise<void> {
    const limit = this.#cluster.beginCall(options);
    const args = ["ENTRY", checkKey(checkName("the key", key)), 0];
    await this.#publisher.publish({ args, bytes: checkSize("the key", args) }, limit);
  }

  /**
   * Joins `group` and calls `handle` for each entry in this member's shards. The method keeps
   * running through failovers, and handles each shard's entries in order. If the topic does not
   * exist, the method waits for it.
   *
   * If `handle` throws or returns an error, the same entry is retried one second later, or after
   * the delay of a `RetryAfter`. After `Permanent`, the error is reported and the entry is skipped.
   *
   * When `signal` aborts, or by default on SIGTERM or SIGINT, it releases its shards and returns.
   */
  async consume(
    group: string,
    handle: (entry: Entry) => unknown,
    options: ConsumeOptions = {},
  ): Promise<void> {
    checkName("the group", group);
    checkHandler(handle);
    const settings = { ...parseConsumeOptions(options), topic: this.name, group };
    await untilStopped(this.#cluster, options, (stop) =>
      new Consumer(this.#cluster, handle, settings, stop).run(),
    );
  }
}

function encodeEntry(key: string, fields: Fields): EncodedEntry {
  const pairs = toPairs("the fields", fields);
  if (pairs.length === 0) {
    throw new TypeError("an entry needs at least one field; deleteKey deletes a key");
  }

  const args: Argument[] = ["ENTRY", checkKey(key), pairs.length];
  for (const [name, value] of pairs) {
    args.push(name, encodePayload(`field ${name}`, value));
  }
  return { args, bytes: checkSize("the entry", args) };
}

function checkKey(key: string): string {
  const bytes = Buffer.byteLength(checkString("the key", key));
  if (bytes > KEY_BYTES_MAX) {
    throw new RangeError(`the key has ${bytes} bytes, but the limit is 64 KiB`);
  }
  return key;
}
