// Nodes are killed while somebody looks.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { assertAccessible, column, follow, launch, loses, openTab, press, sees, submit } from "./browser.js";
import { addDead, Cluster, lengths, times, until } from "./cluster.js";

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

  // The two backlogs are polled on their own, and must not pass for empty.
  const gaps = page.getByText(/partition \d+ has no leader/);
  await until(async () => (await gaps.count()) === 2, "both backlogs name their gaps");
  assert.equal(await page.getByText(/^No (queues|consumer groups)\./).count(), 0);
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

const OLD = /What you see is \d+ s old/;

test("the verdict is withdrawn while updates are paused, or the node is hung or dead", async (t) => {
  const cluster = await Cluster.start({ nodes: 1, partitions: 4 });
  t.after(() => cluster.stop());
  const page = await openTab(t, browser, cluster.url(), { viewport: { width: 1280, height: 500 } });
  const isWithdrawn = async (cause) => {
    await sees(page, cause);
    await loses(page, "The cluster is healthy");
    await sees(page, OLD);
    await sees(page, "Nodes up");
  };

  await sees(page, "The cluster is healthy");
  await press(page, "Pause updates");
  await isWithdrawn("Updates are paused");
  await press(page, "Resume updates");
  await sees(page, "The cluster is healthy");

  const id = await cluster.kill(0, "SIGSTOP");
  try {
    await isWithdrawn("The node is slow to respond");
  } finally {
    process.kill(id, "SIGCONT");
  }
  await sees(page, "The cluster is healthy");

  await cluster.kill(0);
  await isWithdrawn("The node does not respond");
  await assertAccessible(page);
  await page.evaluate(() => scrollTo(0, document.body.scrollHeight));
  const warnings = await page.getByText(OLD).all();
  const boxes = await Promise.all(warnings.map((warning) => warning.boundingBox()));
  assert.ok(
    boxes.some((box) => box && box.y >= 0 && box.y < 500),
    "a warning is in view",
  );

  await cluster.restart(0);
  await sees(page, "The cluster is healthy");
  await loses(page, OLD);
});

test("the pages follow a node that dies and comes back", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  await cluster.connect(2, { connectionName: "doomed" }).set("key", "value");
  const [clients, slowLog, nodes] = await Promise.all(
    ["clients", "slowlog", "nodes"].map((hash) => openTab(t, browser, `${cluster.url(0)}#/${hash}`)),
  );
  await sees(clients, "doomed");
  const dataOfLast = async () => (await column(nodes, "Nodes", 10))[2];

  await cluster.kill(2);
  await loses(clients, "doomed");
  for (const page of [clients, slowLog]) await sees(page, "No response from node-2");
  await until(async () => (await dataOfLast()) === "unknown", "its size is withdrawn");

  await cluster.restart(2);
  for (const page of [clients, slowLog]) await loses(page, "No response");
  await until(async () => /B$/.test(await dataOfLast()), "its size is back");
});

test("without a quorum, a key shows its age and an edit is not claimed to be saved", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  await cluster.redis.hset("cart", "coupon", "old");
  const page = await openTab(t, browser, `${cluster.url(0)}#/key?name=cart`);
  await sees(page, "coupon");

  await Promise.all([cluster.kill(1), cluster.kill(2)]);
  await sees(page, "has no leader");
  await sees(page, OLD);
  await press(page, "Edit");
  await submit(page, { Value: "new" }, "Save");
  await page.getByRole("dialog").getByText("has no leader").waitFor();

  await cluster.restart(1);
  await loses(page, OLD);
  assert.equal(await cluster.connect(1).hget("cart", "coupon"), "old");
  await submit(page, {}, "Save");
  await until(async () => (await column(page, "Elements", 2))[0] === "new", "the edit is saved");
});

test("a logout that fails says so, and can be repeated", async (t) => {
  const cluster = await Cluster.start({ nodes: 1, partitions: 4 });
  t.after(() => cluster.stop());
  await until(() => cluster.redis.acl("SETUSER", "ada", "on", ">ada-password", "+@all", "~*"), "a user");
  const page = await openTab(t, browser, cluster.url());
  await page.request.post(`${cluster.url()}api/login`, { data: { user: "ada", password: "ada-password" } });
  await page.getByText("ada on node-0").waitFor();

  await cluster.kill(0);
  await press(page, "Log out");
  await sees(page, "You are still logged in");
  await cluster.restart(0);
  await loses(page, "The node does not respond");
  await follow(page, "Nodes");
  await loses(page, "You are still logged in");

  await press(page, "Log out");
  await page.getByText("default on node-0").waitFor();
});

test("a redrive that was shown as stopped does not resume with its node", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  await addDead(cluster.redis, "mails", "timeout", times(200, String));
  const page = await openTab(t, browser, `${cluster.url(0)}#/queue?name=mails&state=dead`);
  const data = { name: "mails", rate: 2, limit: 200 };
  await page.request.post(`${cluster.url(1)}api/redrive/start`, { data });
  await sees(page, "of 200, at 2 a second");

  const id = await cluster.kill(1, "SIGSTOP");
  try {
    await sees(page, "Stopped early");
  } finally {
    process.kill(id, "SIGCONT");
  }

  // A job that resumed would take six steps in this time. One step may have been under way.
  await until(() => cluster.connect(1).call("Q.LEN", "mails"), "the node is back");
  const [before] = await lengths(cluster.redis, "mails");
  await sleep(3_000);
  assert.ok((await lengths(cluster.redis, "mails"))[0] <= before + 1);
  await sees(page, "Stopped early");
});
