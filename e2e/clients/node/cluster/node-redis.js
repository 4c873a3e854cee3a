// Runs the steps of the cluster test with node-redis.
const { createCluster } = require("@redis/client");
const { Client, serve } = require("./steps");

class NodeRedisClient extends Client {
  async connect(seeds, reads) {
    this.cluster = createCluster({
      rootNodes: seeds.split(",").map((seed) => ({ url: `redis://${seed}` })),
      useReplicas: reads === "replicas",
    });
    this.cluster.on("error", (error) => console.error(String(error)));
    await this.cluster.connect();
  }

  close() {
    this.cluster.destroy();
  }

  async set(value, ...keys) {
    for (const key of keys) await this.cluster.set(key, value);
  }

  get(...keys) {
    return Promise.all(keys.map((key) => this.cluster.get(key)));
  }

  scan(pattern) {
    this.keys = this.cluster.scanIterator({ MATCH: pattern, COUNT: 100 });
  }

  async count() {
    return [await this.cluster.dbSize()];
  }

  async script(source, ...keys) {
    const sha = await this.cluster.scriptLoad(source);
    return Promise.all(keys.map((key) => this.cluster.evalSha(sha, { keys: [key] })));
  }

  async subscribe(...channels) {
    const listener = (message, channel) => this.messages.push(`${channel}=${message}`);
    for (const channel of channels) await this.cluster.sSubscribe(channel, listener);
  }

  async publish(message, ...channels) {
    for (const channel of channels) await this.cluster.sPublish(channel, message);
  }
}

serve(NodeRedisClient);
