// A cluster of `flin-node dev` on loopback, and a load balancer in front of its consoles.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const FIRST_PORT = Number(process.env.FIRST_PORT ?? 21_000);
/** How long a test waits for anything. */
export const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 60_000);

export class Cluster {
  /** The command lines of the killed nodes, and the processes that have taken their places. */
  commands = [];
  restarted = [];

  static async start({ nodes = 3, partitions = 16, tls = false, flags = [], parent = tmpdir() } = {}) {
    const cluster = new Cluster();
    const folder = mkdtempSync(join(parent, "flin-console-"));
    writeFileSync(join(folder, "peer-secret"), "the-secret-of-this-test");
    const options = [
      "--nodes",
      nodes,
      "--partitions",
      partitions,
      "--base-port",
      FIRST_PORT,
      "--data",
      folder,
    ];
    const nodeFlags = [`--peer-secret-file=${folder}/peer-secret`, ...flags];
    const words = ["dev", ...options, ...(tls ? ["--tls"] : []), "--", ...nodeFlags].map(String);
    const child = spawn(process.env.FLIN_NODE, words, { stdio: ["ignore", "pipe", "inherit"] });
    Object.assign(cluster, { nodes, tls, folder, child, clients: [], ended: once(child, "exit") });
    let output = "";
    child.stdout.on("data", (data) => {
      output += data;
    });
    await until(() => output.includes("Ready:") || child.exitCode !== null, "the cluster is ready");
    if (child.exitCode !== null) throw new Error(`flin-node dev has ended: ${output}`);
    cluster.redis = cluster.connect();
    return cluster;
  }

  port(node) {
    return FIRST_PORT + 10 * node;
  }

  url(node = 0) {
    return `${this.tls ? "https" : "http"}://localhost:${this.port(node) + 2}/`;
  }

  connect(node = 0, options = {}) {
    const tls = this.tls ? { ca: readFileSync(join(this.folder, "tls/ca.crt")) } : undefined;
    const redis = new Redis({
      host: "127.0.0.1",
      port: this.port(node),
      tls,
      retryStrategy: null,
      ...options,
    });
    // A killed node breaks its connections. Commands still fail by themselves.
    redis.on("error", () => {});
    this.clients.push(redis);
    return redis;
  }

  /** Sends a signal to a node. Returns the id of its process. */
  async kill(node, signal = "SIGKILL", login = {}) {
    const [, text] = /process_id:(\d+)/.exec(await this.connect(node, login).info("server"));
    const id = Number(text);
    this.commands[node] = readFileSync(`/proc/${id}/cmdline`, "utf8").split("\0").slice(0, -1);
    process.kill(id, signal);
    return id;
  }

  /** Starts a node that was killed, and waits until it serves. */
  async restart(node) {
    const [program, ...words] = this.commands[node];
    const child = spawn(program, words, { stdio: "ignore", env: { FLIN_MEMORY_BYTES: "1GiB" } });
    this.restarted.push({ child, ended: once(child, "exit") });
    await until(
      () =>
        this.connect(node)
          .exists("any")
          .then(() => true),
      "the node serves",
    );
  }

  /** The URL of a port that leads to the first of `nodes` that accepts a connection, as a Service does. */
  async balance(nodes) {
    const forward = (client, [node, ...others]) => {
      if (node === undefined) return client.destroy();
      const server = connect(this.port(node) + 2, "127.0.0.1");
      let isConnected = false;
      server.on("connect", () => {
        isConnected = true;
        client.pipe(server).pipe(client);
      });
      server.on("error", () => (isConnected ? client.destroy() : forward(client, others)));
      client.on("error", () => server.destroy());
    };
    const balancer = createServer((client) => forward(client, nodes))
      .listen(0, "127.0.0.1")
      .unref();
    await once(balancer, "listening");
    return `${this.tls ? "https" : "http"}://localhost:${balancer.address().port}/`;
  }

  async stop() {
    for (const client of this.clients) client.disconnect();
    for (const { child, ended } of this.restarted) {
      child.kill("SIGKILL");
      await ended;
    }
    this.child.kill("SIGTERM");
    await this.ended;
    rmSync(this.folder, { recursive: true });
  }
}

/** Waits until `condition` returns something true, and returns that. An error counts as false. */
export async function until(condition, what) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    let error;
    const result = await (async () => condition())().catch((cause) => {
      error = cause;
    });
    if (result) return result;
    if (Date.now() > deadline) throw new Error(`not in time: ${what}`, { cause: error });
    await sleep(100);
  }
}

/** Makes a dead message of each payload. The queue must have no ready messages. */
export async function addDead(redis, queue, reason, payloads) {
  await redis.call("Q.CONFIG", queue, "max-deliveries", 1);
  await redis.call("Q.PUSH", queue, "HEADER", "trace", "4bf92f35", "VALUES", ...payloads);
  const leased = await redis.call("Q.TAKE", queue, "COUNT", payloads.length);
  await redis.call("Q.NACK", queue, "REASON", reason, "RECEIPTS", ...leased.map(([, receipt]) => receipt));
}

/** The ready, leased, delayed and dead messages of a queue. */
export async function lengths(redis, queue) {
  return (await redis.call("Q.LEN", queue)).filter((_, at) => at % 2);
}

export function times(count, make) {
  return Array.from({ length: count }, (_, at) => make(at));
}
