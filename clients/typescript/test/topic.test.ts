import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Entry, Permanent, RetryAfter } from "flin-client";
import { Fixture, range, SUITE, until } from "./fixture.js";

const numberOf = (entry: Entry) => Number(entry.fields.get("n"));

describe("a producer", SUITE, () => {
  test("adds concurrent publications once and in order when a reply is lost", async (context) => {
    const fixture = new Fixture(context);
    const { relay, client, topic } = await fixture.relayed();
    await topic.create(1);
    relay.dropsReplies = true;
    const publishing = Promise.all(
      range(1500).map((n) => client.topic(topic.name).publish(`key-${n}`, { n })),
    );
    await until(async () => (await fixture.shardLengths())[0]);
    relay.reset();
    await publishing;

    const entries = await fixture.client.redis.xrange(`${topic.name}[0]`, "-", "+");
    assert.deepEqual(
      entries.map(([, fields]) => Number(fields[1])),
      range(1500),
    );
    assert.ok(relay.count("T.MPUBLISH") < 10);
  });

  test("spreads entries without a key over the shards", async (context) => {
    const fixture = new Fixture(context);
    await fixture.topic.create(4);
    await fixture.topic.publishMany(range(100).map((n) => ({ key: "", fields: { n } })));

    assert.deepEqual(await fixture.shardLengths(), [25, 25, 25, 25]);
  });

  test("rejects bad entries without failing their neighbours", async (context) => {
    const fixture = new Fixture(context);
    const { topic } = fixture;
    await topic.create(1);

    await Promise.all([
      topic.publish("a", { n: 1 }),
      assert.rejects(topic.publish("a", {}), TypeError),
      assert.rejects(topic.publish("a", { n: undefined as never }), TypeError),
      assert.rejects(topic.publish(undefined as never, { n: 1 }), TypeError),
      assert.rejects(topic.publish("k".repeat(70_000), { n: 1 }), RangeError),
      assert.rejects(topic.deleteKey("")),
      topic.publish("a", new Map([["n", 2]])),
    ]);
    assert.deepEqual(await fixture.shardLengths(), [2]);
  });

  test("asks for create if the topic does not exist, and leaves the name free", async (context) => {
    const { topic } = new Fixture(context);
    await assert.rejects(topic.publish("a", { n: 1 }), /call create/);

    await topic.create(2);
    await topic.publish("a", { n: 1 });
  });
});

describe("a consumer", SUITE, () => {
  test("stops without a cluster", async (context) => {
    const fixture = new Fixture(context);
    const { relay, topic } = await fixture.relayed();
    await topic.create(2);
    await topic.publish("a", { n: 1 });

    const consumer = fixture.consume(() => relay.close(), {}, topic);
    await until(() => fixture.reported(/retrying/).length > 0);
    await consumer.stop();
    assert.equal(fixture.reported(/cannot leave/).length, 1);
  });

  test("receives the keys and tombstones of a compacted topic", async (context) => {
    const fixture = new Fixture(context);
    const { topic } = fixture;
    await topic.create(1, { compact: true, maxBytes: 1_000_000 });
    await topic.publish("gold", { eur: 70 });
    await topic.publish("gold", { eur: 71 });
    await topic.publish("tin", { eur: 3 });
    await topic.deleteKey("tin");
    await topic.publish("", { eur: [1] });
    const seen: unknown[] = [];

    fixture.consume((entry) =>
      seen.push([entry.key, entry.deleted, entry.fields.get("eur")?.toString()]),
    );
    await until(() => seen.length >= 3);
    assert.deepEqual(seen, [
      ["gold", false, "71"],
      ["tin", true, undefined],
      [null, false, "[1]"],
    ]);
  });

  test("waits for its topic with one warning", async (context) => {
    const fixture = new Fixture(context);
    const { relay, topic } = await fixture.relayed();
    let entries = 0;

    fixture.consume(() => entries++, { sessionMs: 1500 }, topic);
    await until(() => relay.count("T.JOIN") >= 3);
    await fixture.topic.create(2);
    await fixture.topic.publish("a", { n: 1 });
    await until(() => entries > 0);
    assert.equal(fixture.reported(/does not exist/).length, 1);
  });

  test("retries a failed entry, and commits its position when it stops", async (context) => {
    const fixture = new Fixture(context);
    await fixture.topic.create(1);
    await fixture.topic.publishMany(range(3).map((n) => ({ key: "a", fields: { n } })));
    const seen: number[] = [];
    const handle = (entry: Entry) => {
      if (seen.push(numberOf(entry)) === 2) throw new Error("not this time");
    };

    const first = fixture.consume(handle);
    await until(() => seen.includes(2));
    await first.stop();
    await fixture.topic.publish("a", { n: 3 });
    fixture.consume(handle);
    await until(() => seen.includes(3));
    assert.deepEqual(seen, [0, 1, 1, 2, 3]);
  });

  test("repeats an entry after a returned error, and skips it after a permanent one", async (context) => {
    const fixture = new Fixture(context);
    await fixture.topic.create(1);
    await fixture.topic.publishMany(range(2).map((n) => ({ key: "a", fields: { n } })));
    const results = [new RetryAfter(0), new Error("disk full"), new Permanent("not an order")];
    const seen: number[] = [];

    fixture.consume((entry) => results[seen.push(numberOf(entry)) - 1]);
    await until(() => seen.includes(1));
    assert.deepEqual(seen, [0, 0, 0, 1]);
    assert.equal(fixture.reported(/will be retried/).length, 1);
    assert.equal(fixture.reported(/is skipped/).length, 1);
  });

  test("reads all entries of a topic that it waited for, even from the latest", async (context) => {
    const fixture = new Fixture(context);
    const seen: number[] = [];

    fixture.consume((entry) => seen.push(numberOf(entry)), { start: "latest" });
    await until(() => fixture.reported(/does not exist/).length > 0);
    await fixture.topic.create(1);
    await fixture.topic.publish("a", { n: 0 });
    await until(() => seen.length > 0);
    assert.deepEqual(seen, [0]);
  });

  test("skips existing entries when it starts at the latest", async (context) => {
    const fixture = new Fixture(context);
    const { relay, topic } = await fixture.relayed();
    await topic.create(1);
    await topic.publish("a", { n: 0 });
    const seen: number[] = [];

    fixture.consume((entry) => seen.push(numberOf(entry)), { start: "latest" }, topic);
    await until(() => relay.count("T.FETCH") > 0);
    await topic.publish("a", { n: 1 });
    await until(() => seen.length > 0);
    assert.deepEqual(seen, [1]);
  });

  test("handles the first entry of a recreated topic once", async (context) => {
    const fixture = new Fixture(context);
    const { relay, topic } = await fixture.relayed();
    await topic.create(1);
    const seen: number[] = [];

    // The fetch must have reached the node before the deletion.
    fixture.consume((entry) => seen.push(numberOf(entry)), {}, topic);
    await until(() => relay.count("T.FETCH") > 0);
    await setTimeout(300);
    await fixture.client.redis.call("T.DELETE", topic.name);

    await topic.create(1);
    await topic.publish("a", { n: 1 });
    await until(() => seen.length > 0);
    await topic.publish("a", { n: 2 });
    await until(() => seen.includes(2));
    assert.deepEqual(seen, [1, 2]);
  });

  test("hands over its idle shards while it finishes a slow entry", async (context) => {
    const fixture = new Fixture(context);
    await fixture.topic.create(4);
    await fixture.topic.publish("slow", { n: 0 });
    const gate = new EventEmitter();
    const leaving = fixture.consume(() => once(gate, "open"));
    fixture.defer(() => gate.emit("open"));
    await until(() => gate.listenerCount("open") === 1);

    const stopped = leaving.stop();
    const streams = new Set<string>();
    fixture.consume((entry) => streams.add(entry.stream));
    await fixture.topic.publishMany(range(4).map((n) => ({ key: "", fields: { n } })));
    await until(() => streams.size === 3);

    gate.emit("open");
    await stopped;
    await until(() => streams.size === 4);
    assert.deepEqual(fixture.reported(/lost shard/), []);
  });

  test("hands out no entries after its session has expired, and reports the lost shard", async (context) => {
    const fixture = new Fixture(context);
    const { relay, topic } = await fixture.relayed();
    await topic.create(1);
    await topic.publishMany(range(2).map((n) => ({ key: "a", fields: { n } })));
    const cutOff: number[] = [];
    const successor: number[] = [];

    const handle = async (entry: Entry) => {
      cutOff.push(numberOf(entry));
      relay.dropsRequests = true;
      fixture.consume((entry) => successor.push(numberOf(entry)));
      await until(() => successor.length === 2);
      relay.reset();
    };
    fixture.consume(handle, { sessionMs: 2000 }, topic);
    await until(() => fixture.reported(/lost shard/).length === 1);
    assert.deepEqual({ cutOff, successor }, { cutOff: [0], successor: [0, 1] });
  });

  test("reads all of 256 shards", async (context) => {
    const fixture = new Fixture(context);
    await fixture.topic.create(256);
    await fixture.topic.publishMany(range(256).map((n) => ({ key: "", fields: { n } })));
    const streams = new Set<string>();

    fixture.consume((entry) => streams.add(entry.stream));
    await until(() => streams.size === 256);
  });
});
