import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { runInNewContext } from "node:vm";
import { BatchError, type Payload } from "flin-client";
import { Fixture, range, SUITE, until } from "./fixture.js";

describe("a queue", SUITE, () => {
  test("stores text, bytes and JSON", async (context) => {
    const { queue } = new Fixture(context);
    const payloads: [Payload, string | Buffer][] = [
      ["héllo", "héllo"],
      ["", ""],
      [new Uint8Array([9, 1, 2, 255]).subarray(1), Buffer.from([1, 2, 255])],
      [new Uint8Array([1, 255]).buffer, Buffer.from([1, 255])],
      [
        { to: "ada", cc: undefined, at: new Date(0) },
        '{"to":"ada","at":"1970-01-01T00:00:00.000Z"}',
      ],
      [[1, null, {}], "[1,null,{}]"],
      [runInNewContext("({ realm: {} })"), '{"realm":{}}'],
      [12, "12"],
    ];

    for (const [index, [payload, stored]] of payloads.entries()) {
      await queue.push(payload, { id: `id-${index}` });
      assert.deepEqual((await queue.find(`id-${index}`))?.payload, Buffer.from(stored));
    }
  });

  test("rejects a payload that JSON would destroy before sending anything", async (context) => {
    const { relay, queue } = await new Fixture(context).relayed();
    const cycle: unknown[] = [];
    cycle.push(cycle);
    const opaque = new (class {})();
    const values = [
      NaN,
      Infinity,
      () => {},
      Symbol(),
      new Map([[1, 2]]),
      new Set([1]),
      /x/,
      new Error("x"),
    ];
    values.push(Promise.resolve() as never, new Date(NaN) as never, new Float32Array(1) as never);

    const nested = [...values, 1n, Buffer.from("x"), opaque].map((value) => ({ value }));
    for (const payload of [undefined, null, [undefined], cycle, opaque, ...values, ...nested]) {
      await assert.rejects(queue.push(payload as Payload), TypeError);
    }
    await assert.rejects(queue.push(Buffer.alloc(16 * 1024 * 1024 + 1)), RangeError);
    assert.equal(relay.requests, "");
  });

  test("rejects bad options before sending anything", async (context) => {
    const { relay, queue } = await new Fixture(context).relayed();
    const mistakes: [unknown, RegExp][] = [
      [{ delay: 1000 }, /use delayMs/],
      [{ jobId: "a" }, /use id/],
      [{ id: "" }, /id must be/],
      [{ id: 7 }, /id must be/],
      [{ group: "" }, /group must be/],
      [{ priority: 10 }, /priority must be/],
      [{ delayMs: NaN }, /delayMs must be/],
      [{ ttlMs: "5" }, /ttlMs must be/],
      [{ unique: true }, /require an id/],
      [{ headers: { a: undefined } }, /header a must be/],
      ["options", /must be an object/],
    ];

    for (const [options, message] of mistakes) {
      await assert.rejects(queue.push("x", options as never), message);
    }
    await assert.rejects(
      queue.pushMany([{ payload: "fine" }, { data: "x" } as never]),
      /use payload/,
    );
    await assert.rejects(queue.configure({ retryDelay: 1 } as never), /use retryDelayMs/);
    await assert.rejects(
      queue.work(function* () {}),
      /handler must be/,
    );
    await assert.rejects(
      queue.work(() => {}, { concurrency: 0 }),
      RangeError,
    );
    assert.equal(relay.requests, "");
  });

  test("accepts a null id, a fractional delay and a negative delay", async (context) => {
    const { queue } = new Fixture(context);
    await queue.push("a", { id: null, delayMs: -5 });
    await queue.push("b", { id: null, delayMs: 60_000.5 });

    assert.deepEqual(await queue.lengths(), { ready: 1, leased: 0, delayed: 1, dead: 0 });
  });

  test("finds, replaces and cancels a message by its id", async (context) => {
    const { queue } = new Fixture(context);
    const first = await queue.add("a", { id: "ada", unique: true });
    assert.equal(first.outcome, "added");
    assert.deepEqual(await queue.add("b", { id: "ada", unique: true }), {
      ...first,
      outcome: "duplicate",
    });

    const options = {
      id: "ada",
      replace: true,
      delayMs: 60_000,
      priority: 3,
      headers: { by: "eve" },
    };
    const second = await queue.add({ n: 2 }, options);
    const found = await queue.find("ada");
    assert.equal(second.outcome, "replaced");
    assert.ok(found && found.untilMs > 0);
    assert.deepEqual(
      [found.number, found.state, found.priority, found.reason],
      [second.number, "delayed", 3, null],
    );
    assert.deepEqual([found.json(), String(found.headers.get("by"))], [{ n: 2 }, "eve"]);

    assert.equal(await queue.cancel("ada"), true);
    assert.equal(await queue.cancel("ada"), false);
    assert.equal(await queue.find("ada"), null);
  });

  test("accepts an id again after its message was removed", async (context) => {
    const { queue } = new Fixture(context);
    assert.equal(await queue.remove(await queue.push("a", { id: "ada" })), true);
    await queue.push("b", { id: "ada" });

    assert.equal((await queue.lengths()).ready, 1);
  });

  test("splits a large batch by count and by size", async (context) => {
    const { relay, queue } = await new Fixture(context).relayed();
    const small = range(1001).map((payload) => ({ payload }));
    const large = range(2).map(() => ({ payload: Buffer.alloc(600_000) }));
    const results = await queue.pushMany([...small, ...large]);

    assert.equal(new Set(results.map((result) => result.number)).size, 1003);
    assert.equal(relay.count("Q.ADD"), 3);
  });

  test("says which messages of a batch did not fit", async (context) => {
    const { queue } = new Fixture(context);
    await queue.configure({ maxLength: 2 });
    const error = await queue
      .pushMany(range(3).map((payload) => ({ payload })))
      .catch((error) => error);

    assert.ok(error instanceof BatchError);
    assert.deepEqual(
      error.results.map((result) => result.status),
      ["fulfilled", "fulfilled", "rejected"],
    );
    await assert.rejects(queue.add("more"), /QUEUEFULL/);
  });

  test("adds messages once and in order when their replies are lost", async (context) => {
    const fixture = new Fixture(context);
    const { relay, client, queue } = await fixture.relayed();
    await queue.lengths();
    relay.dropsReplies = true;
    const added = queue.add("0", { id: "first", unique: true });
    const pushes = [queue.push("1")];
    await until(async () => (await fixture.queue.lengths()).ready === 2);

    relay.dropsRequests = true;
    pushes.push(queue.push("2"));
    relay.reset();
    await until(() => fixture.reported(/retrying/).length > 0);
    await Promise.all([...pushes, queue.push("3")]);

    const messages = (await client.redis.call("Q.PEEK", queue.name, "COUNT", 10)) as string[][];
    assert.deepEqual(
      messages.map((message) => message[2]),
      ["0", "1", "2", "3"],
    );
    assert.equal((await added).outcome, "added");
  });

  test("changes and returns its settings", async (context) => {
    const { queue } = new Fixture(context);
    const defaults = await queue.settings();
    assert.deepEqual(
      [defaults.paused, defaults.schedule, defaults.retryDelayMs],
      [false, "", 1000],
    );

    const changes = { maxLeased: 4, dropOldest: true, deadRetentionMs: 5000, schedule: "@yearly" };
    await queue.configure({ ...changes, schedulePayload: [1] });
    await queue.pause();
    const expected = { ...defaults, ...changes, schedulePayload: Buffer.from("[1]"), paused: true };
    assert.deepEqual(await queue.settings(), expected);

    await queue.resume();
    assert.equal((await queue.settings()).paused, false);
    await assert.rejects(queue.configure({ schedule: "61 * * * *" }), { name: "ReplyError" });
  });
});
