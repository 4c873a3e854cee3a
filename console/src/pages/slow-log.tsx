// The page with the slow logs and hot keys of all nodes.

import type { Gaps, Target } from "../api";
import { Button, Heading, TargetLink } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { count, dateTime, latency } from "../format";
import { usePolled } from "../polling";
import { hrefOf } from "../route";

type SlowLog = Gaps & {
  slow: {
    node: string;
    timeMs: number;
    durationUs: number;
    words: string[];
    address: string;
    clientName: string;
    user: string;
  }[];
  hotKeys: (Target & { requests: number })[];
};

export function SlowLogPage() {
  const log = usePolled<SlowLog>("slowlog");
  return (
    <>
      <Heading
        title="Slow log"
        detail="Requests of Redis clients that ran for longer than the threshold, without their time spent waiting."
      >
        <Button label="Refresh" onClick={log.reload} />
      </Heading>
      <Loaded from={log}>
        {({ slow, hotKeys }) => (
          <>
            <h2>Hot keys of the last minute</h2>
            <Table
              label="Hot keys"
              rows={hotKeys}
              empty="No key stands out."
              columns={[
                ["Key", (key) => <TargetLink target={key} href={hrefOf("key", key)} />, "wide"],
                ["Requests, estimated", (key) => count(key.requests), "number"],
              ]}
            />
            <h2>Slow requests</h2>
            <Table
              label="Slow requests"
              rows={slow}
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
        )}
      </Loaded>
    </>
  );
}
