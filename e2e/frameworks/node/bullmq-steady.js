// Adds 50 BullMQ jobs per second until stdin is closed, and checks that each job completes exactly
// once, without stalling.
//
//     node bullmq-steady.js PORT
//
// It prints `working` after the first job. At the end, it prints the number of jobs and the longest
// time that a job took. The CREDENTIALS variable holds a FlinUser's Secret as JSON.

const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const INTERVAL_MS = 20;
const DRAIN_TIMEOUT_MS = 60_000;

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main(port) {
  const { username, password, "ca.crt": ca } = JSON.parse(process.env.CREDENTIALS);
  const connection = { host: "127.0.0.1", port, username, password, ...(ca && { tls: { ca } }) };
  const queue = new Queue("steady", { connection }).on("error", fail);
  const worker = new Worker(queue.name, async () => {}, { connection, concurrency: 16 }).on("error", fail);

  const unfinished = new Set();
  let longestMs = 0;
  worker.on("stalled", (id) => fail(`job ${id} has stalled`));
  worker.on("completed", (job) => {
    assert(unfinished.delete(job.data.number), `job ${job.id} was completed twice`);
    longestMs = Math.max(longestMs, Date.now() - job.timestamp);
    if (job.data.number === 0) console.log("working");
  });

  let jobs = 0;
  const timer = setInterval(() => {
    unfinished.add(jobs);
    queue.add("job", { number: jobs++ }, { removeOnComplete: 1000 }).catch(fail);
  }, INTERVAL_MS);
  await new Promise((resolve) => process.stdin.on("end", resolve).resume());
  clearInterval(timer);

  const deadline = Date.now() + DRAIN_TIMEOUT_MS;
  while (unfinished.size > 0) {
    assert(Date.now() < deadline, `${unfinished.size} jobs are lost`);
    await sleep(INTERVAL_MS);
  }
  console.log(`${jobs} jobs, the longest took ${longestMs} ms`);
  process.exit(0);
}

main(Number(process.argv[2])).catch(fail);
