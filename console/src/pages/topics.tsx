// The page that lists all topics and streams, each with its slowest consumer group.

import type { GroupBacklog, Target } from "../api";
import { Badge, Heading, TargetLink } from "../components/layout";
import { Catalog, LoadedTable } from "../components/table";
import { bytes, count, duration, NONE } from "../format";
import { hrefOf, type Route } from "../route";

type Row = Target & {
  type: string;
  shards: number;
  entries: number;
  bytes: number;
  groups: GroupBacklog[] | null;
};

export function TopicsPage({ route }: { route: Route }) {
  const none = route.get("filter")
    ? "Nothing has such a name."
    : "None yet. T.CREATE makes a topic, XADD a stream.";
  const highest = ({ groups }: Row, field: "lag" | "lagMs", format: (value: number) => string) =>
    groups?.length ? format(Math.max(...groups.map((group) => group[field]))) : NONE;
  return (
    <>
      <Heading title="Topics and streams" />
      <Catalog<Row> route={route} call="topics">
        {(listing) => (
          <LoadedTable
            label="Topics and streams"
            from={listing}
            id={(row) => `${row.database} ${row.name}`}
            empty={none}
            columns={[
              ["Name", (row) => <TargetLink target={row} href={hrefOf("topic", row)} />, "wide"],
              ["Type", (row) => <Badge>{row.type}</Badge>],
              ["Shards", (row) => row.shards, "number"],
              ["Entries", (row) => count(row.entries), "number"],
              ["Size", (row) => bytes(row.bytes), "number"],
              ["Groups", (row) => row.groups?.length ?? NONE, "number"],
              ["Most unread", (row) => highest(row, "lag", count), "number"],
              ["Furthest behind", (row) => highest(row, "lagMs", duration), "number"],
            ]}
          />
        )}
      </Catalog>
    </>
  );
}
