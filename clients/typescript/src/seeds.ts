/** Chooses the node to connect to, and creates ioredis connections. */

import { isIP } from "node:net";
import { Redis, type RedisOptions } from "ioredis";
import { describeError, Notice, type Report } from "./errors.js";

/** A node replies within ten seconds, so after this much silence its host must be down. */
const APPLICATION_SILENCE_MS = 15_000;
/** An outage affects every connection, but is reported at most this often. */
const REPORT_INTERVAL_MS = 5000;

/** `Connection` does its own retries and timeouts, so it turns them off in ioredis. */
const MANAGED_OPTIONS: RedisOptions = {
  lazyConnect: true,
  retryStrategy: null,
  reconnectOnError: null,
  commandTimeout: undefined,
  socketTimeout: undefined,
  disconnectTimeout: 0,
  enableOfflineQueue: true,
  enableReadyCheck: false,
  enableAutoPipelining: false,
  maintNotifications: "disabled",
  protocol: 2,
  replyMapping: "legacy",
  // Message numbers can be too large for a JavaScript number.
  stringNumbers: true,
};

export class Seeds {
  readonly #urls: (string | undefined)[];
  readonly #options: RedisOptions;
  readonly #report: Report;
  #current = 0;
  #reportedAt = -Infinity;

  /** A URL is undefined if `options` contains the address. */
  constructor(urls: (string | undefined)[], options: RedisOptions, report: Report) {
    this.#urls = urls;
    this.#options = options;
    this.#report = report;

    // Parsing every URL now reveals a malformed one before a failover depends on it.
    const parsed = urls.map((_, seed) => this.#create(seed, MANAGED_OPTIONS).options);
    if (parsed.some((options) => options.keyPrefix)) {
      throw new TypeError("keyPrefix is not supported: put the prefix in the names instead");
    }
  }

  /** The index of the seed that new connections use. */
  get current(): number {
    return this.#current;
  }

  /** Switches to the next seed, unless another connection has already done so. */
  skip(seed: number): void {
    if (seed === this.#current) this.#current = (seed + 1) % this.#urls.length;
  }

  reportRetry(command: string, cause: unknown): void {
    const now = performance.now();
    if (now - this.#reportedAt < REPORT_INTERVAL_MS) return;

    this.#reportedAt = now;
    this.#report(new Notice(`retrying ${command} after ${describeError(cause)}`, { cause }));
  }

  /** Returns a connection to the current seed that connects on first use and never reconnects. */
  openManaged(): Redis {
    const redis = this.#create(this.#current, MANAGED_OPTIONS);

    // Options in the URL's query take precedence in the constructor.
    Object.assign(redis.options, MANAGED_OPTIONS);
    return redis;
  }

  /** Returns an ordinary ioredis connection that tries the next seed whenever it reconnects. */
  openForApplication(): Redis {
    let seed = this.#current;
    const redis = this.#create(seed, { lazyConnect: true });
    redis.options.socketTimeout ??= APPLICATION_SILENCE_MS;

    return redis.on("error", this.#report).on("reconnecting", () => {
      seed = (seed + 1) % this.#urls.length;
      const { host, port, path, tls, username, password } = this.#create(
        seed,
        MANAGED_OPTIONS,
      ).options;
      Object.assign(redis.options, { host, port, path, tls, username, password });
    });
  }

  #create(seed: number, overrides: RedisOptions): Redis {
    const url = this.#urls[seed];
    const options = { ...this.#options, ...overrides };
    const redis = url === undefined ? new Redis(options) : new Redis(url, options);

    // A node chooses its certificate by the server name, which ioredis does not send on its own.
    // For a `rediss://` URL without other TLS options, ioredis sets `tls` to true.
    if (redis.options.tls && !redis.options.path) {
      const tls = typeof redis.options.tls === "object" ? redis.options.tls : {};
      const host = tls.host ?? redis.options.host;
      if (host && !isIP(host)) redis.options.tls = { ...tls, servername: tls.servername ?? host };
    }
    return redis;
  }
}
