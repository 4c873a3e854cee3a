// Pausing a queue, showing its schedule, and finding and cancelling jobs by their IDs.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertAccessible, column, follow, launch, openTab, press, sees, submit } from "./browser.js";
import { Cluster, times, until } from "./cluster.js";

const MARKUP = "<img/src=x/onerror=alert(1)>";

let cluster;
let browser;
let redis;

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start({ nodes: 1, partitions: 4 }), launch()]);
  redis = cluster.redis;
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

const open = (t, hash, options) => openTab(t, browser, `${cluster.url()}#/${hash}`, options);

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
