// Tests Bull: jobs with results, delays, retries, priorities and repetition.

const assert = require("node:assert/strict");
const Queue = require("bull");
const { server, until, keepWorking, run } = require("./harness");

const newQueue = (name, settings) =>
  new Queue(name, { redis: { ...server }, prefix: "bull4", settings }).on("error", console.error);

async function steadyWork() {
  const queue = newQueue("steady", { lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 10 });
  queue.process(4, async (job) => job.data.n * 2);
  await (await queue.add({ n: 0 }, { jobId: "job-0" })).finished();
  const added = await keepWorking((n) => queue.add({ n }, { jobId: `job-${n}`, attempts: 3 }));
  await until("all jobs are completed", async () => (await queue.getCompletedCount()) === added.length);
  for (const n of added) assert.equal((await queue.getJob(`job-${n}`)).returnvalue, n * 2);
}

async function delays() {
  const queue = newQueue("delays");
  queue.process(async (job) => Date.now() - job.timestamp);
  const tomorrow = await queue.add({}, { delay: 86_400_000 });
  const soon = await queue.add({}, { delay: 500 });
  assert.ok((await soon.finished()) >= 500);
  assert.equal(await tomorrow.getState(), "delayed");
}

async function retries() {
  const queue = newQueue("retries");
  queue.process(async (job) => {
    assert.ok(job.attemptsMade >= 2, "not yet");
    return job.attemptsMade;
  });
  const outcome = async (attempts) => (await queue.add({}, { attempts, backoff: 50 })).finished();
  assert.equal(await outcome(5), 2);
  await assert.rejects(outcome(2), /not yet/);
}

async function priorities() {
  const queue = newQueue("priorities");
  for (const priority of [3, 1, 2]) await queue.add({}, { priority });
  const order = [];
  queue.process(async (job) => order.push(job.opts.priority));
  await until("all jobs have run", () => order.length === 3);
  assert.deepEqual(order, [1, 2, 3]);
}

async function repeatedJobs() {
  const queue = newQueue("repeated");
  queue.process(async () => {});
  await queue.add({}, { repeat: { every: 300, limit: 3 } });
  await until("the job has run three times", async () => (await queue.getCompletedCount()) === 3);
  assert.equal(await queue.getDelayedCount(), 0);
}

run(steadyWork, delays, retries, priorities, repeatedJobs);
