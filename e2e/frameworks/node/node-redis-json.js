// Tests the JSON API of node-redis with RESP2 and RESP3.

const assert = require("node:assert/strict");
const { createClient } = require("redis");
const { server, keepWorking, run } = require("./harness");

const KEY = "node-redis-json:order";
const OTHER_KEY = "node-redis-json:other";
const ORDER = { customer: "Zoë", paid: false, total: 10, tags: ["a"] };

function connect(protocol) {
  return createClient({ RESP: protocol, socket: { ...server, connectTimeout: 60_000 } }).connect();
}

/** Returns a check that runs `body` on a fresh document, once with each protocol. */
function withBothProtocols(body) {
  const check = async () => {
    for (const protocol of [2, 3]) {
      const client = await connect(protocol);
      assert.equal(await client.json.set(KEY, "$", ORDER), "OK");
      await body(client.json);
      await client.close();
    }
  };
  return Object.defineProperty(check, "name", { value: body.name });
}

async function steadyWork() {
  const { json } = await connect(3);
  const stepKey = (n) => `node-redis-json:step:${n}`;
  const steps = await keepWorking((n) => json.set(stepKey(n), "$", { n }));
  for (const n of steps) assert.deepEqual(await json.get(stepKey(n)), { n });
}

async function paths(json) {
  assert.deepEqual(await json.get(KEY), ORDER);
  assert.equal(await json.set(KEY, "$.total", 11), "OK");
  assert.equal(await json.get(KEY, { path: ".total" }), 11);
  assert.equal(await json.set(KEY, ".total", 12), "OK");
  assert.deepEqual(await json.get(KEY, { path: "$.total" }), [12]);
  assert.deepEqual(await json.get(KEY, { path: '$.tags[?(@ == "a")]' }), ["a"]);
  assert.equal(await json.set(KEY, "$.total", 0, { condition: "NX" }), null);
}

async function scalars(json) {
  assert.deepEqual(await json.numIncrBy(KEY, "$.total", 2), [12]);
  assert.deepEqual(await json.numIncrBy(KEY, "$.total", 0.5), [12.5]);
  assert.deepEqual(await json.toggle(KEY, "$.paid"), [1]);
}

async function arrays(json) {
  assert.deepEqual(await json.arrAppend(KEY, "$.tags", "c", "d"), [3]);
  assert.deepEqual(await json.arrInsert(KEY, "$.tags", 1, "b"), [4]);
  assert.deepEqual(await json.arrIndex(KEY, "$.tags", "c"), [2]);
  assert.deepEqual(await json.arrPop(KEY, { path: "$.tags" }), ["d"]);
  assert.deepEqual(await json.arrTrim(KEY, "$.tags", 1, 2), [2]);
  assert.equal(await json.arrLen(KEY, { path: ".tags" }), 2);
  assert.deepEqual(await json.get(KEY, { path: ".tags" }), ["b", "c"]);
}

async function merging(json) {
  assert.equal(await json.merge(KEY, "$", { paid: true, tags: null, note: "x" }), "OK");
  assert.deepEqual(await json.get(KEY), { customer: "Zoë", paid: true, total: 10, note: "x" });
}

async function severalKeys(json) {
  const updates = [
    { key: KEY, path: "$.total", value: 1 },
    { key: OTHER_KEY, path: "$", value: { total: 2 } },
  ];
  assert.equal(await json.mSet(updates), "OK");

  const totals = await json.mGet([KEY, OTHER_KEY, "node-redis-json:missing"], "$.total");
  assert.deepEqual(totals, [[1], [2], null]);
}

async function types(json) {
  const expected = ["string", "boolean", "integer", "array"];
  assert.deepEqual(await json.type(KEY, { path: "$.*" }), expected);
  assert.equal(await json.type(KEY), "object");
}

async function deletion(json) {
  assert.equal(await json.del(KEY, { path: "$.tags" }), 1);
  assert.deepEqual(await json.get(KEY, { path: "$.tags" }), []);
  assert.equal(await json.del(KEY), 1);
  assert.equal(await json.get(KEY), null);
}

const checks = [paths, scalars, arrays, merging, severalKeys, types, deletion];
run(steadyWork, ...checks.map(withBothProtocols));
