// Measures the TypeScript package, and prints the result as JSON. The package must be in NODE_PATH.
//
//     node workers.js jobs PORT SECONDS CONCURRENCY UNFINISHED
//     node workers.js push|publish PORT COUNT
//
// `jobs` is the counterpart of e2e/frameworks/node/bullmq-throughput.js. One worker runs CONCURRENCY
// jobs of 100 bytes at a time, and each job is replaced by a new one, so there are always UNFINISHED
// jobs. `push` and `publish` make COUNT concurrent calls to a queue or to a topic with one shard.

const { setTimeout: sleep } = require("node:timers/promises");
const { Client } = require("flin-client");

const WARM_UP_MS = 2000;
const WARM_UP_CALLS = 100;
const PAYLOAD = { text: "x".repeat(100) };
const NAME = `throughput-${process.pid}`;

function fail(error) {
  console.error(error);
  process.exit(1);
}

function concurrently(length, call) {
  return Promise.all(Array.from({ length }, call));
}

async function jobs(client, seconds, concurrency, unfinished) {
  const queue = client.queue(NAME);
  const add = () => queue.push(PAYLOAD).catch(fail);
  const stop = new AbortController();
  let completed = 0;

  // The worker does not report acknowledgements, so the handler counts the job. The check at the end
  // shows that the acknowledgements have kept up.
  const handle = (job) => {
    if (job.deliveries > 1) fail(`job ${job.id} ran twice`);
    completed++;
    add();
  };
  const worker = queue.work(handle, { concurrency, signal: stop.signal }).catch(fail);
  await concurrently(unfinished, add);
  await sleep(WARM_UP_MS);

  const start = performance.now();
  const before = completed;
  await sleep(seconds * 1000);
  const perSecond = Math.round(((completed - before) * 1000) / (performance.now() - start));

  const { leased } = await queue.lengths();
  if (leased > unfinished) fail(`${leased} jobs are waiting for their acknowledgement`);
  stop.abort();
  await worker;
  return { perSecond, completed };
}

async function burst(count, call, length) {
  await concurrently(WARM_UP_CALLS, call);

  const start = performance.now();
  await concurrently(count, call);
  const ms = performance.now() - start;

  const added = (await length()) - WARM_UP_CALLS;
  if (added !== count) fail(`${count} calls added ${added} items`);
  return { ms };
}

function push(client, count) {
  const queue = client.queue(NAME);
  return burst(
    count,
    () => queue.push(PAYLOAD),
    async () => (await queue.lengths()).ready,
  );
}

async function publish(client, count) {
  const topic = client.topic(NAME);
  await topic.create(1);
  return burst(
    count,
    (_, number) => topic.publish(`key-${number}`, PAYLOAD),
    () => client.redis.xlen(`${NAME}[0]`),
  );
}

async function main(mode, ...words) {
  const measure = [jobs, push, publish].find(({ name }) => name === mode);
  const [port, ...numbers] = words.map(Number);
  if (words.length !== measure?.length || !words.every((word) => word > 0)) {
    fail("usage: node workers.js jobs PORT SECONDS CONCURRENCY UNFINISHED, or push|publish PORT COUNT");
  }

  const client = new Client(`redis://127.0.0.1:${port}`, {}, fail);
  console.log(JSON.stringify(await measure(client, ...numbers)));
  await client.redis.call(mode === "publish" ? "T.DELETE" : "Q.DELETE", NAME);
  process.exit(0);
}

main(...process.argv.slice(2)).catch(fail);
