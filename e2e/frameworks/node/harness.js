// Shared code for the Node.js test programs. ../README.md describes how to run them.

const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");

const TIMEOUT_MS = 90_000;
const PAUSE_MS = 100;
const STEPS_AFTER_STOP = 5;

const server = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
const otherServer = { ...server, port: Number(process.env.REDIS_OTHER_PORT) };

/** Waits until the condition holds. */
async function until(what, condition) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
    await sleep(PAUSE_MS);
  }
}

/** Calls `step` with 0, 1, 2... until told to stop, and returns the numbers. */
async function keepWorking(step) {
  const done = [];
  for (let left = STEPS_AFTER_STOP; left > 0; await sleep(PAUSE_MS)) {
    await step(done.length);
    if (done.push(done.length) === 1) console.log("working");
    if (fs.existsSync(process.env.STOP_FILE)) left--;
  }
  return done;
}

/** Runs the checks in order, then exits the process. */
async function run(...checks) {
  try {
    for (const check of checks) {
      await check();
      console.log(`ok ${check.name}`);
    }
  } catch (error) {
    console.error(error);
    process.exit(1);
  }
  process.exit(0);
}

module.exports = { server, otherServer, until, keepWorking, run };
