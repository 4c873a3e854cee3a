/**
 * Runs one member of a consumer group.
 *
 * The member sends heartbeats, whose replies list its shards. It reads each shard on a separate
 * connection, so that neither a blocking read nor an unavailable shard delays the others.
 */

import { randomUUID } from "node:crypto";
import type { Cluster } from "../cluster.js";
import { Connection } from "../connection.js";
import { STOP_GRACE_MS } from "../constants.js";
import { type Argument, toMap } from "../encoding.js";
import {
  describeError,
  findVerdict,
  isMissingGroup,
  isMissingTopic,
  Notice,
  Permanent,
  RetryAfter,
  throwIfError,
} from "../errors.js";
import type { StopOptions } from "../signals.js";
import { checkDuration, checkOptions, wrongType } from "../validation.js";
import { Condition, onAbort, pause } from "../waiting.js";

const ENTRIES_PER_FETCH = 100;
/** How long a fetch waits for new entries. */
const FETCH_WAIT_MS = 1000;
const SESSION_MS = 10_000;
const SESSION_MS_MIN = 1000;
const SESSION_MS_MAX = 3_600_000;
/** The longest interval between heartbeats, and between commits on a busy shard. */
const HEARTBEAT_MS_MAX = 1000;
const RETRY_PAUSE_MS = 1000;

export interface Entry {
  /** The shard that holds the entry. */
  stream: string;
  id: string;
  /** The key that the entry was published with, or null if the entry does not store one. */
  key: string | null;
  /** Whether the entry is a tombstone from `deleteKey`. A tombstone has no fields. */
  deleted: boolean;
  fields: Map<string, Buffer>;
}

export interface ConsumeOptions extends StopOptions {
  /**
   * How long the member keeps its shards without a heartbeat. It must exceed the longest time for
   * which a handler blocks the event loop. The default is 10 seconds.
   */
  sessionMs?: number;
  /**
   * Where a new group starts: at "earliest" (the default), at "latest", or after an entry id. An
   * existing group continues from its position. If the consumer had to wait for its topic, "latest"
   * includes all of the topic's entries.
   */
  start?: "earliest" | "latest" | (string & {});
}

interface ConsumerSettings {
  topic: string;
  group: string;
  sessionMs: number;
  /** The value of the START option of T.JOIN. */
  start: string;
}

export function parseConsumeOptions(
  options: ConsumeOptions,
): Pick<ConsumerSettings, "sessionMs" | "start"> {
  checkOptions("the options", options, ["sessionMs", "start", "signal", "handleSignals"]);

  const sessionMs = checkDuration(
    "sessionMs",
    options.sessionMs ?? SESSION_MS,
    SESSION_MS_MIN,
    SESSION_MS_MAX,
  );
  const start = options.start ?? "earliest";
  if (start === "earliest") return { sessionMs, start: "0-0" };
  if (start === "latest") return { sessionMs, start: "$" };
  if (typeof start === "string" && /^\d+(-\d+)?$/.test(start)) return { sessionMs, start };
  throw wrongType("start", '"earliest", "latest" or an entry id', start);
}

type Fetched = [id: Buffer, key: Buffer | null, fields: Buffer[]];

/** One period in which this member owns a shard. */
interface Assignment {
  stream: string;
  shard: string;
  generation: string;
  /** The id of the last processed entry. */
  position: string;
  /** Aborts when no further entry may start. */
  ending: AbortController;
  /** Only an assignment that is still being read can be lost unexpectedly. */
  state: "reading" | "lost" | "releasing" | "done";
}

export class Consumer {
  readonly #cluster: Cluster;
  readonly #handle: (entry: Entry) => unknown;
  readonly #settings: ConsumerSettings;
  readonly #stop: AbortController;
  readonly #connection: Connection;
  /** The topic, the group and the member's name. */
  readonly #member: Argument[];
  readonly #heartbeatMs: number;
  readonly #changed = new Condition();
  /** Aborts when a stopping member has waited long enough for an unreachable cluster. */
  readonly #giveUp = new AbortController();
  /**
   * A finished assignment is kept while the group still lists it, because a heartbeat's reply may
   * predate the release.
   */
  readonly #assignments = new Map<string, Assignment>();
  /** The earliest time at which the session can expire. */
  #sessionEndsAt = 0;
  #runningHandlers = 0;
  #isWaitingForTopic = false;
  #failure: unknown;

  constructor(
    cluster: Cluster,
    handle: (entry: Entry) => unknown,
    settings: ConsumerSettings,
    stop: AbortController,
  ) {
    this.#cluster = cluster;
    this.#handle = handle;
    this.#settings = settings;
    this.#stop = stop;
    this.#connection = new Connection(cluster.seeds);
    this.#member = [settings.topic, settings.group, randomUUID()];
    this.#heartbeatMs = Math.min(settings.sessionMs / 3, HEARTBEAT_MS_MAX);
  }

  async run(): Promise<void> {
    const stop = this.#stop.signal;
    const released = new AbortController();
    const heartbeats = this.#sendHeartbeats(released.signal);
    await new Promise<void>((resolve) => onAbort(stop, resolve));

    // Without T.DRAIN, the remaining heartbeats would win back the released shards. If the command
    // fails, the handover is only slower.
    const limit = { signal: this.#giveUp.signal };
    this.#connection.send("T.DRAIN", this.#member, limit).catch(() => {});
    for (const assignment of this.#assignments.values()) {
      this.#end(assignment);
    }

    // The heartbeats continue until the handlers have ended and all shards are released.
    await this.#changed.until(() => this.#runningHandlers === 0);
    const timer = setTimeout(() => this.#giveUp.abort(), STOP_GRACE_MS);
    await this.#changed.until(() =>
      [...this.#assignments.values()].every(({ state }) => state === "done"),
    );
    released.abort();
    await heartbeats;

    await this.#connection.send("T.LEAVE", this.#member, limit).catch((cause) => {
      if (this.#failure || isMissingTopic(cause) || isMissingGroup(cause)) return;

      const why = describeError(this.#connection.lastError ?? cause);
      this.#cluster.report(
        new Notice(`cannot leave group ${this.#settings.group} (${why})`, { cause }),
      );
    });

    clearTimeout(timer);
    this.#giveUp.abort();
    this.#connection.close();
    if (this.#failure) throw this.#failure;
  }

  /** Stops the consumer because of an error that retrying cannot fix. */
  #fail(error: unknown): void {
    if (!this.#stop.signal.aborted) this.#failure = error;
    this.#stop.abort();
  }

  async #sendHeartbeats(signal: AbortSignal): Promise<void> {
    const { topic, sessionMs } = this.#settings;
    let { start } = this.#settings;

    while (!signal.aborted) {
      const args = [...this.#member, "SESSION", sessionMs, "START", start];
      try {
        const reply = await this.#connection.send<Buffer[][]>("T.JOIN", args, { signal });
        this.#isWaitingForTopic = false;
        this.#reconcile(reply.value);
        this.#confirmSession(reply.sentAt);
      } catch (error) {
        if (!isMissingTopic(error)) {
          this.#fail(error);
        } else if (!this.#isWaitingForTopic) {
          this.#isWaitingForTopic = true;
          this.#cluster.report(
            new Notice(`topic ${topic} does not exist, waiting for it to be created`),
          );
          this.#reconcile([]);

          // Every entry of the future topic is newer than this consumer.
          if (start === "$") start = "0-0";
        }
      }
      await pause(this.#heartbeatMs, signal);
    }
  }

  #confirmSession(sentAt: number): void {
    this.#sessionEndsAt = Math.max(this.#sessionEndsAt, sentAt + this.#settings.sessionMs);
    this.#changed.notify();
  }

  /** Starts and ends assignments to match the reply to a heartbeat. */
  #reconcile(shards: Buffer[][]): void {
    const listed = new Set<string>();
    for (const fields of shards.map(toMap)) {
      const shard = String(fields.get("shard"));
      const generation = String(fields.get("generation"));
      const key = `${shard}/${generation}`;
      listed.add(key);

      const known = this.#assignments.get(key);
      const assignment = known ?? {
        stream: String(fields.get("stream")),
        shard,
        generation,
        position: String(fields.get("position")),
        ending: new AbortController(),
        state: "reading",
      };

      // A shard is "wanted" if another member is waiting for it.
      const isWanted = String(fields.get("wanted")) === "1";
      if (isWanted || this.#stop.signal.aborted) this.#end(assignment);

      if (!known) {
        void this.#own(assignment);
        this.#assignments.set(key, assignment);
      }
    }

    // The group no longer lists the shards that this member has released or lost.
    for (const [key, assignment] of this.#assignments) {
      if (listed.has(key)) continue;

      if (assignment.state === "done") {
        this.#assignments.delete(key);
      } else if (assignment.state === "reading") {
        this.#lose(assignment);
      }
    }
  }

  #end(assignment: Assignment): void {
    assignment.ending.abort();
    this.#changed.notify();
  }

  #lose(assignment: Assignment): void {
    if (assignment.state === "lost") return;

    assignment.state = "lost";
    this.#end(assignment);
    this.#cluster.report(
      new Notice(
        `lost shard ${assignment.stream} in group ${this.#settings.group}, ` +
          "so its uncommitted entries will be processed again; " +
          "if handlers block the event loop, increase sessionMs",
      ),
    );
  }

  /** Reads a shard until the assignment ends, and then releases it. */
  async #own(assignment: Assignment): Promise<void> {
    // A handler may still be running from an earlier assignment of the same shard.
    const earlier = [...this.#assignments.values()].filter(
      ({ shard }) => shard === assignment.shard,
    );
    await this.#changed.until(() => earlier.every(({ state }) => state === "done"));

    const connection = new Connection(this.#cluster.seeds);
    try {
      while (!assignment.ending.signal.aborted) {
        await this.#readBatch(connection, assignment);
      }
      if (assignment.state === "reading") await this.#release(connection, assignment);
    } catch (error) {
      if (!isMissingTopic(error) && !isMissingGroup(error)) this.#fail(error);
    }

    connection.close();
    assignment.state = "done";
    this.#changed.notify();
  }

  async #readBatch(connection: Connection, assignment: Assignment): Promise<void> {
    const { stream, position } = assignment;
    const { signal } = assignment.ending;
    try {
      const args = [stream, position, "COUNT", ENTRIES_PER_FETCH, "BLOCK", FETCH_WAIT_MS];
      const options = { signal, blockMs: FETCH_WAIT_MS };
      const fetched = await connection.send<Fetched[]>("T.FETCH", args, options);
      const retryMs = await this.#process(assignment, fetched.value);

      if (assignment.position !== position) {
        const progress = this.#progress(assignment);
        const { value, sentAt } = await connection.send("T.COMMIT", progress, { signal });
        if (String(value) === "0") {
          this.#lose(assignment);
        } else {
          this.#confirmSession(sentAt);
        }
      }
      if (retryMs > 0) await pause(retryMs, signal);
    } catch (error) {
      // The shard has been deleted, so its position means nothing in a new topic.
      if (isMissingTopic(error)) {
        this.#end(assignment);
      } else if (isMissingGroup(error)) {
        this.#lose(assignment);
      } else if (!signal.aborted) {
        throw error;
      }
    }
  }

  /**
   * Handles entries in order until it is time to commit. Returns how long to wait before retrying a
   * failed entry, or 0 if there is none.
   */
  async #process(assignment: Assignment, entries: Fetched[]): Promise<number> {
    const { stream } = assignment;
    const { signal } = assignment.ending;
    const handle = this.#handle;
    const hasSession = () => performance.now() < this.#sessionEndsAt;
    const commitAt = performance.now() + this.#heartbeatMs;

    for (const [rawId, key, fields] of entries) {
      // If the session may have expired, another member may own the shard by now.
      while (!hasSession() && !signal.aborted) {
        await this.#changed.until(() => hasSession() || signal.aborted);
      }
      if (signal.aborted) break;

      const id = rawId.toString();
      this.#runningHandlers++;
      try {
        const entry = {
          stream,
          id,
          key: key?.toString() ?? null,
          deleted: fields.length === 0,
          fields: toMap(fields),
        };
        throwIfError(await handle(entry));
      } catch (cause) {
        const verdict = findVerdict(cause);
        if (verdict instanceof RetryAfter) return verdict.delayMs;

        const isSkipped = verdict instanceof Permanent;
        const result = isSkipped ? "is skipped" : "will be retried";
        this.#cluster.report(
          new Error(`entry ${id} of ${stream} has failed, and ${result}`, { cause }),
        );
        if (!isSkipped) return RETRY_PAUSE_MS;
      } finally {
        this.#runningHandlers--;
        if (this.#stop.signal.aborted) this.#changed.notify();
      }

      assignment.position = id;
      if (performance.now() > commitAt) break;
    }
    return 0;
  }

  async #release(connection: Connection, assignment: Assignment): Promise<void> {
    assignment.state = "releasing";
    const limit = { signal: this.#giveUp.signal };
    const progress = this.#progress(assignment);
    const { value, wasRetried } = await connection.send("T.RELEASE", progress, limit);
    if (String(value) === "0" && !wasRetried) this.#lose(assignment);
  }

  /** Returns the arguments of T.COMMIT and T.RELEASE. */
  #progress({ shard, generation, position }: Assignment): Argument[] {
    return [this.#settings.topic, this.#settings.group, shard, generation, position];
  }
}
