// Nodes are killed while somebody looks.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { assertAccessible, column, follow, launch, openTab, sees } from "./browser.js";
import { Cluster, times, until } from "./cluster.js";

let browser;

before(async () => {
  browser = await launch();
});

after(() => browser?.close());

test("a live tail goes on through another node, and the overview outlasts the quorum", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  const { redis } = cluster;
  await redis.call("T.CREATE", "orders", 4);
  // With a producer, an entry can be sent again after a failure.
  const publish = (at) =>
    until(
      () => redis.call("T.PUBLISH", "orders", "", "ONCE", "shop", at, "order", `no-${at}`).then(() => true),
      "a write",
    );
  const page = await openTab(t, browser, `${await cluster.balance([2, 1, 0])}#/topic?name=orders`);
  for (const at of times(20, (at) => at + 1)) {
    if (at === 10) {
      await sees(page, "no-9");
      await cluster.kill(2);
    }
    await publish(at);
  }
  await until(async () => (await column(page, "Entries", 5)).length === 20, "the page has all entries");
  assert.equal(new Set(await column(page, "Entries", 5)).size, 20);

  await follow(page, "Overview");
  await sees(page, "Not responding: node-2");
  await sees(page, "16 of 16 partitions with fewer than 3 live replicas");
  await cluster.kill(1);
  await sees(page, "16 of 16 partitions without a leader");
  await sees(page, "flin cluster recover");
  await assertAccessible(page);
  await cluster.kill(0);
  await sees(page, "The node does not respond");
  await sees(page, "Nodes up");
});

test("partitions without a leader leave gaps that the pages name", async (t) => {
  // Two nodes have one replica of each partition.
  const cluster = await Cluster.start({ nodes: 2 });
  t.after(() => cluster.stop());
  const { redis } = cluster;
  await Promise.all(times(40, (at) => redis.call("Q.PUSH", `queue-${at}`, "job")));
  const topics = ["orders", "clicks", "logins", "payments", "reviews", "searches", "returns", "visits"];
  await Promise.all(topics.map((topic) => redis.call("T.CREATE", topic, 16)));
  for (const at of times(8 * 16, Number)) {
    await redis.call("T.PUBLISH", `${topics[at >> 4]}[${at % 16}]`, "", "n", at);
  }
  const page = await openTab(t, browser, `${cluster.url(0)}#/queues`);
  await until(async () => (await column(page, "Queues", 1)).length === 40, "all queues");
  await cluster.kill(1);

  const hasPart = async (table, whole) => {
    await sees(page, /parts are missing. The first: partition \d+/);
    const isPart = ({ length }) => length > 0 && length < whole;
    await until(async () => isPart(await column(page, table, 1)), `a part of the ${table}`);
  };
  await hasPart("Queues", 40);
  await follow(page, "Nodes");
  await until(async () => (await column(page, "Partitions", 2)).includes("no leader"), "the dead partitions");
  await follow(page, "Keys");
  await hasPart("Keys", 40 + 8 * 17);
  const types = await Promise.allSettled(topics.map((topic) => cluster.connect().type(topic)));
  const left = topics[types.findIndex(({ status }) => status === "fulfilled")];
  await page.goto(`${cluster.url(0)}#/topic?name=${left}`);
  await page.getByRole("heading", { name: "Entries" }).waitFor();
  await hasPart("Entries", 16);
  await follow(page, "Clients");
  await sees(page, "No response from node-1");
});
