/** The entry point of the package. */

import type { Redis, RedisOptions } from "ioredis";
import { Cluster } from "./cluster.js";
import { Notice, type Report } from "./errors.js";
import { Queue } from "./queue/queue.js";
import { Seeds } from "./seeds.js";
import { Topic } from "./topic/topic.js";
import { checkDuration, checkFunction, checkName, isRecord, wrongType } from "./validation.js";

const CALL_TIMEOUT_MS = 30_000;

/**
 * The options of ioredis, such as `password` and `tls`. Its retry and timeout options only affect
 * `Client.redis`, and `keyPrefix` is rejected.
 */
export interface ClientOptions extends RedisOptions {
  /** The time limit of each call, including its retries. The default is 30 seconds. */
  callTimeoutMs?: number;
}

/** Provides access to a cluster's queues and topics. */
export class Client {
  readonly #cluster: Cluster;
  readonly #topics = new Map<string, Topic>();
  #redis: Redis | undefined;

  /**
   * Creates a client for a URL such as `rediss://:password@host:6380`, or for several such seeds,
   * which it tries in turn. It connects on first use. The URL may come straight from `process.env`,
   * and the constructor throws if that variable is not set.
   *
   * `report` receives the failures of handlers and the problems that the client recovers from. By
   * default, they are written to standard error.
   */
  constructor(
    url: string | readonly string[] | undefined,
    options: ClientOptions = {},
    report: Report = log,
  ) {
    if (!isRecord(options as unknown)) throw wrongType("the options", "an object", options);
    checkFunction("report", report);

    const { callTimeoutMs, ...redisOptions } = options;
    const timeoutMs = checkDuration("callTimeoutMs", callTimeoutMs ?? CALL_TIMEOUT_MS, 1);

    // Without a URL, the address may be in the ioredis options.
    const hasAddressOption = Boolean(options.host || options.port || options.path);
    const urls = url === undefined && hasAddressOption ? [undefined] : parseSeeds(url);

    const safeReport = guard(report);
    const seeds = new Seeds(urls, redisOptions, safeReport);
    this.#cluster = new Cluster(seeds, safeReport, timeoutMs);
  }

  /**
   * An ioredis connection for the application's own commands, such as a script that acknowledges a
   * job together with its effects. The package sends nothing on it, and `close` closes it.
   */
  get redis(): Redis {
    if (!this.#redis) {
      this.#cluster.checkOpen();
      this.#redis = this.#cluster.seeds.openForApplication();
    }
    return this.#redis;
  }

  /** Returns the queue with this name. Pushing the first message creates the queue. */
  queue(name: string): Queue {
    return new Queue(this.#cluster, checkName("the queue's name", name));
  }

  /** Returns the topic with this name. Call its `create` method before publishing. */
  topic(name: string): Topic {
    // Each topic object is a producer, and a shard only remembers a limited number of producers.
    let topic = this.#topics.get(name);
    if (!topic) {
      topic = new Topic(this.#cluster, checkName("the topic's name", name));
      this.#topics.set(name, topic);
    }
    return topic;
  }

  /**
   * Closes the connections, so that the process can exit. Calls in progress get two seconds to
   * finish, and new calls are rejected. Workers and consumers stop gracefully, but their handlers
   * can no longer use the client, so it is better to stop them first.
   */
  close(): void {
    this.#cluster.close();
    this.#redis?.disconnect();
  }
}

function parseSeeds(url: unknown): string[] {
  // A password may contain a comma, so a list is only split where the next URL begins.
  const urls = typeof url === "string" ? url.split(/,\s*(?=rediss?:\/\/)/) : url;
  if (
    !Array.isArray(urls) ||
    urls.length === 0 ||
    !urls.every((seed) => seed && typeof seed === "string")
  ) {
    throw new TypeError(
      "the client needs a URL such as redis://127.0.0.1:6380, or an array of such URLs",
    );
  }
  return [...urls];
}

function log(error: Error): void {
  console.error(error instanceof Notice ? `flin: ${error.message}` : error);
}

/** Wraps `report`, so that a logger that throws cannot interrupt a worker. */
function guard(report: Report): Report {
  return (error) => {
    try {
      report(error);
    } catch (failure) {
      console.error(error, failure);
    }
  };
}
