// The pages answer the questions that people ask during an incident.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { assertAccessible, column, follow, hasColumn, press, sees } from "./browser.js";
import { times, until } from "./cluster.js";
import { setUp } from "./setup.js";

const { cluster, redis, open } = await setUp();
const focused = (page) =>
  page.evaluate(() => document.activeElement.name || document.activeElement.textContent);

const slowScript = (name) => `local name = '${name}' for n = 1, 3e7 do end`;
const digestOf = (script) => createHash("sha1").update(script).digest("hex");

test("the p99 latency does not exceed the slowest request", async (t) => {
  const page = await open(t, "");
  const began = performance.now();
  await redis.eval(slowScript("alone"), 0);
  const elapsedUs = 1_000 * (performance.now() - began);

  const highestUs = async () => {
    const { steps } = await (await page.request.post(`${cluster.url()}api/history`, { data: {} })).json();
    const us = Math.max(...steps.map((step) => step.p99Us));
    return us > elapsedUs / 2 && us;
  };
  assert.ok((await until(highestUs, "the script is in the history")) <= elapsedUs);
});

test("the slow log names a script behind a SET, in a pipeline and in a transaction", async (t) => {
  const scripts = ["pipeline", "transaction"].map(slowScript);
  await redis.pipeline().set("before", 1).eval(scripts[0], 0).exec();
  await redis.multi().set("before", 2).eval(scripts[1], 0).exec();
  const page = await open(t, "slowlog");

  for (const script of scripts) {
    await page
      .getByLabel("Slow requests")
      .getByText(`EVAL ${digestOf(script)}`)
      .waitFor();
  }
  await page
    .getByLabel("Busiest commands")
    .getByText(`eval ${digestOf(scripts[0])}`)
    .waitFor();
  await page.getByLabel("Busiest users").getByText("default").waitFor();
});

test("the client with the most connections is counted, although it is not listed", async (t) => {
  const connect = (connectionName, number) =>
    Promise.all(times(number, () => cluster.connect(0, { connectionName })).map((client) => client.ping()));
  await connect("web", 300);
  await connect("api", 300);
  await connect("Leaky", 310);
  const page = await open(t, "clients");
  await page.getByRole("row", { name: "Leaky 310" }).waitFor();
  await hasColumn(page, "Connections by host", 1, ["127.0.0.1"]);

  const filter = page.getByRole("searchbox");
  await filter.fill("leaky");
  await filter.press("Enter");
  await hasColumn(page, "Connections by name", 2, ["310"]);
  await filter.fill("db");
  await filter.press("Enter");
  await sees(page, "No such clients");
  assert.equal(await focused(page), "filter");
});

test("a large sorted set is read from its end, paged back with the keyboard, and searched", async (t) => {
  await redis.zadd("scores", ...times(50_000, (at) => [at, `player-${at}`]).flat(), -1, "a*[b]");
  const page = await open(t, "key?name=scores");
  const beginsWith = (name) => until(async () => (await column(page, "Elements", 1))[0] === name, name);
  await follow(page, "From the end");
  await beginsWith("player-49999");

  await page.getByRole("link", { name: "Next page" }).focus();
  for (const name of ["player-49949", "player-49899"]) {
    await page.keyboard.press("Enter");
    await beginsWith(name);
  }
  await follow(page, "Previous page");
  await beginsWith("player-49949");
  assert.equal(await focused(page), "Previous page");

  for (const [text, member] of [
    ["-31415", "player-31415"],
    ["*[", "a*[b]"],
  ]) {
    await page.getByLabel("Search members").fill(text);
    await press(page, "Filter");
    await hasColumn(page, "Elements", 1, [member]);
  }
});

test("a prefix that looks like a pattern gets a hint", async (t) => {
  await redis.set("user:ada", "Ada");
  const page = await open(t, "keys?prefix=user:*");
  await follow(page, "Show the keys that begin with user:");
  await hasColumn(page, "Keys", 1, ["ada"]);
});

test("a table keeps its first column in view, and a long key leaves room for the fields", async (t) => {
  const narrow = await open(t, "nodes", { viewport: { width: 390, height: 800 } });
  const table = narrow.getByRole("region", { name: "Nodes" });
  await table.evaluate((element) => element.scrollTo(1_000, 0));
  assert.ok((await table.getByText("node-0").boundingBox()).x > 0);

  await redis.call("T.CREATE", "orders", 1);
  await redis.call("T.PUBLISH", "orders", "k".repeat(200), "note", "word ".repeat(60));
  const wide = await open(t, "topic?name=orders");
  assert.ok((await wide.locator(".fields").boundingBox()).width > 320);
  await assertAccessible(wide);
});
