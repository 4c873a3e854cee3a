import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { type Job, Permanent, RetryAfter } from "flin-client";
import { Fixture, forever, range, SUITE, until } from "./fixture.js";

describe("a worker", SUITE, () => {
  test("runs each job once, within its concurrency, and batches its commands", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.pushMany(range(320).map((n) => ({ payload: { n } })));
    const seen: number[] = [];
    let running = 0;
    let peak = 0;

    const handle = async (job: Job) => {
      peak = Math.max(peak, ++running);
      seen.push(job.json<{ n: number }>().n);
      await setImmediate();
      running--;
    };
    fixture.work(handle, { concurrency: 32 }, queue);
    await fixture.untilEmpty();

    assert.deepEqual(seen, range(320));
    assert.ok(peak > 1 && peak <= 32);
    assert.ok(relay.count("Q.ACK") < 160);
  });

  test("reports a failure with its cause, and stores the reason", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.configure({ maxDeliveries: 2, retryDelayMs: 0 });
    await fixture.queue.push("x", { id: "a" });
    const failure = new Error("disk full");

    fixture.work(() => Promise.reject(failure));
    await fixture.untilDead();
    assert.equal((await fixture.queue.find("a"))?.reason, "Error: disk full");
    assert.deepEqual(
      fixture.reported(/has failed/).map((error) => error.cause),
      [failure, failure],
    );
  });

  test("postpones a job without using an attempt", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.configure({ maxDeliveries: 1 });
    await fixture.queue.push("x");
    let deliveries = 0;

    fixture.work((job) => {
      deliveries = job.deliveries;
      if (deliveries === 1) throw new RetryAfter(10.5);
      return deliveries === 2 ? new RetryAfter(0) : undefined;
    });
    await fixture.untilEmpty();
    assert.equal(deliveries, 3);
  });

  test("makes only the job that would expire while it is postponed a dead letter", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.pushMany([
      { payload: "a" },
      { payload: "b" },
      { payload: "c", id: "c", ttlMs: 60_000 },
    ]);

    const worker = fixture.work(() => new RetryAfter(3_600_000), { concurrency: 3 });
    await fixture.untilDead();
    await worker.stop();
    assert.deepEqual(await fixture.queue.lengths(), { ready: 0, leased: 0, delayed: 2, dead: 1 });
    const found = await fixture.queue.find("c");
    assert.equal(found?.deliveries, 1);
    assert.match(found?.reason ?? "", /would expire/);
  });

  test("reports a rejected postponement, which uses an attempt", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.configure({ maxDeliveries: 1 });
    await queue.push("x");
    relay.intercept = (request) =>
      request.includes("POSTPONE") ? "-ERR this needs version 0.5.0\r\n" : undefined;

    fixture.work(() => new RetryAfter(3_600_000), {}, queue);
    await until(async () => (await fixture.queue.lengths()).dead === 1);
    assert.match(fixture.reports.join(), /this needs version 0\.5\.0/);
  });

  test("raises a short postponement to the minimum", () => {
    const delays = [-1, 0, 50, 200].map((delayMs) => new RetryAfter(delayMs).delayMs);
    assert.deepEqual(delays, [100, 100, 100, 200]);
  });

  test("treats a returned error as thrown, and looks at its causes", async (context) => {
    const fixture = new Fixture(context);
    const circular = new Error("circular");
    circular.cause = circular;
    const results = [
      circular,
      new Error("wrapped", { cause: new Permanent("not a photo") }),
      new Error("wrapped", { cause: new RetryAfter(3_600_000) }),
    ];
    await fixture.queue.configure({ maxDeliveries: 1 });
    await fixture.queue.pushMany(range(3).map((n) => ({ payload: n, id: `id-${n}` })));

    const worker = fixture.work((job) => results[job.json<number>()]);
    await until(async () => (await fixture.queue.lengths()).delayed === 1);
    await worker.stop();
    const found = await Promise.all(range(3).map((n) => fixture.queue.find(`id-${n}`)));
    assert.deepEqual(
      found.map((message) => message?.reason),
      ["Error: circular", "not a photo", null],
    );
  });

  test("makes a permanent failure a dead letter", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.push("x", { id: "a" });

    fixture.work(() => new Permanent("not a photo"));
    await fixture.untilDead();
    const found = await fixture.queue.find("a");
    assert.deepEqual([found?.reason, found?.deliveries], ["not a photo", 1]);
  });

  for (const owner of ["message", "worker"]) {
    test(`abandons a hanging job at the ${owner}'s time limit`, async (context) => {
      const fixture = new Fixture(context);
      const limit = { timeoutMs: 700 };
      await fixture.queue.configure({ maxDeliveries: 1 });
      await fixture.queue.push("hang", owner === "message" ? limit : {});
      await fixture.queue.push("next");
      const jobs: Job[] = [];

      fixture.work((job) => jobs.push(job) === 1 && forever(), owner === "worker" ? limit : {});
      await until(() => jobs.length === 2);
      await fixture.untilDead();
      assert.deepEqual([jobs[0]?.lostReason, { ...jobs[0] }.lost?.aborted], ["timeout", true]);
    });
  }

  test("renews the queue's lease, and loses only the job that was cancelled", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.configure({ visibilityMs: 2000 });
    await fixture.queue.pushMany(range(3).map((n) => ({ payload: n, id: `id-${n}` })));
    const jobs: Job[] = [];

    fixture.work((job) => setTimeout(3000, jobs.push(job), { signal: job.lost }), {
      concurrency: 4,
    });
    await until(() => jobs.length === 3);
    await fixture.queue.cancel("id-1");
    await fixture.untilEmpty();
    assert.deepEqual(
      jobs.map((job) => job.lostReason),
      [undefined, "lease", undefined],
    );
  });

  test("tells the handler that its lease has ended while it is cut off", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.push("x");
    let reason: string | undefined;

    const handle = async (job: Job) => {
      // On a busy host, the first delivery may expire before its handler starts.
      if (reason) return;
      relay.dropsRequests = true;
      await once(job.lost, "abort");
      reason = job.lostReason;
    };
    fixture.work(handle, { leaseMs: 1000 }, queue);
    await until(() => reason);
    assert.equal(reason, "lease");
    relay.reset();
  });

  test("leaves a silent node before its lease ends", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.push("x");
    const silences = () => fixture.reported(/Q\.EXTEND .* has not replied/);

    const handle = async () => {
      relay.dropsRequests = true;
      await until(() => silences().length > 0);
      relay.reset();
    };
    fixture.work(handle, { leaseMs: 6000 }, queue);
    await fixture.untilEmpty();
    assert.match(String(silences()[0]), /has not replied for 2\d{3} ms/);
  });

  test("recovers the messages of a take whose reply was lost", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.push("x");
    relay.intercept = (request) => {
      relay.dropsReplies ||= request.includes("Q.TAKE") && relay.count("Q.TAKE") === 1;
      return undefined;
    };
    const deliveries: number[] = [];

    fixture.work((job) => deliveries.push(job.deliveries), { leaseMs: 600_000 }, queue);
    await until(async () => (await fixture.queue.lengths()).leased === 1);
    relay.reset();
    await fixture.untilEmpty();
    assert.deepEqual(deliveries, [1]);
  });

  test("reports an acknowledgement that came too late, unless the handler sent its own", async (context) => {
    const fixture = new Fixture(context);
    const [, unmarked] = await fixture.queue.pushMany([{ payload: true }, { payload: false }]);

    const worker = fixture.work(async (job) => {
      await fixture.client.redis.call("Q.ACK", fixture.name, job.receipt);
      if (job.json()) job.markAcknowledged();
    });
    await fixture.untilEmpty();
    await worker.stop();
    assert.deepEqual(
      fixture.reported(/too late/).map((error) => /\[(.*)\]/.exec(error.message)?.[1]),
      [unmarked?.number],
    );
  });

  test("announces a shutdown, and lets the running job finish", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.push("x");
    const jobs: Job[] = [];

    const worker = fixture.work(async (job) => {
      jobs.push(job);
      await once(job.stopping, "abort");
      await setImmediate();
    });
    await until(() => jobs.length === 1);
    await worker.stop();
    assert.equal(jobs[0]?.lost.aborted, false);
    assert.deepEqual(await fixture.queue.lengths(), { ready: 0, leased: 0, delayed: 0, dead: 0 });
  });

  test("gives a hanging job back at the shutdown timeout, without using an attempt", async (context) => {
    const fixture = new Fixture(context);
    await fixture.queue.configure({ maxDeliveries: 1 });
    await fixture.queue.push("x");
    const jobs: Job[] = [];

    const worker = fixture.work((job) => jobs.push(job) && forever(), { shutdownTimeoutMs: 50 });
    await until(() => jobs.length === 1);
    await worker.stop();
    assert.equal(jobs[0]?.lostReason, "shutdown");
    await until(async () => (await fixture.queue.lengths()).ready === 1);
  });

  test("gives back what its last take returns after a stop", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.configure({ maxDeliveries: 1 });
    await queue.push("x");
    let started = 0;

    const worker = fixture.work(() => started++, {}, queue);
    relay.intercept = (request) => {
      if (request.includes("Q.TAKE")) void worker.stop();
      return undefined;
    };
    await worker.done;
    assert.equal(started, 0);
    assert.equal(relay.count("POSTPONE"), 1);
    assert.equal((await queue.lengths()).ready, 1);
  });

  test("stops without a cluster", async (context) => {
    const fixture = new Fixture(context);
    const { relay, queue } = await fixture.relayed();
    await queue.push("x");

    const worker = fixture.work(() => relay.close(), { concurrency: 2 }, queue);
    await until(() => fixture.reported(/retrying/).length > 0);
    await worker.stop();
    assert.equal(fixture.reported(/Q.ACK failed/).length, 1);
  });
});
