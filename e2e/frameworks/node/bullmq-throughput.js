// Prints how many BullMQ jobs are added and completed per second.
//
//     node bullmq-throughput.js PORT [SECONDS] [CONCURRENCY] [PREFIX] [UNFINISHED]
//
// One worker runs CONCURRENCY jobs of 100 bytes at a time. For each completed job another one is added, so UNFINISHED exist.
// Unless these are more than CONCURRENCY, the worker asks for its jobs one after the other.
// A PREFIX with a hash tag, such as {bull}, puts all keys into one partition.

const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const WARM_UP_MS = 2000;

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function measure(port, seconds = 10, concurrency = 64, prefix = "bull", unfinished = concurrency) {
  if (![port, seconds, concurrency, unfinished].every((number) => number > 0)) {
    fail("usage: node bullmq-throughput.js PORT [SECONDS] [CONCURRENCY] [PREFIX] [UNFINISHED]");
  }
  const connection = { host: "127.0.0.1", port };
  const queue = new Queue(`throughput-${process.pid}`, { connection, prefix }).on("error", fail);
  const add = () => queue.add("job", { text: "x".repeat(100) }, { removeOnComplete: true }).catch(fail);
  const worker = new Worker(queue.name, async () => {}, { connection, prefix, concurrency }).on("error", fail);
  worker.on("completed", add);
  await Promise.all(Array.from({ length: unfinished }, add));
  await sleep(WARM_UP_MS);

  let completed = 0;
  worker.on("completed", () => completed++);
  const start = performance.now();
  await sleep(seconds * 1000);
  console.log(Math.round((completed * 1000) / (performance.now() - start)));
  process.exit(0);
}

measure(...process.argv.slice(2, 5).map(Number), ...process.argv.slice(5));
