// Tests BullMQ: jobs with results, delays, retries, priorities, schedulers and flows.

const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { server: connection, otherServer, until, keepWorking, run } = require("./harness");

const newQueue = (name) => new Queue(name, { connection });
const newWorker = (name, handler, options) =>
  new Worker(name, handler, { connection, ...options }).on("error", console.error);

async function finished(queue, job, state = "completed") {
  await until(`job ${job.id} is ${state}`, async () => (await job.getState()) === state);
  return queue.getJob(job.id);
}

async function steadyWork() {
  const queue = newQueue("steady");
  const recovery = { lockDuration: 5000, stalledInterval: 1000, maxStalledCount: 10, runRetryDelay: 500 };
  newWorker("steady", async (job) => job.data.n * 2, { concurrency: 4, ...recovery });
  const added = await keepWorking(async (n) => {
    const job = await queue.add("double", { n }, { jobId: `job-${n}`, attempts: 3 });
    if (n === 0) await finished(queue, job);
  });
  await until("all jobs are completed", async () => (await queue.getCompletedCount()) === added.length);
  for (const n of added) assert.equal((await queue.getJob(`job-${n}`)).returnvalue, n * 2);
}

async function events() {
  const stream = new QueueEvents("events", { connection, lastEventId: "0" });
  const seen = [];
  stream.on("progress", ({ data }) => seen.push(data));
  stream.on("completed", ({ returnvalue }) => seen.push(returnvalue));
  newWorker("events", (job) => job.updateProgress(50).then(() => ({ sent: job.data.to })));
  await newQueue("events").add("mail", { to: "Zoë" });
  await until("both events have arrived", () => seen.length === 2);
  assert.deepEqual(seen, [50, { sent: "Zoë" }]);
}

async function delays() {
  const queue = newQueue("delays");
  newWorker("delays", async () => {});
  const tomorrow = await queue.add("tomorrow", {}, { delay: 86_400_000 });
  const soon = await finished(queue, await queue.add("soon", {}, { delay: 500 }));
  assert.ok(soon.processedOn >= soon.timestamp + 500);
  assert.equal(await tomorrow.getState(), "delayed");
  await tomorrow.promote();
  await finished(queue, tomorrow);
}

async function retries() {
  const queue = newQueue("retries");
  newWorker("retries", async (job) => assert.ok(job.attemptsMade >= 2, "not yet"));
  const add = (attempts) => queue.add("flaky", {}, { attempts, backoff: { type: "exponential", delay: 50 } });
  assert.equal((await finished(queue, await add(5))).attemptsMade, 3);
  assert.equal((await finished(queue, await add(2), "failed")).failedReason, "not yet");
}

async function priorities() {
  await newQueue("priorities").addBulk([3, 1, 2].map((priority) => ({ name: "job", opts: { priority } })));
  const order = [];
  newWorker("priorities", async (job) => order.push(job.opts.priority));
  await until("all jobs have run", () => order.length === 3);
  assert.deepEqual(order, [1, 2, 3]);
}

async function repeatedJobs() {
  const queue = newQueue("repeated");
  newWorker("repeated", async () => {});
  await queue.upsertJobScheduler("tick", { every: 300, limit: 3 });
  await until("the job has run three times", async () => (await queue.getCompletedCount()) === 3);
  assert.equal(await queue.getDelayedCount(), 0);
}

async function flows() {
  newWorker("squares", async (job) => job.data.n ** 2);
  newWorker("sums", async (job) => Object.values(await job.getChildrenValues()).reduce((a, b) => a + b));
  const children = [1, 2, 3].map((n) => ({ name: "square", queueName: "squares", data: { n } }));
  const { job } = await new FlowProducer({ connection }).add({ name: "sum", queueName: "sums", children });
  assert.equal((await finished(newQueue("sums"), job)).returnvalue, 14);
}

async function deduplication() {
  const queue = newQueue("deduplicated");
  for (const id of ["a", "b", "a"]) await queue.add("job", {}, { deduplication: { id } });
  assert.equal(await queue.count(), 2);
  await queue.obliterate();
  assert.equal(await queue.count(), 0);
}

async function workersOnTwoNodes() {
  newWorker("listed", async () => {}, { name: "here" });
  newWorker("listed", async () => {}, { name: "there", connection: otherServer });
  const queue = newQueue("listed");
  const names = async () => (await queue.getWorkers()).map(({ rawname }) => rawname.split(":").pop());
  await until("both workers are listed", async () => (await names()).sort().join() === "here,there");
}

run(steadyWork, events, delays, retries, priorities, repeatedJobs, flows, deduplication, workersOnTwoNodes);
