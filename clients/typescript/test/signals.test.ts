import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { describe, type TestContext, test } from "node:test";
import { Fixture, SUITE, until } from "./fixture.js";

/** Starts a worker process, and waits until its handler has begun a job. */
async function startWorker(
  context: TestContext,
  handlerResult: string,
  options: string,
  setup = "",
) {
  const fixture = new Fixture(context);
  await fixture.queue.push("x");
  const program = `
    ${setup}
    const client = new (require("flin-client").Client)(process.env.FLIN_URL);
    const handle = (job) => { console.log("started"); return ${handlerResult}; };
    client.queue("${fixture.name}").work(handle, ${options}).then(() => {
      console.log("listeners", process.listenerCount("SIGTERM") + process.listenerCount("SIGINT"));
      client.close();
    });`;

  const child = spawn(process.execPath, ["-e", program], { cwd: __dirname });
  fixture.defer(() => child.kill("SIGKILL"));
  const worker = { child, fixture, output: "", closed: once(child, "close") };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (data) => (worker.output += data));
  }

  await until(() => worker.output.includes("started"));
  return worker;
}

/** A handler's result that never settles, and whose timer keeps the event loop alive. */
const BUSY_FOREVER = "new Promise(() => setInterval(() => {}, 1000))";

describe("a worker process", SUITE, () => {
  test("finishes its job and exits after one signal", async (context) => {
    const worker = await startWorker(context, 'events.once(job.stopping, "abort")', "{}");
    worker.child.kill("SIGTERM");

    assert.deepEqual(await worker.closed, [0, null]);
    assert.match(worker.output, /received SIGTERM/);
    assert.match(worker.output, /listeners 0/);
    assert.equal((await worker.fixture.queue.lengths()).leased, 0);
  });

  test("exits after a second signal even if its job hangs", async (context) => {
    const worker = await startWorker(context, "new Promise(() => {})", "{}");
    worker.child.kill("SIGINT");
    await until(() => worker.output.includes("received SIGINT"));
    worker.child.kill("SIGINT");

    assert.deepEqual(await worker.closed, [130, null]);
  });

  test("exits although an abandoned handler keeps the event loop alive", async (context) => {
    const worker = await startWorker(context, BUSY_FOREVER, "{ shutdownTimeoutMs: 0 }");
    worker.child.kill("SIGTERM");

    assert.deepEqual(await worker.closed, [0, null]);
    assert.match(worker.output, /listeners 0.*ignores job.lost is still running/s);
    assert.equal((await worker.fixture.queue.lengths()).leased, 0);
  });

  test("leaves the exit to an application that also listens for the signal", async (context) => {
    const setup = 'process.once("SIGTERM", () => setTimeout(() => process.exit(7), 6500));';
    const worker = await startWorker(context, BUSY_FOREVER, "{ shutdownTimeoutMs: 0 }", setup);
    worker.child.kill("SIGTERM");

    assert.deepEqual(await worker.closed, [7, null]);
  });

  for (const options of ["{ handleSignals: false }", "{ signal: new AbortController().signal }"]) {
    test(`leaves signals alone with ${options}`, async (context) => {
      const worker = await startWorker(context, "new Promise(() => {})", options);
      worker.child.kill("SIGTERM");

      assert.deepEqual(await worker.closed, [null, "SIGTERM"]);
    });
  }
});
