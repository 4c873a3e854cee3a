// Who lags? All topics and streams, each with its slowest group.

import type { JSX } from "preact";
import type { GroupBacklog, Listing, Target } from "../api";
import { Filter } from "../components/forms";
import { Badge, Heading, TargetLink } from "../components/layout";
import { Loaded } from "../components/notices";
import { OffsetPager, Table } from "../components/table";
import { bytes, count, duration, NONE } from "../format";
import { usePolled } from "../polling";
import { hrefOf, type Route } from "../route";

type Row = Target & {
  type: string;
  shards: number;
  entries: number;
  bytes: number;
  groups: GroupBacklog[] | null;
};

export function TopicsPage({ route }: { route: Route }): JSX.Element {
  const request = { filter: route.get("filter"), offset: route.number("offset") };
  const topics = usePolled<Listing<Row>>("topics", request, { everyMs: 3_000 });
  const none = request.filter
    ? "Nothing has such a name."
    : "None yet. T.CREATE makes a topic, XADD a stream.";
  const highest = ({ groups }: Row, field: "lag" | "lagMs", format: (value: number) => string) =>
    groups?.length ? format(Math.max(...groups.map((group) => group[field]))) : NONE;
  return (
    <>
      <Heading title="Topics and streams" />
      <Filter route={route} label="Name contains" />
      <Loaded from={topics}>
        {({ rows, total, gaps }) => (
          <>
            <Table
              label="Topics and streams"
              rows={rows}
              id={(row) => `${row.database} ${row.name}`}
              empty={gaps.length ? "None found so far." : none}
              columns={[
                {
                  title: "Name",
                  kind: "wide",
                  cell: (row) => <TargetLink target={row} href={hrefOf("topic", row)} />,
                },
                { title: "Type", cell: (row) => <Badge>{row.type}</Badge> },
                { title: "Shards", kind: "number", cell: (row) => row.shards },
                { title: "Entries", kind: "number", cell: (row) => count(row.entries) },
                { title: "Size", kind: "number", cell: (row) => bytes(row.bytes) },
                { title: "Groups", kind: "number", cell: (row) => row.groups?.length ?? NONE },
                { title: "Most unread", kind: "number", cell: (row) => highest(row, "lag", count) },
                { title: "Furthest behind", kind: "number", cell: (row) => highest(row, "lagMs", duration) },
              ]}
            />
            <OffsetPager route={route} total={total} />
          </>
        )}
      </Loaded>
    </>
  );
}
