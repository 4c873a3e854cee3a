/** These handlers block the event loop, so the tests run in turn in a separate process. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { blockEventLoop, Fixture, range } from "./fixture.js";

for (const when of ["immediately", "after a timer"]) {
  test(`jobs that compute ${when} run once, although together they outlast the lease`, async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.pushMany(range(8).map((payload) => ({ payload })));
    let runs = 0;

    const handle = async () => {
      if (when === "after a timer") await setTimeout(20);
      blockEventLoop(350);
      runs++;
    };
    fixture.work(handle, { concurrency: 8, leaseMs: 2000 });
    await fixture.untilEmpty();
    assert.equal(runs, 8);
    assert.deepEqual(fixture.reports, []);
  });
}

test("a job whose lease expired behind a blocking handler is not started", async (context) => {
  const fixture = new Fixture(context);
  await fixture.queue.configure({ retryDelayMs: 0 });
  await fixture.queue.pushMany([{ payload: "slow" }, { payload: "next" }]);
  const starts: string[] = [];

  fixture.work(
    (job) => {
      if (starts.push(`${job.payload} ${job.deliveries}`) === 1) blockEventLoop(2200);
    },
    { concurrency: 2, leaseMs: 1000 },
  );
  await fixture.untilEmpty();
  assert.deepEqual(
    starts.filter((start) => start.startsWith("next")),
    ["next 2"],
  );
});
