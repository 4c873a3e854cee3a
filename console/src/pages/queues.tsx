// The page that lists all queues with their counts of waiting and failed messages.

import type { QueueBacklog, Rows } from "../api";
import { Badge, Heading, TargetLink } from "../components/layout";
import { Catalog, LoadedTable } from "../components/table";
import type { Data } from "../data";
import { count } from "../format";
import { href, hrefOf, type Route } from "../route";

export function QueuesPage({ route }: { route: Route }) {
  const none = route.get("filter")
    ? "No queue has such a name."
    : "No queues. Q.PUSH creates one with its first message.";
  return (
    <>
      <Heading title="Queues" detail="Those with the most dead messages come first." />
      <Catalog<QueueBacklog> route={route} call="queues">
        {(listing) => <QueueTable from={listing} empty={none} />}
      </Catalog>
    </>
  );
}

// A BullMQ queue has no page of its own, so its links lead to its keys.
function queueHref(row: QueueBacklog): string {
  return row.bullmq ? href("keys", { database: row.database, prefix: `${row.name}:` }) : hrefOf("queue", row);
}

function deadHref(row: QueueBacklog): string {
  return row.bullmq
    ? hrefOf("key", { ...row, name: `${row.name}:failed` })
    : hrefOf("queue", row, { state: "dead" });
}

export function QueueTable({ from, empty }: { from: Data<Rows<QueueBacklog>>; empty: string }) {
  const name = (row: QueueBacklog) => (
    <>
      <TargetLink target={row} href={queueHref(row)} />
      {row.bullmq && " "}
      {row.bullmq && <Badge>BullMQ</Badge>}
      {row.isPaused && " "}
      {row.isPaused && <Badge kind="warning">paused</Badge>}
    </>
  );
  const dead = (row: QueueBacklog) =>
    row.dead === 0 ? (
      "0"
    ) : (
      <a class="badge bad" href={deadHref(row)}>
        {count(row.dead)} dead
      </a>
    );
  return (
    <LoadedTable
      label="Queues"
      from={from}
      id={(row) => `${row.database} ${row.name}`}
      empty={empty}
      columns={[
        ["Queue", name, "wide"],
        ["Dead", dead, "number"],
        ["Ready", (row) => count(row.ready), "number"],
        ["Leased", (row) => count(row.leased), "number"],
        ["Delayed", (row) => count(row.delayed), "number"],
      ]}
    />
  );
}
