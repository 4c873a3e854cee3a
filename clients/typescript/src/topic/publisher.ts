/**
 * Publishes a topic's entries exactly once and in order.
 *
 * A shard recognizes a retry by the producer's name and sequence number, which only works if the
 * producer has one request in flight. The entries that arrive in the meantime share the next one.
 */

import { randomUUID } from "node:crypto";
import type { Cluster } from "../cluster.js";
import { type Limit, timeoutError } from "../connection.js";
import { type Argument, BATCH_BYTES_MAX, BATCH_LENGTH_MAX } from "../encoding.js";
import { isMissingTopic } from "../errors.js";
import { Alarm, nextTurn, onAbort } from "../waiting.js";

export interface EncodedEntry {
  args: Argument[];
  bytes: number;
}

interface Publication {
  entry: EncodedEntry;
  deadline: number;
  resolve: () => void;
  reject: (error: unknown) => void;
  unsubscribe?: () => void;
}

export class Publisher {
  readonly #cluster: Cluster;
  readonly #topic: string;
  readonly #name = randomUUID();
  readonly #alarm = new Alarm(() => this.#rejectOverdue());
  /** The unfinished publications in call order. The request in flight holds the first ones. */
  readonly #publications = new Set<Publication>();
  #sequence = 0;
  #isSending = false;

  constructor(cluster: Cluster, topic: string) {
    this.#cluster = cluster;
    this.#topic = topic;
  }

  publish(entry: EncodedEntry, { deadline, signal }: Limit & { deadline: number }): Promise<void> {
    return new Promise((resolve, reject) => {
      const publication: Publication = { entry, deadline, resolve, reject };
      this.#publications.add(publication);
      if (signal) {
        publication.unsubscribe = onAbort(signal, () => this.#reject(publication, signal.reason));
      }

      this.#alarm.set(deadline);
      if (!this.#isSending) void this.#sendAll();
    });
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#publications.size > 0) {
      // Callers that publish in the same turn share a request.
      await nextTurn();
      await this.#send(this.#nextBatch());
    }

    this.#isSending = false;
    this.#alarm.clear();
  }

  /**
   * Returns the oldest publications that fit in one request. Entries are validated before they are
   * queued, so one bad entry cannot fail its batch.
   */
  #nextBatch(): Publication[] {
    const batch: Publication[] = [];
    let bytes = 0;
    for (const publication of this.#publications) {
      bytes += publication.entry.bytes;
      if (batch.length > 0 && bytes > BATCH_BYTES_MAX) break;

      batch.push(publication);
      if (batch.length === BATCH_LENGTH_MAX) break;
    }
    return batch;
  }

  async #send(batch: Publication[]): Promise<void> {
    const deadline = batch.at(-1)?.deadline;
    if (deadline === undefined) return;

    this.#sequence++;
    const args: Argument[] = [this.#topic, "ONCE", this.#name, this.#sequence];
    for (const { entry } of batch) {
      for (const argument of entry.args) {
        args.push(argument);
      }
    }

    try {
      await this.#cluster.call("T.MPUBLISH", args, { deadline });
      for (const publication of batch) {
        this.#remove(publication);
        publication.resolve();
      }
    } catch (cause) {
      const error = isMissingTopic(cause)
        ? new Error(`no such topic: ${this.#topic}; call create() before publishing`, { cause })
        : cause;
      for (const publication of batch) {
        this.#reject(publication, error);
      }
    }
  }

  #rejectOverdue(): void {
    const now = performance.now();
    for (const publication of this.#publications) {
      if (now < publication.deadline) {
        this.#alarm.set(publication.deadline);
        return;
      }
      this.#reject(publication, timeoutError("T.MPUBLISH", this.#cluster.connection.lastError));
    }
  }

  #reject(publication: Publication, error: unknown): void {
    this.#remove(publication);
    publication.reject(error);
  }

  #remove(publication: Publication): void {
    this.#publications.delete(publication);
    publication.unsubscribe?.();
  }
}
