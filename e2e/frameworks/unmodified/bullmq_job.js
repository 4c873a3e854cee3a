// The BullMQ worker and its producer. run.py describes how they are used.

const fs = require("node:fs");
const readline = require("node:readline");
const { Queue, Worker } = require("bullmq");

const connection = { url: process.env.REDIS_URL };

function work() {
  const record = async (job) => fs.appendFileSync(process.env.RECORDS, `${job.data.number}\n`);
  new Worker("jobs", record, { connection })
    .on("error", (error) => console.error("error:", error))
    .on("stalled", (id) => console.error(`error: job ${id} has stalled`));
}

async function produce() {
  const queue = new Queue("jobs", { connection }).on("error", (error) => console.error("error:", error));
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await queue.add("record", { number: Number(line) });
  }
}

if (process.argv[2] === "worker") work();
else produce();
