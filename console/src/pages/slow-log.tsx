// What is slow, and whose is it? The slow logs and hot keys of all nodes.

import type { JSX } from "preact";
import type { Gaps, Target } from "../api";
import { Heading, TargetLink } from "../components/layout";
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
  }[];
  hotKeys: (Target & { requests: number })[];
};

export function SlowLogPage(): JSX.Element {
  const log = usePolled<SlowLog>("slowlog");
  return (
    <>
      <Heading
        title="Slow log"
        detail="Requests of Redis clients that took longer than slowlog_threshold_ms."
      >
        <button type="button" onClick={log.reload}>
          Refresh
        </button>
      </Heading>
      <Loaded from={log}>
        {({ slow, hotKeys }) => (
          <>
            <h2>Hot keys of the last minute</h2>
            <Table
              label="Hot keys"
              rows={hotKeys}
              id={(_, at) => at}
              empty="No key stands out."
              columns={[
                {
                  title: "Key",
                  kind: "wide",
                  cell: (key) => <TargetLink target={key} href={hrefOf("key", key)} />,
                },
                { title: "Requests, estimated", kind: "number", cell: (key) => count(key.requests) },
              ]}
            />
            <h2>Slow requests</h2>
            <Table
              label="Slow requests"
              rows={slow}
              id={(_, at) => at}
              empty="No slow requests."
              columns={[
                { title: "Time", cell: (row) => dateTime(row.timeMs) },
                { title: "Took", kind: "number", cell: (row) => latency(row.durationUs) },
                { title: "Request", kind: "wide", cell: (row) => <Name text={row.words.join(" ")} /> },
                {
                  title: "Client",
                  kind: "wide",
                  cell: (row) => <Name text={`${row.clientName} ${row.address}`} />,
                },
                { title: "Node", cell: (row) => row.node },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
