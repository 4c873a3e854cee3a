// Measures the latency of writes with ten open consoles and with none, in alternating rounds.
//
// A browser would take the processors that the nodes need. So the tabs are played back: this sends the calls that their
// pages send, as often. The data are in memory, because the noise of a disk would hide the difference.

import { execFile } from "node:child_process";
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Cluster, times } from "./cluster.js";
import { fillShop } from "./shop.js";

const PAIRS = Number(process.env.PAIRS ?? 11);
const RATE = process.env.RATE ?? "2000";

const OVERVIEW = [
  ["overview", {}, 2],
  ["history", {}, 2],
  ["backlog/queues", {}, 3],
  ["backlog/groups", {}, 3],
];
const NODES = [
  ["overview", {}, 2],
  ["history", { rows: true }, 4],
  ["partitions", {}, 2],
];
const QUEUES = [["queues", {}, 3]];
const DEAD_MESSAGES = [
  ["queue", { name: "photos" }, 1],
  ["redrive", { name: "photos" }, 1],
  ["queue/messages", { name: "photos", state: "dead" }, 2],
  ["queue/reasons", { name: "photos" }, 3],
];
const LIVE_TAIL = [
  ["topic", { name: "orders" }, 1],
  ["topic/entries", { name: "orders" }, 1],
];
/** For each tab its calls: name, request, and seconds between two. */
const TABS = [...times(4, () => OVERVIEW), NODES, QUEUES, DEAD_MESSAGES, DEAD_MESSAGES, LIVE_TAIL, LIVE_TAIL];

/** Polls until `signal`. */
async function poll(url, [name, request, seconds], signal) {
  const options = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(request),
  };
  const pause = (share) => sleep(1_000 * seconds * share, true, { signal }).catch(() => false);
  for (let share = Math.random(); await pause(share); share = 1) {
    const response = await fetch(`${url}api/${name}`, options);
    const text = await response.text();
    if (!response.ok) throw new Error(`${name}: ${text}`);
  }
}

async function writes(cluster, tabs) {
  const closed = new AbortController();
  setMaxListeners(0, closed.signal);
  const polls = tabs.flatMap((tab, at) => tab.map((call) => poll(cluster.url(at % 3), call, closed.signal)));
  const load = [
    "--cluster",
    "--reads",
    "0",
    "--rate",
    RATE,
    "--seconds",
    "5",
    "--warm-up",
    "1",
    "--output",
    "json",
  ];
  const { stdout } = await promisify(execFile)(process.env.FLIN, [
    "bench",
    `127.0.0.1:${cluster.port(0) + 4}`,
    ...load,
  ]);
  closed.abort();
  await Promise.all(polls);
  return JSON.parse(stdout).writes;
}

const cluster = await Cluster.start({ partitions: 64, parent: "/dev/shm" });
try {
  await fillShop(cluster.redis);
  await writes(cluster, []);
  const pairs = [];
  for (const pair of times(PAIRS, Number)) {
    const order = pair % 2 ? [TABS, []] : [[], TABS];
    const results = [await writes(cluster, order[0]), await writes(cluster, order[1])];
    pairs.push(pair % 2 ? results.toReversed() : results);
  }
  const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];
  for (const figure of ["p50Us", "p99Us"]) {
    const [closed, open] = [0, 1].map((side) => median(pairs.map((pair) => pair[side][figure])));
    const ratios = pairs.map(([closed, open]) => open[figure] / closed[figure]);
    const [middle, lowest, highest] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((it) =>
      it.toFixed(2),
    );
    console.log(
      `${figure}: ${closed} without, ${open} with ten consoles; ratio ${middle} (${lowest} to ${highest})`,
    );
  }
} finally {
  await cluster.stop();
}
