// One process in the conformance tests, as specified in `xtask/src/workers/program.rs`.

import { existsSync, statSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Entry, type Job, Permanent, RetryAfter } from "flin-client";

const [role = "", name = "", processName, ...rest] = process.argv.slice(2);
const options = new Map(rest.map(splitAt("=")));
const client = new Client(process.env.FLIN_URL, { callTimeoutMs: option("call_timeout_ms") });
const queue = client.queue(name);
const topic = client.topic(`${name}-events`);

function splitAt(separator: string): (text: string) => [string, string] {
  return (text) => [text.slice(0, text.indexOf(separator)), text.slice(text.indexOf(separator) + 1)];
}

function option(name: string): number | undefined {
  return options.has(name) ? Number(options.get(name)) : undefined;
}

function note(...words: unknown[]): void {
  writeSync(1, `${[Date.now(), processName, ...words].join(" ")}\n`);
}

async function wait(job: Job, gate: string): Promise<void> {
  job.stopping.addEventListener("abort", () => note("stopping"));
  job.lost.addEventListener("abort", () => note("lost", job.lostReason));
  while (!existsSync(gate)) await sleep(20, undefined, { signal: job.lost });
}

async function run(job: Job): Promise<void> {
  const [action, argument] = splitAt(" ")(String(job.headers.get("do")));
  note("start", job.payload, job.id);

  if (action === "sleep") await sleep(Number(argument));
  if (action === "block") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(argument));
  if (action === "fail" && job.deliveries <= Number(argument)) throw new Error("not this time");
  if (action === "postpone" && job.deliveries <= Number(argument)) throw new RetryAfter(200);
  if (action === "reject") throw new Permanent(argument);
  if (action === "need") statSync(argument);
  if (action === "wait") await wait(job, argument);

  note("done", job.payload, job.id);
}

async function work(): Promise<void> {
  await queue.work(run, {
    concurrency: option("concurrency"),
    leaseMs: option("lease_ms"),
    timeoutMs: option("timeout_ms"),
    shutdownTimeoutMs: option("shutdown_timeout_ms"),
    handleSignals: options.get("signals") === "off" ? false : undefined,
  });
}

async function read(entry: Entry): Promise<void> {
  if (entry.deleted) return note("deleted", entry.key);

  note("entry", entry.key ?? "-", entry.fields.get("number"));
  const gate = entry.fields.get("wait");
  while (gate && !existsSync(gate)) await sleep(20);
}

async function consume(): Promise<void> {
  await topic.consume("readers", read);
}

async function produce(): Promise<void> {
  let number = 0;
  for (; number < Number(option("count")) || !existsSync(String(options.get("until"))); number++) {
    const group = String(number % 10);
    await queue.push(number, { group, headers: { do: number % 97 === 7 ? "fail 1" : "sleep 20" } });
    await topic.publish(group, { number });
    await sleep(option("pause_ms"));
  }
  note("produced", number);
}

async function publish(): Promise<void> {
  const length = Number(option("count"));
  await Promise.all(Array.from({ length }, (_, number) => topic.publish("", { number })));
}

async function compact(): Promise<void> {
  await topic.create(1, { compact: true });
  await topic.publishMany([
    { key: "gold", fields: { number: 70 } },
    { key: "silver", fields: { number: 1 } },
  ]);
  await topic.publish("gold", { number: 71 });
  await topic.deleteKey("silver");
}

async function manage(): Promise<void> {
  note("add", (await queue.add("first", { id: "ada", unique: true })).outcome);
  note("add", (await queue.add("second", { id: "ada", unique: true })).outcome);
  note("add", (await queue.add("third", { id: "ada", replace: true, delayMs: 3_600_000 })).outcome);
  const found = await queue.find("ada");
  note("find", found?.state, found?.payload);
  note("cancel", Number(await queue.cancel("ada")));
  note("cancel", Number(await queue.cancel("ada")));
  note("find", (await queue.find("ada")) ?? "nothing");

  note("remove", Number(await queue.remove((await queue.add("fourth", { id: "eve" })).number)));
  note("add", (await queue.add("fifth", { id: "eve" })).outcome);

  const message = (_: unknown, number: number) => ({ payload: "many", id: String(number % 1200) });
  const results = await queue.pushMany(Array.from({ length: 1500 }, message));
  note("many", results.length, results.filter((result) => result.outcome === "added").length);
  await queue.pause();
  note("ready", (await queue.lengths()).ready);
}

const chosen = [work, consume, produce, publish, compact, manage].find(({ name }) => name === role);
if (!chosen) throw new Error(`unknown role ${role}`);

await chosen();
client.close();
