// A change applies to exactly what was shown, keeps the rest, and happens once.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { follow, hasColumn, loses, press, pressInRow, sees, submit } from "./browser.js";
import { addDead, lengths, times, until } from "./cluster.js";
import { setUp } from "./setup.js";

const CONFLICT = "Somebody has changed the value meanwhile";

const { cluster, redis, open } = await setUp();

test("a hash field shows its expiry, and keeps it through an edit", async (t) => {
  await redis.hset("cart", "coupon", "old");
  await redis.call("HEXPIRE", "cart", 3_000, "FIELDS", 1, "coupon");
  const expiry = () => redis.call("HPEXPIRETIME", "cart", "FIELDS", 1, "coupon");
  const expected = await expiry();
  const page = await open(t, "key?name=cart");
  await sees(page, /^(49|50) min/);

  await press(page, "Edit");
  await submit(page, { Value: "new" }, "Save");
  await hasColumn(page, "Elements", 2, ["new"]);
  assert.deepEqual(await expiry(), expected);
});

test("the row of a list is removed, and not another with its value", async (t) => {
  await redis.rpush("letters", ..."abaca");
  const page = await open(t, "key?name=letters");
  await pressInRow(page, 4, "Remove");
  await submit(page, {}, "Remove element");
  await hasColumn(page, "Elements", 2, [..."abac"]);

  await follow(page, "From the end");
  await hasColumn(page, "Elements", 1, ["-1", "-2", "-3", "-4"]);
  await pressInRow(page, 1, "Remove");
  await submit(page, {}, "Remove element");
  await hasColumn(page, "Elements", 2, [..."cba"]);
  assert.deepEqual(await redis.lrange("letters", 0, -1), [..."abc"]);
});

test("the node rejects a change that is sent twice", async (t) => {
  await redis.rpush("same", ...times(200, () => "x"));
  const page = await open(t, "key?name=same");
  await press(page, "Remove");
  const [request] = await Promise.all([
    page.waitForRequest(/key.change/),
    submit(page, {}, "Remove element"),
  ]);
  await sees(page, "199 elements");

  assert.equal((await page.request.fetch(request)).status(), 409);
  assert.equal(await redis.llen("same"), 199);
});

for (const [what, command, shown, members] of [
  ["changes", ["ZADD", 5, "ada"], ["2", "5"], ["bob", "2", "ada", "5"]],
  ["removes", ["ZREM", "ada"], ["2"], ["bob", "2"]],
]) {
  test(`a score is not saved if somebody ${what} the member, even after the page has followed`, async (t) => {
    await redis.zadd(what, 1, "ada", 2, "bob");
    const page = await open(t, `key?name=${what}`);
    await press(page, "Edit");
    await redis.call(command[0], what, ...command.slice(1));
    await hasColumn(page, "Elements", 2, shown);

    await submit(page, { Score: "9" }, "Save");
    await sees(page, CONFLICT);
    assert.deepEqual((await redis.call("ZRANGE", what, 0, -1, "WITHSCORES")).flat().map(String), members);
  });
}

test("an edit succeeds while other elements of its key change", async (t) => {
  await redis.zadd("busy", 1, "ada", 2, "bob");
  const writer = setInterval(() => redis.zincrby("busy", 1, "bob"), 5);
  t.after(() => clearInterval(writer));
  const page = await open(t, "key?name=busy");

  await press(page, "Edit");
  await submit(page, { Score: "0.5" }, "Save");
  await until(async () => Number(await redis.zscore("busy", "ada")) === 0.5, "the score is saved");
});

test("an expiry stays unless it is edited, and a key that expires is shown as gone", async (t) => {
  await redis.set("token", "secret", "EX", 600);
  const expected = await redis.pexpiretime("token");
  const page = await open(t, "key?name=token");
  await press(page, "Set expiry");
  await page.getByLabel("Seconds").press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.equal(await redis.pexpiretime("token"), expected);

  await press(page, "Set expiry");
  await redis.expire("token", 900);
  await submit(page, { Seconds: "" }, "Save");
  await sees(page, CONFLICT);
  await press(page, "Cancel");

  await redis.pexpire("token", 500);
  await sees(page, "This key does not exist");
});

test("a value that is shown in full follows a change of its end", async (t) => {
  const start = "x".repeat(5_000);
  await redis.set("long", `${start} old end`);
  const page = await open(t, "key?name=long");
  await press(page, /^Show all/);
  await sees(page, "old end");

  await press(page, "Edit value");
  await submit(page, { Value: `${start} new end` }, "Save");
  await page.locator(".card", { hasText: "new end" }).waitFor();
  await redis.set("long", `${start} their end`);
  await sees(page, "their end");
});

test("a small binary value is downloaded exactly", async (t) => {
  const value = Buffer.concat([Buffer.from(times(256, Number)), Buffer.from("é\uF7FF")]);
  await redis.hset("binary", "field", value);
  const page = await open(t, "key?name=binary");

  const [file] = await Promise.all([page.waitForEvent("download"), press(page, /^Download/)]);
  assert.deepEqual(readFileSync(await file.path()), value);
});

test("a double click pauses a queue, however fast the node answers", async (t) => {
  await redis.call("Q.PUSH", "mails", "mail");
  const page = await open(t, "queue?name=mails");
  const pauses = [];
  page.on(
    "request",
    (request) => request.url().endsWith("/pause") && pauses.push(request.postDataJSON().paused),
  );

  await page.getByRole("button", { name: "Pause queue" }).hover();
  for (const clickCount of [1, 2]) {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
    await sees(page, "This queue is paused");
  }
  await page.getByRole("button", { name: "Resume queue", disabled: false }).waitFor();
  assert.deepEqual(pauses, [true]);
});

test("a shard leads to its queue, and cannot be changed alone", async (t) => {
  await redis.call("Q.CONFIG", "wide", "shards", 4, "paused", 1);
  await redis.call("T.CREATE", "events", 2);
  const page = await open(t, "key?name=wide[2]");
  await page.getByRole("heading", { name: "wide", exact: true }).waitFor();

  for (const [call, name] of [
    ["queue/pause", "wide[2]"],
    ["queue/delete", "wide[2]"],
    ["topic/delete", "events[1]"],
  ]) {
    const data = { name, confirmation: name, paused: false };
    assert.match(
      await (await page.request.post(`${cluster.url()}api/${call}`, { data })).text(),
      /is a shard/,
    );
  }
});

test("a chosen reason means exactly that reason, even if it is long and has several lines", async (t) => {
  const traceback = (error) => `Traceback:\r\n${"  at some line\n".repeat(30)}${error}`;
  await addDead(redis, "sends", "smtp timeout", times(59, String));
  await addDead(redis, "sends", "timeout", times(5, String));
  await addDead(redis, "sends", traceback("timeout"), times(2, String));
  await addDead(redis, "sends", traceback("no such user"), ["kept"]);
  const page = await open(t, "queue?name=sends&state=dead");

  for (const [link, number] of [
    ["timeout 5", 5],
    [/^Traceback.*timeout #/, 2],
  ]) {
    await follow(page, link);
    await press(page, `Run ${number} messages again`);
    await submit(page, {}, "Start");
    await sees(page, `Finished: ${number} messages redriven`);
    await follow(page, "All reasons");
  }
  const reasons = (await redis.call("Q.DEAD", "sends", "COUNT", 100)).map(([, reason]) => reason);
  assert.deepEqual(reasons, [...times(59, () => "smtp timeout"), traceback("no such user")]);
});

test("a redrive does what its dialog says with messages whose time to live is over", async (t) => {
  await redis.call("Q.PUSH", "brief", "TTL", 1_000, "VALUES", "late");
  const [[, receipt]] = await redis.call("Q.TAKE", "brief");
  await redis.call("Q.NACK", "brief", "DEAD", "RECEIPTS", receipt);
  const page = await open(t, "queue?name=brief&state=dead");
  await follow(page, /^\d{5,}$/);
  await page.getByText("Expires in").locator("+ dd", { hasText: /^0 s/ }).waitFor();
  await follow(page, "brief");

  await press(page, "Run 1 message again");
  await sees(page, "Workers also receive those whose time to live is over");
  await submit(page, {}, "Start");
  await sees(page, "Finished: 1 message redriven");
  assert.equal((await redis.call("Q.TAKE", "brief")).length, 1);
});

test("a redrive into a full queue says how many messages remain, and why", async (t) => {
  await addDead(redis, "small", "timeout", times(20, String));
  await redis.call("Q.CONFIG", "small", "max-length", 5, "drop-oldest", 1);
  const page = await open(t, "queue?name=small&state=dead");
  await press(page, "Run 20 messages again");
  await submit(page, {}, "Start");

  const hasText = "5 messages redriven. 15 messages remain dead, because the queue is full";
  await page.locator(".notice.warning", { hasText }).waitFor();
  assert.deepEqual(await lengths(redis, "small"), [5, 0, 0, 15]);
});

for (const [noun, create, canExpire] of [
  ["queue", ["Q.PUSH", "job"], true],
  ["stream", ["XADD", "*", "field", "value"], true],
  ["topic", ["T.CREATE", 3], false],
]) {
  test(`a ${noun} is deleted once its name is typed`, async (t) => {
    const name = `old-${noun}`;
    await redis.call(create[0], name, ...create.slice(1));
    const page = await open(t, `key?name=${name}`);
    await sees(page, new RegExp(`^${noun} in database 0`, "i"));
    if (canExpire) {
      await redis.expire(name, 3_000);
      await sees(page, /expires in (49|50) min/);
    }

    await page.waitForURL(/#.(queue|topic)\?/);
    await press(page, "Delete");
    await submit(page, { "Type the name": "other" }, `Delete ${noun}`);
    await sees(page, "nothing was removed");
    await submit(page, { "Type the name": name }, `Delete ${noun}`);
    await sees(page, `Deleted the ${noun} ${name}`);
    assert.deepEqual(await redis.keys(`${name}*`), []);

    await follow(page, "Overview");
    await loses(page, "Deleted the");
  });
}

test("a queue with a binary name is deleted by typing that name as it is shown", async (t) => {
  await redis.call("Q.PUSH", Buffer.from("odd\n\xff ", "latin1"), "job");
  const page = await open(t, "queues?filter=odd");
  await follow(page, /^odd/);
  await press(page, "Delete");
  await submit(page, { "Type the name": "odd \\xff" }, "Delete queue");
  await sees(page, "Deleted the queue");
  assert.deepEqual(await redis.keys("odd*"), []);
});

test("a dialog outlasts its key's type, and cannot be cancelled once it is sent", async (t) => {
  await redis.set("shifty", "old");
  const page = await open(t, "key?name=shifty");
  await press(page, "Edit value");
  await page.getByLabel("Value", { exact: true }).fill("typed");
  await redis.multi().del("shifty").xadd("shifty", "*", "field", "value").exec();
  await sees(page, "stream in database 0");

  const id = await cluster.kill(0, "SIGSTOP");
  try {
    await submit(page, {}, "Save");
    await page.getByRole("button", { name: "Cancel", disabled: true }).waitFor();
    await page.keyboard.press("Escape");
  } finally {
    process.kill(id, "SIGCONT");
  }
  await page.getByRole("dialog").getByText(CONFLICT).waitFor();
  assert.equal(await page.getByLabel("Value", { exact: true }).inputValue(), "typed");
});
