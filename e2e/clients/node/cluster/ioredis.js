// Runs the steps of the cluster test with ioredis, which leaves it to the application to send a
// command to every primary.
const { Cluster } = require("ioredis");
const { Client, serve } = require("./steps");

class IoredisClient extends Client {
  async connect(seeds, reads) {
    this.cluster = new Cluster(seeds.split(","), {
      scaleReads: reads === "replicas" ? "slave" : "master",
      shardedSubscribers: true,
      lazyConnect: true,
    });
    this.cluster.on("error", (error) => console.error(String(error)));
    await this.cluster.connect();
  }

  close() {
    this.cluster.disconnect();
  }

  async set(value, ...keys) {
    for (const key of keys) await this.cluster.set(key, value);
  }

  get(...keys) {
    return Promise.all(keys.map((key) => this.cluster.get(key)));
  }

  scan(pattern) {
    this.keys = pages(this.cluster.nodes("master"), pattern);
  }

  async count() {
    const sizes = await Promise.all(this.cluster.nodes("master").map((node) => node.dbsize()));
    return [sizes.reduce((sum, size) => sum + size, 0)];
  }

  async script(source, ...keys) {
    const primaries = this.cluster.nodes("master");
    const [sha] = await Promise.all(primaries.map((node) => node.script("LOAD", source)));
    return Promise.all(keys.map((key) => this.cluster.evalsha(sha, 1, key)));
  }

  async subscribe(...channels) {
    this.cluster.on("smessage", (channel, message) => this.messages.push(`${channel}=${message}`));
    for (const channel of channels) await this.cluster.ssubscribe(channel);
  }

  async publish(message, ...channels) {
    for (const channel of channels) await this.cluster.spublish(channel, message);
  }
}

async function* pages(nodes, pattern) {
  for (const node of nodes) yield* node.scanStream({ match: pattern, count: 100 });
}

serve(IoredisClient);
