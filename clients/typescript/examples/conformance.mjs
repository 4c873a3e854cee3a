// One process in the conformance test, as specified in `xtask/src/workers/conformance.rs`.

import { writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Client } from "flin-client";

const [role, name, own, count] = process.argv.slice(2);
const client = new Client(process.env.FLIN_URL);
const [queue, topic] = [client.queue(`${name}-jobs`), client.topic(`${name}-events`)];
const note = (event, number) => writeSync(1, `${event} ${own} ${number}\n`);

async function run(job) {
  const number = Number(job.payload);
  note("start", number);
  if (number % 50 === 7 && job.deliveries === 1) throw new Error("not this time");
  await setTimeout(Number(job.headers.get("ms")));
  note("done", number);
}

if (role === "produce") {
  for (let number = 0; number < Number(count); number++) {
    await queue.push(String(number), { group: String(number % 10), headers: { ms: "100" } });
    await topic.publish(String(number % 10), { number });
    await setTimeout(20);
  }
} else if (role === "work") {
  await queue.work(run, { concurrency: 4, leaseMs: 8000 });
} else {
  await topic.consume("readers", (entry) => note("entry", entry.fields.get("number")));
}
client.close();
