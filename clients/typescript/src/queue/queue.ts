/** The public interface of a queue. */

import type { CallOptions, Cluster } from "../cluster.js";
import type { Limit } from "../connection.js";
import { BATCH_BYTES_MAX, BATCH_LENGTH_MAX, type Payload, toMap } from "../encoding.js";
import { unwrapBatch } from "../errors.js";
import { untilStopped } from "../signals.js";
import { checkHandler, checkList, checkName, checkOptions, wrongType } from "../validation.js";
import type { Job } from "./job.js";
import {
  type EncodedMessage,
  encodeForAdd,
  encodeForPush,
  MESSAGE_OPTIONS,
  type Message,
  type MessageOptions,
  needsAdd,
} from "./message.js";
import {
  decodeSettings,
  encodeSettings,
  type QueueSettings,
  type QueueSettingsUpdate,
} from "./settings.js";
import { parseWorkOptions, Worker, type WorkOptions } from "./worker.js";

const PUSH_OPTIONS = [...MESSAGE_OPTIONS, "signal"];
const MESSAGE_PROPERTIES = ["payload", ...MESSAGE_OPTIONS];

export interface PushOptions extends MessageOptions, CallOptions {}

export interface PushResult {
  /** The message's number. For a duplicate, this is the number of the original message. */
  number: string;
  outcome: "added" | "duplicate" | "replaced";
}

/** The result of `find`. */
export interface FoundMessage {
  number: string;
  state: "ready" | "delayed" | "leased" | "dead";
  payload: Buffer;
  headers: Map<string, Buffer>;
  priority: number;
  deliveries: number;
  /** The Unix time in milliseconds at which the delay or lease ends, or 0 if there is none. */
  untilMs: number;
  /** Why the message became a dead letter, or null in any other state. */
  reason: string | null;
  /** Parses the payload as JSON. The type is not checked. */
  json<T = unknown>(): T;
}

export interface QueueLengths {
  ready: number;
  leased: number;
  delayed: number;
  dead: number;
}

type AddReply = ([number: string, outcome: Buffer] | Error)[];

/**
 * Every method checks its arguments before it sends anything, and retries through failovers until
 * the client's `callTimeoutMs` has passed.
 */
export class Queue {
  readonly #cluster: Cluster;
  readonly name: string;

  constructor(cluster: Cluster, name: string) {
    this.#cluster = cluster;
    this.name = name;
  }

  /**
   * Adds a message and returns its number. The message is only added once, even if a failover
   * forces a retry.
   */
  async push(payload: Payload, options: PushOptions = {}): Promise<string> {
    const limit = this.#cluster.beginCall(options, PUSH_OPTIONS);
    if (needsAdd(options)) return (await this.add(payload, options)).number;

    const args = [this.name, ...encodeForPush(payload, options)];
    return String(await this.#cluster.call("Q.PUSH", args, limit));
  }

  /** Like `push`, but also says whether the message was a duplicate or replaced another one. */
  async add(payload: Payload, options: PushOptions = {}): Promise<PushResult> {
    const limit = this.#cluster.beginCall(options, PUSH_OPTIONS);
    const message = encodeForAdd(payload, options);
    const [result] = unwrapBatch(await this.#addChunk([message], limit));
    return result as PushResult;
  }

  /**
   * Adds any number of messages in order, and returns the result of each. The batch is not atomic.
   * If only some messages are added, the call throws a `BatchError` that says which.
   */
  async pushMany(messages: Iterable<Message>, options: CallOptions = {}): Promise<PushResult[]> {
    const limit = this.#cluster.beginCall(options);
    const encoded = checkList("the messages", messages).map((message) => {
      checkOptions("each message", message, MESSAGE_PROPERTIES);
      return encodeForAdd(message.payload, message);
    });

    const results: PromiseSettledResult<PushResult>[] = [];
    for (const chunk of toChunks(encoded)) {
      const added = await this.#addChunk(chunk, limit);
      results.push(...added);

      // Later messages could overtake a failed one in its group, so they are not sent.
      if (added.some((result) => result.status === "rejected")) break;
    }

    if (results.length < encoded.length) {
      const reason = new Error("the message was not sent, because an earlier one failed");
      while (results.length < encoded.length) {
        results.push({ status: "rejected", reason });
      }
    }
    return unwrapBatch(results);
  }

  async #addChunk(
    chunk: EncodedMessage[],
    limit: Limit,
  ): Promise<PromiseSettledResult<PushResult>[]> {
    try {
      const args = [this.name, ...chunk.flatMap((message) => message.args)];
      const replies = await this.#cluster.call<AddReply>("Q.ADD", args, limit);

      return replies.map((reply) => {
        if (!Array.isArray(reply)) return { status: "rejected", reason: reply };

        const outcome = String(reply[1]) as PushResult["outcome"];
        return { status: "fulfilled", value: { number: reply[0], outcome } };
      });
    } catch (reason) {
      return chunk.map(() => ({ status: "rejected", reason }));
    }
  }

  /** Looks up a message by the `id` that it was pushed with. Returns null if there is none. */
  async find(id: string, options: CallOptions = {}): Promise<FoundMessage | null> {
    const limit = this.#cluster.beginCall(options);
    const args = [this.name, checkName("id", id)];
    const reply = await this.#cluster.call<unknown[] | null>("Q.FIND", args, limit);
    if (!reply) return null;

    const fields = toMap(reply);
    const payload = fields.get("payload") as Buffer;
    return {
      number: String(fields.get("id")),
      state: String(fields.get("state")) as FoundMessage["state"],
      payload,
      headers: toMap(fields.get("headers") as Buffer[]),
      priority: Number(fields.get("priority")),
      deliveries: Number(fields.get("deliveries")),
      untilMs: Number(fields.get("until-ms")),
      reason: fields.get("reason")?.toString() ?? null,
      json: () => JSON.parse(payload.toString()),
    };
  }

  /**
   * Removes the message with this `id` in any state. If it is running, its worker loses the lease.
   * After a failover, this may return false even though it removed the message.
   */
  async cancel(id: string, options: CallOptions = {}): Promise<boolean> {
    const limit = this.#cluster.beginCall(options);
    const removed = await this.#cluster.call("Q.CANCEL", [this.name, checkName("id", id)], limit);
    return Number(removed) > 0;
  }

  /**
   * Removes a message by its number, unless it is leased. After a failover, this may return false
   * even though it removed the message.
   */
  async remove(number: string, options: CallOptions = {}): Promise<boolean> {
    const limit = this.#cluster.beginCall(options);
    if (!/^\d+$/.test(number)) throw wrongType("number", "the result of a push", number);

    const removed = await this.#cluster.call("Q.REMOVE", [this.name, number], limit);
    return Number(removed) > 0;
  }

  /** Stops deliveries to all workers. Running jobs continue, and messages can still be pushed. */
  pause(options: CallOptions = {}): Promise<void> {
    return this.configure({ paused: true }, options);
  }

  resume(options: CallOptions = {}): Promise<void> {
    return this.configure({ paused: false }, options);
  }

  /** Changes the given settings, and keeps the others. */
  async configure(settings: QueueSettingsUpdate, options: CallOptions = {}): Promise<void> {
    const limit = this.#cluster.beginCall(options);
    await this.#cluster.call("Q.CONFIG", [this.name, ...encodeSettings(settings)], limit);
  }

  async settings(options: CallOptions = {}): Promise<QueueSettings> {
    const limit = this.#cluster.beginCall(options);
    return decodeSettings(await this.#cluster.call("Q.CONFIG", [this.name], limit));
  }

  /** Returns the number of messages in each state. */
  async lengths(options: CallOptions = {}): Promise<QueueLengths> {
    const limit = this.#cluster.beginCall(options);
    const counts = toMap(await this.#cluster.call<unknown[]>("Q.LEN", [this.name], limit));
    return {
      ready: Number(counts.get("ready")),
      leased: Number(counts.get("leased")),
      delayed: Number(counts.get("delayed")),
      dead: Number(counts.get("dead")),
    };
  }

  /**
   * Calls `handle` for each message, and keeps running through failovers. If `handle` returns, the
   * message is acknowledged. If it throws, the message is redelivered after the queue's retry
   * delay. `RetryAfter` and `Permanent` override that. Returning an error is the same as throwing
   * it.
   *
   * When `signal` aborts, or by default on SIGTERM or SIGINT, the method finishes the running jobs
   * and returns. It rejects on an error that retrying cannot fix, such as a wrong password.
   */
  async work(handle: (job: Job) => unknown, options: WorkOptions = {}): Promise<void> {
    checkHandler(handle);
    const settings = parseWorkOptions(options);
    await untilStopped(this.#cluster, options, (stop) =>
      new Worker(this.#cluster, this.name, handle, settings, stop).run(),
    );
  }
}

/** Splits messages into requests. An oversized message gets a request to itself. */
function* toChunks(messages: EncodedMessage[]): Generator<EncodedMessage[]> {
  let chunk: EncodedMessage[] = [];
  let bytes = 0;
  for (const message of messages) {
    const fits = chunk.length < BATCH_LENGTH_MAX && bytes + message.bytes <= BATCH_BYTES_MAX;
    if (!fits && chunk.length > 0) {
      yield chunk;
      chunk = [];
      bytes = 0;
    }
    chunk.push(message);
    bytes += message.bytes;
  }

  if (chunk.length > 0) yield chunk;
}
