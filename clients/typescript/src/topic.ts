/** Topics: the producer and the consumer group member. */

import { randomUUID } from "node:crypto";
import { type Argument, type Connection, pause, toMap, untilStopped, WAIT_MS } from "./connection.js";

const ENTRIES_AT_A_TIME = 100;
/**
 * The interval between heartbeats, between commits on a busy shard, and between retries of an
 * entry.
 */
const HEARTBEAT_MS = 1000;

export interface Entry {
  /** The shard that holds the entry. */
  stream: string;
  id: string;
  fields: Map<string, Buffer>;
}

type Handler = (entry: Entry) => unknown;

export class Topic {
  readonly #connection: Connection;
  /** A producer sends one entry at a time, so each concurrent publish borrows its own producer. */
  readonly #idleProducers: [name: string, sequence: number][] = [];
  readonly name: string;

  constructor(connection: Connection, name: string) {
    this.#connection = connection;
    this.name = name;
  }

  /** Creates the topic if it does not exist. The limits apply to each shard. */
  async create(shards: number, { maxLength = 0, retentionMs = 0 } = {}): Promise<void> {
    await this.#connection.send("T.CREATE", [
      this.name,
      shards,
      "MAX-LENGTH",
      maxLength,
      "RETENTION-MS",
      retentionMs,
    ]);
  }

  /**
   * Adds an entry only once, even if a failover forces a retry. Await each call to keep entries
   * with the same `key` in order.
   */
  async publish(key: string, fields: Record<string, Argument>): Promise<void> {
    const [producer, sequence] = this.#idleProducers.pop() ?? [randomUUID(), 1];
    const words = [this.name, key, "ONCE", producer, sequence, ...Object.entries(fields).flat()];
    await this.#connection
      .send("T.PUBLISH", words)
      .finally(() => this.#idleProducers.push([producer, sequence + 1]));
  }

  /**
   * Joins `group` and calls `handle` for each entry in this member's shards. The method keeps
   * running through failovers, and handles each shard's entries in order. If `handle` throws, the
   * same entry is retried one second later.
   *
   * When `signal` aborts, or by default on SIGTERM or SIGINT, it releases its shards and returns.
   */
  async consume(group: string, handle: Handler, { signal }: { signal?: AbortSignal } = {}): Promise<void> {
    await untilStopped(signal, (stop) => new Member(this.#connection, [this.name, group], handle).run(stop));
  }
}

/** The state of a shard while this member owns it. */
interface Share {
  stream: string;
  /** The shard's number and generation. */
  lease: string[];
  /** The id of the last processed entry. */
  position: string;
  ending: AbortController;
  isDone?: boolean;
}

class Member {
  readonly #name = randomUUID();
  /**
   * A finished share is kept while the group still lists it, because a T.JOIN reply may predate the
   * share's release.
   */
  readonly #shares = new Map<string, Share>();
  #failure: unknown;

  constructor(
    private readonly connection: Connection,
    private readonly group: [topic: string, name: string],
    private readonly handle: Handler,
  ) {}

  async run(stop: AbortSignal): Promise<void> {
    try {
      for (; !stop.aborted; await pause(HEARTBEAT_MS, stop)) await this.#join(stop);
    } finally {
      for (const share of this.#shares.values()) share.ending.abort();
    }
    // Keep the session alive until the last entry has been processed.
    for (; [...this.#shares.values()].some((it) => !it.isDone); await pause(HEARTBEAT_MS / 4)) {
      await this.connection.send("T.JOIN", [...this.group, this.#name]);
    }
    await this.connection.send("T.LEAVE", [...this.group, this.#name]);
  }

  async #join(stop: AbortSignal): Promise<void> {
    if (this.#failure) throw this.#failure;
    const reply = await this.connection.send<Buffer[][]>("T.JOIN", [...this.group, this.#name], stop);
    const listed = new Set<string>();
    for (const fields of (reply ?? []).map(toMap)) {
      const field = (name: string) => String(fields.get(name));
      const lease = [field("shard"), field("generation")];
      listed.add(String(lease));
      if (!this.#shares.has(String(lease))) {
        this.#begin({
          stream: field("stream"),
          lease,
          position: field("position"),
          ending: new AbortController(),
        });
      }
      if (field("wanted") === "1") this.#shares.get(String(lease))?.ending.abort();
    }

    for (const [key, share] of [...this.#shares].filter(([key]) => !listed.has(key))) {
      share.ending.abort();
      if (share.isDone) this.#shares.delete(key);
    }
  }

  #begin(share: Share): void {
    this.#shares.set(String(share.lease), share);
    this.connection
      .apart((own) => this.#read(own, share))
      .catch((error) => (this.#failure = error))
      .finally(() => (share.isDone = true));
  }

  async #read(own: Connection, share: Share): Promise<void> {
    const { stream, lease } = share;
    const ending = share.ending.signal;
    while (!ending.aborted) {
      const range = [stream, `(${share.position}`, "+", "COUNT", ENTRIES_AT_A_TIME];
      const entries = await own.send<[Buffer, Buffer[]][]>("XRANGE", range, ending);
      if (entries?.length) {
        await this.#process(share, entries);
        if (String(await own.send("T.COMMIT", [...this.group, ...lease, share.position], ending)) === "0")
          return;
      } else {
        // The reply's format depends on the protocol, so XREAD is only used to wait for entries.
        await own.send("XREAD", ["COUNT", 1, "BLOCK", WAIT_MS, "STREAMS", stream, share.position], ending);
      }
    }
    await own.send("T.RELEASE", [...this.group, ...lease, share.position]);
  }

  /** Handles entries in order until it is time to commit. */
  async #process(share: Share, entries: [Buffer, Buffer[]][]): Promise<void> {
    const deadline = performance.now() + HEARTBEAT_MS;
    for (const [id, fields] of entries) {
      if (share.ending.signal.aborted || performance.now() > deadline) return;
      try {
        await this.handle({ stream: share.stream, id: String(id), fields: toMap(fields) });
      } catch (cause) {
        this.connection.report(
          new Error(`entry ${id} of ${share.stream} has failed, and is tried again`, { cause }),
        );
        return pause(HEARTBEAT_MS, share.ending.signal);
      }
      share.position = String(id);
    }
  }
}
