// The page that shows who slows the cluster down: the slow logs of all nodes, and their busiest
// users, commands and keys.

import type { Rows, Target } from "../api";
import { Button, Heading, TargetLink } from "../components/layout";
import { LoadedTable } from "../components/table";
import { Name } from "../components/text";
import { reloadAll, useData } from "../data";
import { count, dateTime, latency } from "../format";
import { hrefOf } from "../route";

type SlowRequest = {
  node: string;
  timeMs: number;
  durationUs: number;
  words: string[];
  address: string;
  clientName: string;
  user: string;
};
type HotKey = Target & { requests: number };
type Activity = { name: string; requestsPerSecond: number; busyUsPerSecond: number };

const INTERVAL_MS = 5_000;

export function SlowLogPage() {
  const log = useData<Rows<SlowRequest>>("slowlog", {}, INTERVAL_MS);
  const hotKeys = useData<Rows<HotKey>>("hotkeys", {}, INTERVAL_MS);
  return (
    <>
      <Heading
        title="Slow log"
        detail="Requests of Redis clients that ran for longer than the threshold, without their time spent waiting."
      >
        <Button label="Refresh" onClick={reloadAll} />
      </Heading>
      <div class="columns">
        <Busiest title="User" call="activity/users" />
        <Busiest title="Command" call="activity/commands" />
      </div>
      <h2>Hot keys of the last minute</h2>
      <LoadedTable
        label="Hot keys"
        from={hotKeys}
        empty="No key stands out."
        columns={[
          ["Key", (key) => <TargetLink target={key} href={hrefOf("key", key)} />, "wide"],
          ["Requests, estimated", (key) => count(key.requests), "number"],
        ]}
      />
      <h2>Slow requests</h2>
      <LoadedTable
        label="Slow requests"
        from={log}
        empty="No slow requests."
        columns={[
          ["Time", (row) => dateTime(row.timeMs)],
          ["Took", (row) => latency(row.durationUs), "number"],
          ["Request", (row) => <Name text={row.words.join(" ")} />, "wide"],
          ["User", (row) => <Name text={row.user} />],
          ["Client", (row) => <Name text={`${row.clientName} ${row.address}`} />, "wide"],
          ["Node", (row) => row.node],
        ]}
      />
    </>
  );
}

function Busiest({ title, call }: { title: string; call: string }) {
  const activity = useData<Rows<Activity>>(call, {}, INTERVAL_MS);
  const heading = `Busiest ${title.toLowerCase()}s`;
  return (
    <div>
      <h2>{heading}</h2>
      <LoadedTable
        label={heading}
        from={activity}
        empty="No recent requests."
        columns={[
          [title, (row) => <Name text={row.name} />, "wide"],
          ["Requests/s", (row) => count(Number(row.requestsPerSecond.toFixed(1))), "number"],
          ["Time used per second", (row) => latency(Math.round(row.busyUsPerSecond)), "number"],
        ]}
      />
    </div>
  );
}
