// Tests Redlock: locks on one resource and on several resources.

const assert = require("node:assert/strict");
const { Redis } = require("ioredis");
const Redlock = require("redlock");
const { server, keepWorking, run } = require("./harness");

const HOUR_MS = 3_600_000;
const redis = new Redis(server);
const waiting = new Redlock([redis], { retryCount: -1, retryDelay: 50, retryJitter: 25 });
const trying = new Redlock([new Redis(server)], { retryCount: 0 });

const assertLocked = (resource) => assert.rejects(trying.lock(resource, HOUR_MS), Redlock.LockError);

async function steadyWork() {
  // If the outcome of acquiring a lock is unknown, Redlock releases the lock and retries.
  const locks = [];
  await keepWorking(async (n) => locks.push(await waiting.lock(`redlock:steady:${n}`, HOUR_MS)));
  for (const lock of locks) {
    await assertLocked(lock.resource);
    await lock.unlock();
  }
}

async function mutualExclusion() {
  const increment = async () => {
    const lock = await waiting.lock("redlock:counter", HOUR_MS);
    await redis.set("redlock:count", Number(await redis.get("redlock:count")) + 1);
    await lock.unlock();
  };
  await Promise.all(Array.from({ length: 10 }, increment));
  assert.equal(await redis.get("redlock:count"), "10");
}

async function severalResources() {
  const lock = await trying.lock(["redlock:a", "redlock:b", "redlock:c"], HOUR_MS);
  await lock.extend(2 * HOUR_MS);
  assert.ok((await redis.pttl("redlock:c")) > HOUR_MS);
  await assertLocked("redlock:b");
  await lock.unlock();
  await trying.lock("redlock:b", HOUR_MS);
}

async function expiry() {
  const expired = await waiting.lock("redlock:short", 1000);
  await waiting.lock("redlock:short", HOUR_MS);
  await assert.rejects(expired.unlock(), Redlock.LockError);
  await assertLocked("redlock:short");
}

run(steadyWork, mutualExclusion, severalResources, expiry);
