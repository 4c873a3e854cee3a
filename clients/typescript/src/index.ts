/** Producers, workers and topic consumers for Flin. For everything else, use ioredis directly. */

import { Redis, type RedisOptions } from "ioredis";
import { Connection, type Report } from "./connection.js";
import { Queue } from "./queue.js";
import { Topic } from "./topic.js";

export type { Report } from "./connection.js";
export type { Job, PushOptions, Queue, WorkOptions } from "./queue.js";
export type { Entry, Topic } from "./topic.js";

/** Provides access to a cluster's queues and topics. */
export class Client {
  readonly #connection: Connection;

  /**
   * Connects to a URL such as `rediss://:password@host:6380`. `report` is called with the errors
   * that the client recovers from.
   */
  constructor(url: string, options: RedisOptions = {}, report: Report = console.error) {
    // Ids can be too large for a JavaScript number.
    this.#connection = new Connection(() => new Redis(url, { ...options, stringNumbers: true }), report);
  }

  /** Returns the queue with this name. Pushing the first message creates the queue. */
  queue(name: string): Queue {
    return new Queue(this.#connection, name);
  }

  /**
   * Returns the topic with this name. Reuse the result, because it tracks the sequence numbers that
   * deduplicate retries.
   */
  topic(name: string): Topic {
    return new Topic(this.#connection, name);
  }

  /** Closes the connection, so that the process can exit. Stop all workers and consumers first. */
  close(): void {
    this.#connection.close();
  }
}
