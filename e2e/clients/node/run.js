// Runs a scenario with ioredis and prints the reply to each step as a line of JSON. ../README.md
// describes the format.
//
//     node run.js HOST:PORT plain|cluster 2|3 SCENARIO
const fs = require("node:fs");
const { Redis, Cluster } = require("ioredis");

const [address, mode, protocol, scenario] = process.argv.slice(2);
const steps = JSON.parse(fs.readFileSync(scenario, "utf8"));
const clustered = mode === "cluster";
const kept = {};

function connect() {
  const [host, port] = address.split(":");
  const options = protocol === "3" ? { protocol: 3, replyMapping: "resp3" } : { protocol: 2 };
  return clustered
    ? new Cluster([{ host, port: Number(port) }], { redisOptions: options, ...options })
    : new Redis({ host, port: Number(port), ...options });
}

// Each character in a scenario's strings represents one byte.
const bytes = (text) => Buffer.from(text, "latin1");

function argument(value) {
  if (typeof value !== "string") return value;
  return value.length > 1 && value.startsWith("$") ? kept[value.slice(1)] : bytes(value);
}

// ioredis expects options as plain words after the arguments.
function words(command) {
  return command.flatMap((part) =>
    typeof part !== "object"
      ? [argument(part)]
      : Object.entries(part).flatMap(([name, value]) => (value === true ? [name] : [name, argument(value)])),
  );
}

// Calls the command's dedicated method, using the Buffer variant to preserve every byte.
function call(client, [names, ...rest]) {
  const [name, ...subcommand] = names.split(" ");
  const method = client[name.toLowerCase() + "Buffer"] ?? client.callBuffer.bind(client, name);
  return method.call(client, ...subcommand, ...words(rest));
}

async function iterate([name, ...rest]) {
  const options = rest.pop();
  const how = { match: options.MATCH, count: options.COUNT, type: options.TYPE };
  const stream = (client) => client[name.toLowerCase() + "BufferStream"](...rest, how).toArray();
  const servers = clustered && name === "SCAN" ? client.nodes("master") : [client];
  return (await Promise.all(servers.map(stream))).flat(2);
}

const each = (replies) => replies?.map(([error, reply]) => (error ? { error: error.message } : neutral(reply))) ?? null;

function batch(pipeline, commands) {
  commands.forEach((command) => call(pipeline, command));
  return pipeline.exec().then(each);
}

async function play(step) {
  if (step.wait) return new Promise((done) => setTimeout(done, step.wait, null));
  if (step.watch) {
    await client.watch(...step.watch);
    if (step.meanwhile) await call(other, step.meanwhile);
  } else if (step.meanwhile) {
    setTimeout(() => call(other, step.meanwhile), 100);
  }
  if (step.pipeline) return batch(client.pipeline(), step.pipeline);
  if (step.transaction) return batch(client.multi(), step.transaction);
  if (step.iterate) return neutral(await iterate(step.iterate));
  if (step.raw) return neutral(await client.callBuffer(step.raw[0], ...words(step.raw.slice(1))));
  return neutral(await call(client, step.do));
}

function neutral(reply) {
  if (Buffer.isBuffer(reply)) return reply.toString("latin1");
  if (Array.isArray(reply)) return reply.map(neutral);
  if (reply instanceof Error) return { error: reply.message };
  if (reply === null || typeof reply !== "object") return reply ?? null;
  return Object.fromEntries(Object.entries(reply).map(([name, value]) => [name, neutral(value)]));
}

const client = connect();
const other = connect();

(async () => {
  for (const step of steps) {
    let answer;
    try {
      const reply = await play(step);
      for (const [name, path] of Object.entries(step.keep ?? {})) {
        kept[name] = path.reduce((part, index) => part[index], reply);
      }
      // ioredis returns the server's reply unchanged, without building its own structures.
      answer = { reply, raw: true };
    } catch (error) {
      answer = { error: error.message };
    }
    console.log(JSON.stringify(answer));
  }
  client.disconnect();
  other.disconnect();
})();
