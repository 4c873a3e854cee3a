// Who may see and do what, on a cluster with TLS and passwords.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { request } from "node:https";
import { after, before, test } from "node:test";
import { assertAccessible, column, follow, launch, logIn, loses, openTab, press, sees } from "./browser.js";
import { addDead, Cluster, lengths, until } from "./cluster.js";

let cluster;
let browser;
let redis;

before(async () => {
  [cluster, browser] = await Promise.all([
    Cluster.start({ tls: true, flags: ["--http-auth=true"] }),
    launch(),
  ]);
  await addDead(cluster.redis, "shop:jobs", "timeout", ["a secret payload"]);
  await addDead(cluster.redis, "hr:jobs", "timeout", ["salaries"]);
  await cluster.redis.mset("shop:open", "yes", "hr:open", "no");
  const setUser = (name, rules) =>
    cluster.redis.acl("SETUSER", name, "on", `>${name}-password`, ...rules.split(" "));
  await until(() => setUser("admin", "role:admin ~*"), "users can be stored");
  await setUser("reader", "role:read ~shop:*");
  await setUser("counter", "+cluster|nodes +q.len ~*");
  redis = cluster.connect(0, { username: "admin", password: "admin-password" });
});

after(() => Promise.all([browser?.close(), cluster?.stop()]));

/** Calls the API as a program does. */
function post(name, body, headers = {}) {
  const ca = readFileSync(`${cluster.folder}/tls/ca.crt`);
  const options = {
    method: "POST",
    ca,
    servername: "localhost",
    headers: { "content-type": "application/json", ...headers },
  };
  return new Promise((resolve, reject) => {
    const respond = async (response) =>
      resolve(`${response.statusCode} ${Buffer.concat(await response.toArray())}`);
    const text = typeof body === "string" ? body : JSON.stringify(body);
    request(`${cluster.url()}api/${name}`, options, respond).on("error", reject).end(text);
  });
}

const as = (user) => ({ authorization: `Basic ${btoa(`${user}:${user}-password`)}` });

test("without a password the console answers only to local names", async () => {
  assert.match(await post("session", {}), /^200 .*"isAnonymous":true/);
  assert.match(await post("session", {}, { host: "example.com" }), /^403 .*has no password/);
  assert.match(await post("login", { user: "", password: "" }, { host: "example.com" }), /^403/);
  assert.match(await post("session", {}, { host: "example.com", ...as("admin") }), /^200/);
  await redis.acl("SETUSER", "default", ">default-password");
  assert.match(await post("session", {}), /^401/);
});

test("a login is valid on every node until its password is removed", async (t) => {
  const page = await openTab(t, browser, `${cluster.url(0)}#/queues`);
  await logIn(page, "reader", "wrong");
  await sees(page, "Wrong password");
  await assertAccessible(page);
  await logIn(page, "reader");
  await sees(page, "shop:jobs");
  const [{ httpOnly, secure, sameSite }] = await page.context().cookies();
  assert.deepEqual([httpOnly, secure, sameSite], [true, true, "Strict"]);
  await page.goto(`${cluster.url(2)}#/queues`);
  await sees(page, "shop:jobs");
  await redis.acl("SETUSER", "reader", "<reader-password", ">another");
  await sees(page, "Log in to Flin");
  await sees(page, "Your login has ended");
  await assertAccessible(page);
  await redis.acl("SETUSER", "reader", ">reader-password");
});

test("a reader sees its own keys and changes nothing", async (t) => {
  const page = await openTab(t, browser, `${cluster.url(1)}#/queues`);
  await logIn(page, "reader");
  await sees(page, "shop:jobs");
  assert.deepEqual(await column(page, "Queues", 1), ["shop:jobs"]);
  await follow(page, "1 dead");
  await sees(page, "a secret payload");
  assert.equal(await page.getByRole("button", { name: /again|Purge|Pause queue/ }).count(), 0);
  await follow(page, "Users");
  await sees(page, "has no permissions");
  await press(page, "Log out");
  await sees(page, "Log in to Flin");
  assert.equal(await page.getByText("Your login has ended").count(), 0);
});

test("a login that expires leads back to the same page", async (t) => {
  const page = await openTab(t, browser, `${cluster.url()}#/key?name=shop:open`);
  await logIn(page, "reader");
  await sees(page, "yes");

  const [cookie] = await page.context().cookies();
  assert.equal(Math.round((cookie.expires - Date.now() / 1_000) / 3_600), 8);
  await page.context().addCookies([{ ...cookie, expires: Date.now() / 1_000 + 1 }]);
  await sees(page, "Your login has ended");
  await logIn(page, "reader");
  await sees(page, "yes");
});

test("each section names the permission that it lacks, and recovers when that is granted", async (t) => {
  const setRules = (rules) => redis.acl("SETUSER", "ops", ...rules.split(" "));
  await setRules("on >ops-password ~* +slowlog|get +acl|list +cluster|nodes");
  const page = await openTab(t, browser, cluster.url(1));
  await logIn(page, "ops");

  for (const [section, permissions] of [
    ["Overview", ["q.len", "t.info"]],
    ["Keys", ["scan"]],
    ["Topics", ["t.info"]],
    ["Slow log", ["flin.hotkeys"]],
    ["Clients", ["client|list"]],
    ["Users", ["acl|log"]],
    ["Queues", ["q.len"]],
  ]) {
    await follow(page, section);
    await page.getByRole("heading", { name: section, level: 1 }).waitFor();
    for (const permission of permissions) await sees(page, `no permissions to run the '${permission}'`);
    assert.equal(await page.getByText(/^No (key|refusals|queues|consumer)/).count(), 0, section);
  }

  for (const _ of [1, 2]) {
    await setRules("+q.len");
    await sees(page, "shop:jobs");
    await setRules("-q.len");
    await sees(page, "no permissions to run the 'q.len'");
    await loses(page, "shop:jobs");
  }
});

test("every call needs the rights of its command", async () => {
  const [[id]] = await redis.call("Q.DEAD", "shop:jobs");
  const message = {
    name: "shop:jobs",
    shard: 0,
    id: String(id),
    confirmation: "shop:jobs",
    jobId: "any",
    paused: true,
    state: "dead",
    rate: 1,
    limit: 1,
  };
  const writes = [
    "message/redrive",
    "message/remove",
    "queue/purge",
    "queue/pause",
    "queue/delete",
    "topic/delete",
    "job/cancel",
    "redrive/start",
    "redrive/cancel",
  ];
  const payloads = [
    "message",
    "message/download",
    "job",
    "job/download",
    "queue/messages",
    "queue/reasons",
    "redrive",
  ];
  const diagnostics = ["slowlog", "hotkeys", "activity/users", "clients", "users", "refusals"];
  for (const name of [...writes, ...payloads, ...diagnostics, "key", "topics", "topic", "topic/entries"]) {
    assert.match(await post(name, message, as("counter")), /^403/, name);
  }
  for (const name of writes) {
    assert.match(await post(name, message, as("reader")), /^403/, name);
  }
  assert.match(await post("queue", message, as("counter")), /^200 .*"dead":1/);
  assert.match(await post("keys", { prefix: "", delimiter: "" }, as("counter")), /^403/);
  assert.doesNotMatch(await post("keys", { prefix: "", delimiter: "" }, as("reader")), /hr:/);
  for (const name of ["key/command", "key/download"]) {
    assert.match(await post(name, { words: ["GET", "shop:open"] }, as("reader")), /^200 .*yes/);
    assert.match(await post(name, { words: ["GET", "hr:open"] }, as("reader")), /^403/);
    assert.match(await post(name, { words: ["SET", "shop:open", "no"] }, as("reader")), /^403/);
  }
  const change = { shown: [[["GET", "shop:open"], "yes"]], writes: [["SET", "shop:open", "no"]] };
  assert.match(await post("key/change", change, as("reader")), /^403/);
  assert.deepEqual(await lengths(redis, "shop:jobs"), [0, 0, 0, 1]);
  assert.doesNotMatch(await post("users", {}, as("admin")), /[0-9a-f]{64}|password"/);
});

test("a user who may only count messages does not see the payload of a schedule", async () => {
  const queue = { name: "shop:jobs" };
  await redis.call("Q.CONFIG", queue.name, "schedule", "0 3 1 1 *", "schedule-payload", "a secret");
  assert.match(await post("queue", queue, as("reader")), /^200 .*a secret/);

  const response = await post("queue", queue, as("counter"));
  assert.match(response, /^200 .*0 3 1 1/);
  assert.doesNotMatch(response, /a secret/);
  await redis.call("Q.CONFIG", queue.name, "schedule", "");
});

test("other databases need the right to select them", async () => {
  await redis.acl("SETUSER", "tenant", "on", ">tenant-password", "~*", "+@all", "-select", "+select|1");
  for (const database of [1, 2]) {
    await cluster
      .connect(0, { username: "admin", password: "admin-password", db: database })
      .call("Q.PUSH", `in-${database}`, "x");
    const request = { database, name: "q", words: ["TYPE", "q"], prefix: "", delimiter: "" };
    for (const name of ["key/command", "keys", "queue", "topic/entries"]) {
      assert.match(await post(name, request, as("tenant")), database === 1 ? /^200/ : /^403/, name);
    }
  }
  await until(async () => (await post("queues", {}, as("admin"))).includes("in-2"), "the queues are found");
  assert.deepEqual((await post("queues", {}, as("tenant"))).match(/in-\d/g), ["in-1"]);
});

test("bad requests and those of other sites are refused with the reason", async () => {
  const hidden = String.fromCharCode(
    ...Buffer.from("ffdb9ce187f4a6b3c892eefe", "hex")
      .toJSON()
      .data.map((it) => 0xf700 + it),
  );
  const shown = [[["TYPE", "shop:open"], "string"]];
  for (const [name, body, headers, expected] of [
    ["overview", {}, { "sec-fetch-site": "cross-site" }, /^403 .*another site/],
    ["overview", {}, { "content-type": "text/plain" }, /^400 .*application.json/],
    ["nothing", {}, {}, /^404 .*reload/],
    ["queue", "{", {}, /^400 .*invalid request/],
    ["queue", { name: "shop:open" }, {}, /^400 .*kind of value/],
    ["queue", { name: "q", database: 16 }, {}, /^400 .*between 0 and 15/],
    ["queue", { name: `${hidden}q` }, {}, /^400/],
    ["queue/messages", { name: "q", state: "dead", from: "x" }, {}, /^400 .*next/],
    ["message", { name: "shop:jobs", shard: 3, id: "1" }, {}, /^404 .*no such shard/],
    ["redrive/start", { name: "q", rate: 0, limit: 1 }, {}, /^400 .*1 to 10000/],
    ["key/command", { words: [] }, {}, /^400 .*one key/],
    ["key/command", { words: ["FLUSHALL"] }, {}, /^400 .*one key/],
    ["key/command", { words: ["DEL", "shop:open", "hr:open"] }, {}, /^400 .*one key/],
    ["key/command", { words: ["SORT", "shop:list", "GET", "hr:*"] }, {}, /^400 .*one key/],
    ["key/command", { words: ["BLPOP", "list", "0"] }, {}, /^400 .*one key/],
    ["key/command", { words: ["SET", "shop:open", "no"] }, {}, /^400 .*part of a change/],
    ["key/change", { shown: [], writes: [["DEL", "shop:open"]] }, {}, /^400 .*1 to 4 reads/],
    ["key/change", { shown, writes: [["DEL", "hr:open"]] }, {}, /^400 .*one key/],
    ["key/change", { shown, writes: [["EXPIRE", "shop:open", "soon"]] }, {}, /^400 .*not an integer/],
    ["key/command", { words: ["GET", `${hidden}scripts`] }, {}, /^400/],
    ["topic/entries", { name: "t", from: "yesterday" }, {}, /^400 .*milliseconds/],
  ]) {
    assert.match(
      await post(name, body, { ...as("admin"), ...headers }),
      expected,
      JSON.stringify([name, body]),
    );
  }
});
