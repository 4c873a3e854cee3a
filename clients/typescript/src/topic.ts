/** Topics: the producer, and the member of a consumer group. */

import { randomUUID } from "node:crypto";
import { type Argument, type Connection, pause, toMap, untilStopped, WAIT_MS } from "./connection.js";

const ENTRIES_AT_A_TIME = 100;
/** The time between two heartbeats, between two commits of a busy shard, and between two tries of an entry. */
const HEARTBEAT_MS = 1000;

export interface Entry {
  /** The shard that has it. */
  stream: string;
  id: string;
  fields: Map<string, Buffer>;
}

type Handler = (entry: Entry) => unknown;

export class Topic {
  readonly #connection: Connection;
  /** A producer sends one entry after the other, so each running publication borrows one. */
  readonly #idleProducers: [name: string, sequence: number][] = [];
  readonly name: string;

  constructor(connection: Connection, name: string) {
    this.#connection = connection;
    this.name = name;
  }

  /** Creates the topic, unless it exists. The limits are of each shard. */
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

  /** Adds an entry once, also if a failover makes it send the entry again. Await it to keep the order of a `key`. */
  async publish(key: string, fields: Record<string, Argument>): Promise<void> {
    const [producer, sequence] = this.#idleProducers.pop() ?? [randomUUID(), 1];
    const words = [this.name, key, "ONCE", producer, sequence, ...Object.entries(fields).flat()];
    await this.#connection
      .send("T.PUBLISH", words)
      .finally(() => this.#idleProducers.push([producer, sequence + 1]));
  }

  /**
   * Calls `handle` for each entry of the shards that `group` gives this member, and outlives failovers. The entries
   * of a shard come in order. If `handle` throws, it gets the same entry again a second later.
   *
   * It ends on SIGTERM or SIGINT, or else with `signal`, and hands its shards over.
   */
  async consume(group: string, handle: Handler, { signal }: { signal?: AbortSignal } = {}): Promise<void> {
    await untilStopped(signal, (stop) => new Member(this.#connection, [this.name, group], handle).run(stop));
  }
}

/** A shard, for as long as a member owns it. */
interface Share {
  stream: string;
  /** Its number and generation. */
  lease: string[];
  /** The last entry that is done. */
  position: string;
  ending: AbortController;
  isDone?: boolean;
}

class Member {
  readonly #name = randomUUID();
  /** One that is done stays while the group lists it: a reply may be older than its release. */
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
    // The session has to last until the last entry is done.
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
        // The form of this reply differs between protocols, so it only tells when to read.
        await own.send("XREAD", ["COUNT", 1, "BLOCK", WAIT_MS, "STREAMS", stream, share.position], ending);
      }
    }
    await own.send("T.RELEASE", [...this.group, ...lease, share.position]);
  }

  /** Handles the first entries, until it is time for a commit. */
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
