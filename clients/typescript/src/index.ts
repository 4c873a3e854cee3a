/** Producers, workers and topic consumers for Flin. For everything else, use ioredis itself. */

import { Redis, type RedisOptions } from "ioredis";
import { Connection, type Report } from "./connection.js";
import { Queue } from "./queue.js";
import { Topic } from "./topic.js";

export type { Report } from "./connection.js";
export type { Job, PushOptions, Queue, WorkOptions } from "./queue.js";
export type { Entry, Topic } from "./topic.js";

/** The queues and topics of a cluster. */
export class Client {
  readonly #connection: Connection;

  /** Connects to a URL such as `rediss://:password@host:6380`. `report` gets the errors that it outlives. */
  constructor(url: string, options: RedisOptions = {}, report: Report = console.error) {
    // Ids do not fit into a number.
    this.#connection = new Connection(() => new Redis(url, { ...options, stringNumbers: true }), report);
  }

  /** The queue of this name. Its first message creates it. */
  queue(name: string): Queue {
    return new Queue(this.#connection, name);
  }

  /** The topic of this name. Keep it, because it numbers its publications. */
  topic(name: string): Topic {
    return new Topic(this.#connection, name);
  }

  /** Closes its connection, so that the process can end. Its workers and consumers must have ended. */
  close(): void {
    this.#connection.close();
  }
}
