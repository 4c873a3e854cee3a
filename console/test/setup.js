// The cluster and the browser that the tests of one file share.

import { after } from "node:test";
import { launch, openTab } from "./browser.js";
import { Cluster } from "./cluster.js";

/** Starts a cluster and a browser, which stop after the last test. `open` shows a page in a new tab. */
export async function setUp(options = { nodes: 1, partitions: 4 }) {
  const [cluster, browser] = await Promise.all([Cluster.start(options), launch()]);
  after(() => Promise.all([browser.close(), cluster.stop()]));

  const open = (t, hash, tabOptions) => openTab(t, browser, `${cluster.url()}#/${hash}`, tabOptions);
  return { cluster, redis: cluster.redis, open };
}
