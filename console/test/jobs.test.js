// Pausing a queue, showing its schedule, and finding and cancelling jobs by their IDs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, Worker } from "bullmq";
import { assertAccessible, column, follow, press, sees, submit } from "./browser.js";
import { lengths, times, until } from "./cluster.js";
import { setUp } from "./setup.js";

const MARKUP = "<img/src=x/onerror=alert(1)>";

const { cluster, redis, open } = await setUp({ nodes: 6, partitions: 24 });

async function find(page, id) {
  await page.getByLabel("ID given by the producer").fill(id);
  await press(page, "Find");
}

test("pausing a queue stops every shard and marks the queue in the lists", async (t) => {
  await redis.call("Q.CONFIG", "mails", "shards", 3);
  await Promise.all(times(6, (at) => redis.call("Q.PUSH", "mails", `mail ${at}`)));
  await redis.call("Q.PUSH", "photos", "photo");
  const page = await open(t, "queue?name=mails");

  await press(page, "Pause queue");
  await sees(page, "This queue is paused");
  assert.deepEqual(await redis.call("Q.TAKE", "mails", "COUNT", 6), []);

  for (const list of ["Overview", "Queues"]) {
    await follow(page, list);
    await page.getByRole("heading", { name: list, exact: true }).waitFor();
    const names = async () => String(await column(page, "Queues", 1));
    await until(async () => (await names()) === "mails paused,photos", `${list} marks the queue`);
    await assertAccessible(page);
  }

  await follow(page, "mails");
  await press(page, "Resume queue");
  await page.getByText("This queue is paused").waitFor({ state: "detached" });
  assert.notDeepEqual(await redis.call("Q.TAKE", "mails"), []);
});

test("the queue page shows limits, and shows a schedule's payload as text", async (t) => {
  const settings = ["paused", 1, "max-leased", 20, "timeout-ms", 300_000];
  await redis.call("Q.CONFIG", "reports", ...settings, "schedule", "0 3 1 1 *", "schedule-payload", MARKUP);

  for (const width of [390, 1280]) {
    const page = await open(t, "queue?name=reports", { viewport: { width, height: 900 } });
    const fact = (name) => page.getByText(name, { exact: true }).locator("+ dd").textContent();
    const names = ["max-leased", "timeout-ms", "dead-retention-ms", "Cron expression (UTC)", "Payload"];
    assert.deepEqual(await Promise.all(names.map(fact)), ["20", "300,000", "0", "0 3 1 1 *", MARKUP]);
    await assertAccessible(page);
  }
});

test("a job is found by its ID in any shard, and can be cancelled while it is leased", async (t) => {
  const id = `order 7&id=8#${MARKUP}`;
  const payload = `${"x".repeat(5_000)} the end`;
  await redis.call("Q.CONFIG", "orders", "shards", 4);
  await redis.call("Q.ADD", "orders", "ID", id, "UNIQUE", "GROUP", "ada", "PAYLOAD", payload);
  const [[, receipt]] = await redis.call("Q.TAKE", "orders", "VISIBLE", 3_600_000);
  const page = await open(t, "queue?name=orders");

  await find(page, id);
  await sees(page, `Job ${id}`);
  await sees(page, "leased");
  await press(page, /^Show all/);
  await sees(page, "the end");
  await assertAccessible(page);

  await press(page, "Cancel job");
  await submit(page, {}, "Remove job");
  await sees(page, "The job was cancelled");
  assert.equal(await redis.call("Q.EXTEND", "orders", 1_000, receipt), 0);

  await follow(page, "Back to the queue");
  await find(page, id);
  await sees(page, "The queue has no job with this ID");
  assert.equal(await page.getByRole("button", { name: "Cancel job" }).count(), 0);
});

test("cancelling a job that has just finished says so", async (t) => {
  await redis.call("Q.ADD", "invoices", "ID", "march", "UNIQUE", "PAYLOAD", "an invoice");
  const page = await open(t, "job?name=invoices&id=march");
  await press(page, "Cancel job");
  await redis.call("Q.POP", "invoices");

  await submit(page, {}, "Remove job");
  await page.getByRole("dialog").getByText("The queue has no job with this ID").waitFor();
});

test("a job's page follows a cancellation, and does not cancel a newer job with its ID", async (t) => {
  const add = () => redis.call("Q.ADD", "exports", "ID", "daily", "UNIQUE", "PAYLOAD", "an export");
  await add();
  const page = await open(t, "job?name=exports&id=daily");
  await sees(page, "an export");
  await press(page, "Cancel job");

  await redis.call("Q.CANCEL", "exports", "daily");
  await sees(page, "The queue has no job with this ID");
  await add();
  await submit(page, {}, "Remove job");
  await sees(page, "A newer job has this ID now");
  assert.deepEqual(await lengths(redis, "exports"), [1, 0, 0, 0]);
});

test("cancelling a job spares another message with its ID, and says so", async (t) => {
  await redis.call("Q.ADD", "syncs", "ID", "ada", "PAYLOAD", "the running one");
  const [[, receipt]] = await redis.call("Q.TAKE", "syncs", "VISIBLE", 3_600_000);
  await redis.call("Q.ADD", "syncs", "ID", "ada", "REPLACE", "PAYLOAD", "the next one");
  const page = await open(t, "job?name=syncs&id=ada");
  await sees(page, "the next one");

  await press(page, "Cancel job");
  await submit(page, {}, "Remove job");
  await sees(page, "has the same ID, and is still in the queue");
  await sees(page, "the running one");
  assert.deepEqual(await lengths(redis, "syncs"), [0, 1, 0, 0]);
  assert.equal(await redis.call("Q.EXTEND", "syncs", 1_000, receipt), 1);
});

test("a list shows the producers' IDs, and a dead job runs again from its page", async (t) => {
  await redis.call("Q.CONFIG", "bills", "shards", 4);
  await redis.call(
    "Q.ADD",
    "bills",
    "ID",
    "bill-1",
    "UNIQUE",
    "PAYLOAD",
    "a",
    "ID",
    "bill-2",
    "PAYLOAD",
    "b",
  );
  const page = await open(t, "queue?name=bills");
  await until(async () => String((await column(page, "Messages", 2)).sort()) === "bill-1,bill-2", "the IDs");

  await until(async () => {
    for (const [, receipt] of await redis.call("Q.TAKE", "bills")) {
      await redis.call("Q.NACK", "bills", "DEAD", "RECEIPTS", receipt);
    }
    return (await lengths(redis, "bills"))[3] === 2;
  }, "both are dead");
  await find(page, "bill-2");
  await press(page, "Run again");
  await sees(page, "The message is ready again");
  assert.equal((await redis.call("Q.PEEK", "bills"))[0][2], "b");
});

test("a real BullMQ queue is counted as BullMQ counts it", async (t) => {
  const connection = { host: "127.0.0.1", port: cluster.port(0) };
  const queue = new Queue("thumbnails", { connection });
  const worker = new Worker("thumbnails", null, { connection });
  t.after(() => Promise.all([worker.close(true), queue.close()]));
  await queue.addBulk(times(6, () => ({ name: "resize" })));
  await queue.add("later", {}, { delay: 3_600_000 });
  await queue.add("ranked", {}, { priority: 5 });
  await worker.getNextJob("first");
  await (await worker.getNextJob("second")).moveToFailed(new Error("no such file"), "second", false);

  const { failed, waiting, prioritized, active, delayed } = await queue.getJobCounts();
  assert.deepEqual([failed, waiting + prioritized, active, delayed], [1, 5, 1, 1]);
  const page = await open(t, "queues?filter=thumb");
  await page.getByRole("row", { name: "bull:thumbnails BullMQ 1 dead 5 1 1" }).waitFor();
  await follow(page, "1 dead");
  await sees(page, "1 member");
});
