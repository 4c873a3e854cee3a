// Tests connect-redis as the session store of an Express application.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { promisify } = require("node:util");
const { RedisStore } = require("connect-redis");
const express = require("express");
const session = require("express-session");
const { createClient } = require("redis");
const { server, until, keepWorking, run } = require("./harness");

const client = createClient({ socket: { ...server, connectTimeout: 60_000 } });
const store = new RedisStore({ client });

const app = express().use(session({ store, secret: "test", resave: false, saveUninitialized: false }));
app.get("/login/:user", async ({ session, params, query }, response) => {
  session.user = params.user;
  session.cookie.maxAge = Number(query.ms ?? 3_600_000);
  await promisify(session.save).call(session);
  response.end();
});
app.get("/user", ({ session }, response) => response.send(session.user ?? "nobody"));
app.get("/logout", ({ session }, response) => session.destroy(() => response.end()));
const web = app.listen(0, "127.0.0.1");

async function get(path, cookie = "") {
  const headers = { cookie, connection: "close" };
  const response = await fetch(`http://127.0.0.1:${web.address().port}${path}`, { headers });
  const text = await response.text();
  assert.ok(response.ok, text);
  return { text, cookie: response.headers.get("set-cookie")?.split(";")[0] };
}

async function steadyWork() {
  await Promise.all([once(web, "listening"), client.connect()]);
  const cookies = [];
  const users = await keepWorking(async (n) => (cookies[n] = (await get(`/login/user-${n}`)).cookie));
  for (const n of users) assert.equal((await get("/user", cookies[n])).text, `user-${n}`);
}

async function logout() {
  const { cookie } = await get("/login/ada");
  await get("/logout", cookie);
  assert.equal((await get("/user", cookie)).text, "nobody");
}

async function listing() {
  await store.clear();
  for (const user of ["ada", "bob"]) await get(`/login/${user}`);
  assert.deepEqual((await store.all()).map(({ user }) => user).sort(), ["ada", "bob"]);
}

async function expiry() {
  const before = await store.length();
  await get("/login/eve?ms=1000");
  await until("the session has expired", async () => (await store.length()) === before);
}

run(steadyWork, logout, listing, expiry);
