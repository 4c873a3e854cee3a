// Every page, in front of three nodes with the data of a shop.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import {
  assertAccessible,
  column,
  follow,
  launch,
  openTab,
  press,
  screenshot,
  sees,
  submit,
} from "./browser.js";
import { addDead, Cluster, lengths, times, until } from "./cluster.js";
import { fillShop } from "./shop.js";

const MARKUP = "<img/src=x/onerror=alert(1)>";

let cluster;
let browser;
let redis;

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start({ flags: ["--slowlog-threshold-ms=0"] }), launch()]);
  redis = cluster.redis;
  await fillShop(redis);
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

/** Through the second node, so that it leads only a part of what it shows. */
const open = (t, hash, options) => openTab(t, browser, `${cluster.url(1)}#/${hash}`, options);

/** Each view, and a text that it has once it has loaded. */
const VIEWS = [
  ["", "accounting"],
  ["nodes", "Writes/s"],
  ["keys", "session:"],
  ["key?name=greeting", "hello"],
  ["key?name=user:ada", "pro"],
  ["key?name=nothing", "This key does not exist"],
  ["queues", "8 dead"],
  ["queue?name=mails&state=leased", "welcome 1"],
  ["queue?name=photos&state=dead", "Run 8 messages again"],
  ["topics", "payments"],
  ["topic?name=orders&group=shipping", "1119"],
  ["slowlog", "node-0"],
  ["clients", "ioredis"],
  ["users", "default"],
];

for (const [colorScheme, width] of [
  ["light", 1280],
  ["dark", 390],
]) {
  test(`every view is accessible, ${colorScheme} at ${width} px`, async (t) => {
    const page = await open(t, "no-such-page", { colorScheme, viewport: { width, height: 800 } });
    await sees(page, "No such page");
    for (const [hash, text] of VIEWS) {
      await page.goto(`${cluster.url(1)}#/${hash}`);
      await sees(page, text);
      await assertAccessible(page);
    }
    await page.goto(`${cluster.url(1)}#/queue?name=photos&state=dead`);
    await press(page, "Run 8 messages again");
    await sees(page, "the oldest first");
    await assertAccessible(page);
    await page.keyboard.press("Escape");
    await follow(page, /^\d{5,}$/);
    await sees(page, "Why it is dead");
    await assertAccessible(page);
  });
}

test("the first load is under 100 KB, and the next one is empty", async (t) => {
  const page = await open(t, "");
  await sees(page, "The cluster is healthy");
  const files = () =>
    page.evaluate(() =>
      performance
        .getEntries()
        .filter((it) => "transferSize" in it && !it.name.includes("/api/"))
        .map((it) => it.transferSize),
    );
  const sum = (sizes) => sizes.reduce((total, size) => total + size);
  const bytes = sum(await files());
  t.diagnostic(`${bytes} bytes`);
  assert.ok(bytes > 10_000 && bytes < 100_000, `${bytes} bytes`);
  await page.reload();
  await sees(page, "The cluster is healthy");
  assert.ok(sum(await files()) < 3_000);
});

test("the busiest partition is on top, and the overview has the load and the lag", async (t) => {
  let isBusy = true;
  t.after(() => {
    isBusy = false;
  });
  const load = async () => {
    for (let at = 0; isBusy; at++) {
      await Promise.all([
        redis.incr("visits"),
        redis.get("visits"),
        ...times(3, (it) => redis.get(`session:${(3 * at + it) % 300}`)),
      ]);
    }
  };
  const loaded = load();
  const hot = String(Math.floor((await redis.cluster("KEYSLOT", "visits")) / 1_024));
  const page = await open(t, "nodes");
  await until(async () => (await column(page, "Partitions", 1))[0] === hot, "the hot partition is first");
  await until(async () => (await column(page, "Partitions", 6))[0] !== "0", "it has writes");
  const opacity = (row) => {
    const canvas = document.querySelector("canvas");
    return canvas.getContext("2d").getImageData(canvas.width - 1, row, 1, 1).data[3];
  };
  await until(async () => (await page.evaluate(opacity, Number(hot))) > 150, "the heat map shows it");
  await screenshot(page, "nodes");
  await follow(page, "Overview");
  await until(
    async () => /^(9|1\d) min/.test((await column(page, "Groups", 4))[0]),
    "accounting is 9 minutes behind",
  );
  assert.deepEqual(await column(page, "Groups", 3), ["9", "120"]);
  await page
    .getByText("Commands/s")
    .locator("+ dd", { hasText: /^[1-9]/ })
    .waitFor();
  await screenshot(page, "overview");
  isBusy = false;
  await loaded;
});

test("flin top has the same figures", async () => {
  const top = ["top", "--count", "1", "--output", "json", "--address", `127.0.0.1:${cluster.port(2) + 1}`];
  const complete = () => {
    const summary = JSON.parse(execFileSync(process.env.FLIN, top));
    return summary.gaps.length + summary.problems.length === 0 && summary;
  };
  const { readyMessages, deadMessages, lagMs } = await until(complete, "the node has found the queues");
  assert.deepEqual([readyMessages, deadMessages], [82, 8]);
  assert.ok(lagMs >= 9 * 60_000);
});

test("with the keyboard alone, three steps lead from the overview to a dead message that runs again", async (t) => {
  const page = await open(t, "", { colorScheme: "dark" });
  const choose = async (name) => {
    await sees(page, name);
    await until(async () => {
      await page.keyboard.press("Tab");
      return name.test(
        await page.evaluate(
          () => document.activeElement.matches("a, button") && document.activeElement.textContent,
        ),
      );
    }, `${name} has the focus`);
    await page.keyboard.press("Enter");
  };
  await choose(/^8 dead$/);
  await sees(page, "uploads/1007.heic");
  await screenshot(page, "dead-messages");
  await choose(/^\d{5,}$/);
  await sees(page, "unsupported format: image/heic");
  await sees(page, "4bf92f35");
  await choose(/^Run again$/);
  await sees(page, "The message is ready again");
  assert.deepEqual(await lengths(redis, "photos"), [15, 0, 0, 7]);
  assert.match((await redis.call("Q.PEEK", "photos"))[0][2], /1000.heic/);
});

test("a redrive takes what its preview counted, from all shards", async (t) => {
  await redis.call("Q.CONFIG", "spread", "shards", 3);
  for (const at of times(12, Number)) {
    await addDead(redis, "spread", at % 2 ? "timeout" : "bad input", times(10, String));
  }
  const page = await open(t, "queue?name=spread&state=dead");
  await follow(page, "timeout 60");
  await until(
    async () => (await column(page, "Messages", 2)).join() === times(50, () => "timeout").join(),
    "a page",
  );
  await follow(page, "Next page");
  await until(async () => (await column(page, "Messages", 2)).length === 10, "the rest");
  await press(page, "Run 60 messages again");
  await submit(page, { "Messages a second": "1000" }, "Start");
  await sees(page, "Finished: 60 messages redriven");
  assert.deepEqual(await lengths(redis, "spread"), [60, 0, 0, 60]);
  assert.ok(
    (await redis.call("Q.DEAD", "spread", "COUNT", 100)).every(([, reason]) => reason === "bad input"),
  );
});

test("a redrive goes on without its page, and another node cancels it", async (t) => {
  await addDead(redis, "slow", "timeout", times(500, String));
  const page = await open(t, "queue?name=slow&state=dead");
  await press(page, "Run 500 messages again");
  await submit(page, { "Messages a second": "2" }, "Start");
  await sees(page, "of 500, at 2 a second");
  await page.goto(`${cluster.url(2)}#/queue?name=slow&state=dead`);
  await until(async () => (await lengths(redis, "slow"))[0] >= 3, "it goes on");
  await press(page, "Cancel job");
  await until(async () => {
    const [ready] = await lengths(redis, "slow");
    return page.getByText(`Cancelled: ${ready} messages redriven`).isVisible();
  }, "the job has ended with its count");
  await sees(page, "no worker seems to take them");
  const [ready, , , dead] = await lengths(redis, "slow");
  await sees(page, `Cancelled: ${ready} messages`);
  assert.equal(ready + dead, 500);
});

test("a dead message is removed alone, and a purge needs the name of the queue", async (t) => {
  await addDead(redis, "doomed", "no", ["first", "second", "third"]);
  const page = await open(t, "queue?name=doomed&state=dead");
  await follow(page, /^\d{5,}$/);
  await press(page, "Remove");
  await submit(page, {}, "Remove message");
  await follow(page, "Back to the queue");
  assert.deepEqual(
    (await redis.call("Q.DEAD", "doomed")).map(([, , payload]) => payload),
    ["second", "third"],
  );
  await press(page, "Purge");
  await submit(page, { "Type the name": "doom" }, "Purge queue");
  await sees(page, "nothing was removed");
  assert.deepEqual(await lengths(redis, "doomed"), [0, 0, 0, 2]);
  await submit(page, { "Type the name": "doomed" }, "Purge queue");
  await sees(page, "Removed 2 messages");
  assert.deepEqual(await lengths(redis, "doomed"), [0, 0, 0, 0]);
});

/** The texts of a column on this page and all that follow. */
async function allPages(page, table, number) {
  const texts = [];
  for (;;) {
    const loaded = async () => {
      const own = await column(page, table, number);
      return own.length > 0 && !texts.includes(own[0]) && own;
    };
    texts.push(...(await until(loaded, "the next page")));
    if (!(await page.getByRole("link", { name: "Next page" }).isVisible())) return texts;
    await follow(page, "Next page");
  }
}

test("the tree has every key once, in order", async (t) => {
  const page = await open(t, "keys");
  await follow(page, "session:");
  await sees(page, /^101$/);
  await sees(page, "Keys: 300.");
  assert.deepEqual(await allPages(page, "Keys", 1), times(300, String).sort());
  await follow(page, "All keys");
  await page.getByRole("row", { name: /^session: folder 300 [\d.]+ KiB/ }).waitFor();
  await follow(page, "mails");
  await sees(page, "welcome 51");
});

test("a string is edited unless somebody else was faster, and keeps its expiry", async (t) => {
  const page = await open(t, "key?name=motd&database=3");
  const other = cluster.connect(0, { db: 3 });
  await press(page, "Create string");
  await submit(page, { Value: "Grüße\nzwei" }, "Create");
  await press(page, "Set expiry");
  await submit(page, { Seconds: "600" }, "Save");
  await sees(page, /expires in (9|10) min/);
  assert.equal(await other.get("motd"), "Grüße\nzwei");
  await press(page, "Edit value");
  await submit(page, { Value: "mine" }, "Save");
  await until(async () => (await other.get("motd")) === "mine", "it is saved");
  assert.ok((await other.ttl("motd")) > 0);
  await press(page, "Edit value");
  await page.getByRole("dialog").waitFor();
  await other.set("motd", "theirs");
  await submit(page, { Value: "lost" }, "Save");
  await sees(page, "Somebody has changed the value meanwhile");
  assert.equal(await other.get("motd"), "theirs");
  await press(page, "Cancel");
  await press(page, "Delete");
  await submit(page, {}, "Delete key");
  await sees(page, "Deleted the key motd");
  await sees(page, "No keys.");
});

for (const [type, noun, added, edited, read, expected] of [
  ["hash", "field", { Field: "f", Value: "1" }, { Value: "2" }, ["HGET", "f"], "2"],
  ["list", "element", { Value: "1" }, { Value: "2" }, ["LINDEX", 0], "2"],
  ["zset", "member", { Member: "m", Score: "1" }, { Score: "2.5" }, ["ZSCORE", "m"], "2.5"],
  ["set", "member", { Member: "m" }, undefined, ["SCARD"], "1"],
]) {
  test(`a ${type} is created, edited and emptied`, async (t) => {
    const page = await open(t, `key?name=new:${type}`);
    await press(page, `Create ${type}`);
    await submit(page, added, "Add");
    await sees(page, `1 ${noun}`);
    if (edited) {
      await press(page, "Edit");
      await submit(page, edited, "Save");
      await until(async () => (await column(page, "Elements", 2))[0] === expected, "the page has the change");
    }
    assert.equal(String(await redis.call(read[0], `new:${type}`, ...read.slice(1))), expected);
    await press(page, "Remove");
    await submit(page, {}, `Remove ${noun}`);
    await sees(page, "This key does not exist");
  });
}

test("the pages of a hash and a sorted set have every element once", async (t) => {
  const names = times(130, (at) => `m${1_000 + at}`);
  await redis.hset("many:hash", ...names.flatMap((name) => [name, "v"]));
  await redis.zadd("many:zset", ...names.flatMap((name, at) => [at, name]));
  const [hash, zset] = [await open(t, "key?name=many:hash"), await open(t, "key?name=many:zset")];
  await sees(zset, "130 members");
  assert.deepEqual((await allPages(hash, "Elements", 1)).sort(), names);
  assert.deepEqual(await allPages(zset, "Elements", 1), names);
});

test("a JSON document is shown as a tree with exact numbers and its own order", async (t) => {
  const items = JSON.stringify(times(130, (at) => `item ${at}`));
  const text = `{"z":12345678901234567890,"7":"<b>a\\",]</b>","empty":{},"items":${items}}`;
  await redis.call("JSON.SET", "document", "$", text);
  const page = await open(t, "key?name=document");
  await sees(page, "130 elements");
  const shown = await page.$eval(".tree", (tree) => tree.textContent);
  assert.equal(shown, '$ 4 membersz: 123456789012345678907: "<b>a\\",]</b>"empty: {}items 130 elements');

  await page.click(".tree details details summary");
  await sees(page, '"item 99"');
  await press(page, "Show more");
  await sees(page, '"item 129"');
});

test("an edit does not overwrite the element that has taken its place", async (t) => {
  await redis.rpush("shifting", "first", "second");
  const page = await open(t, "key?name=shifting");
  await press(page, "Edit");
  await redis.lpop("shifting");
  await submit(page, { Value: "edited" }, "Save");
  await sees(page, "Somebody has changed the value meanwhile");
  assert.deepEqual(await redis.lrange("shifting", 0, -1), ["second"]);
});

test("a topic is read in both directions over all shards, from a time, and live", async (t) => {
  const page = await open(t, "topic?name=orders");
  const newestFirst = await allPages(page, "Entries", 5);
  assert.deepEqual(
    newestFirst.map((it) => Number(/\d+/.exec(it))).sort(),
    times(120, (at) => 1_000 + at),
  );
  await follow(page, "Oldest first");
  await until(
    async () => (await column(page, "Entries", 5))[0] === newestFirst.at(-1),
    "the oldest is first",
  );
  assert.deepEqual(await allPages(page, "Entries", 5), newestFirst.toReversed());
  await follow(page, "Live, newest first");
  await sees(page, /^1119$/);
  await screenshot(page, "topic");
  await redis.call("T.PUBLISH", "orders", "", "order", "just-now");
  await sees(page, "just-now");

  await page.goto(`${cluster.url(1)}#/topic?name=payments`);
  await sees(page, "cents");
  const [third] = (await column(page, "Entries", 1)).slice(2);
  await page.getByLabel("From this time on").fill(third.replace(" ", "T").replace(/:00$/, ""));
  await press(page, "Jump");
  await until(async () => (await column(page, "Entries", 1)).length === 3, "the last three entries");
  assert.equal((await column(page, "Entries", 1))[0], third);
});

test("names and values stay text, whatever bytes they are", async (t) => {
  const name = Buffer.concat([Buffer.from(MARKUP), Buffer.from([0xff, 0x00])]);
  const shown = `${MARKUP}\\xff\\x00`;
  await cluster.connect(2, { connectionName: MARKUP }).set(Buffer.concat([Buffer.from("evil:"), name]), name);
  await addDead(redis, name, MARKUP, [MARKUP]);
  await redis.xadd(MARKUP, "*", MARKUP, MARKUP);
  const page = await open(t, "keys?prefix=evil:");
  await follow(page, shown);
  await page.locator(".card", { hasText: shown }).waitFor();
  await press(page, "Edit value");
  await sees(page, "can be edited here");
  await follow(page, "Queues");
  await follow(page, shown);
  await follow(page, "dead 1");
  await until(async () => (await column(page, "Messages", 3))[0] === MARKUP, "the payload is text");
  for (const section of ["Topics", "Clients", "Slow log"]) {
    await follow(page, section);
    await page.getByRole("heading", { name: section }).waitFor();
    await sees(page, MARKUP);
    assert.equal(await page.locator("main img").count(), 0);
  }
});

test("values of 16 MiB reach the page only when they are asked for", async (t) => {
  const value = Buffer.alloc(16 << 20, "large ");
  await redis.set("large", value);
  await redis.xadd("large-stream", "*", "field", value.subarray(0, 8 << 10));
  await addDead(redis, "large-queue", "too large", [value]);
  const page = await open(t, "queue?name=large-queue&state=dead");
  await follow(page, /^\d{5,}$/);
  await sees(page, "Download all 16.0 MiB");
  await page.goto(`${cluster.url(1)}#/topic?name=large-stream`);
  await press(page, "Show all 8.0 KiB");
  await sees(page, value.subarray(0, 8 << 10).toString());
  await page.goto(`${cluster.url(1)}#/keys`);
  await follow(page, "large");
  await sees(page, "Download all 16.0 MiB");
  const sizes = await page.evaluate(() =>
    performance.getEntriesByType("resource").map((it) => it.transferSize),
  );
  assert.ok(Math.max(...sizes) < 50_000, String(sizes));
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Download all 16.0 MiB")]);
  assert.ok(readFileSync(await file.path()).equals(value));
});

test("seven tabs stay live, though a browser opens only six connections", async (t) => {
  const first = await open(t, "topic?name=payments");
  const tabs = [first, ...(await Promise.all(times(6, () => first.context().newPage())))];
  await Promise.all(tabs.map((tab) => tab.goto(first.url())));
  await redis.xadd("payments", "*", "order", "for-all-tabs");
  await Promise.all(tabs.map((tab) => sees(tab, "for-all-tabs")));
});
