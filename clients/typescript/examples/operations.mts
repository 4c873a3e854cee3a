// Times the package's operations for `cargo xtask bench --interfaces`.
// bench/src/loopback/interfaces/mod.rs describes the arguments and the output.

import { Client } from "flin-client";

const [count, bytes, batch] = process.argv.slice(3, 6).map(Number);
const payload = "x".repeat(bytes);
const fields = { value: payload };
const messages = Array.from({ length: batch }, () => ({ payload }));
const entries = Array.from({ length: batch }, () => ({ key: "key", fields }));
const client = new Client(process.env.FLIN_URL);

async function measure(operation: string, name: string): Promise<number> {
  const queue = client.queue(`${name}-queue`);
  const topic = client.topic(`${name}-topic`);
  await topic.create(1);

  // A worker's or consumer's time ends with its last handler.
  const stop = new AbortController();
  let handled = 0;
  let ended: number | undefined;
  const handle = () => {
    if (++handled !== count) return;
    ended = performance.now();
    stop.abort();
  };

  const began = performance.now();
  if (operation === "push") {
    for (let done = 0; done < count; done += batch) {
      await (batch === 1 ? queue.push(payload) : queue.pushMany(messages));
    }
  } else if (operation === "publish") {
    for (let done = 0; done < count; done += batch) {
      await (batch === 1 ? topic.publish("key", fields) : topic.publishMany(entries));
    }
  } else if (operation === "work") {
    await queue.work(handle, { concurrency: batch, signal: stop.signal });
  } else if (operation === "read") {
    await topic.consume("group", handle, { signal: stop.signal });
  } else {
    throw new Error(`unknown operation ${operation}`);
  }
  return ((ended ?? performance.now()) - began) / 1000;
}

for (const name of [`${process.argv[2]}-warm-up`, process.argv[2]]) {
  for (const operation of process.argv.slice(6)) {
    console.log(`${operation} ${await measure(operation, name)}`);
  }
}
client.close();
