// What waits, and what has failed? All queues with their counts.

import type { JSX } from "preact";
import type { Listing, QueueBacklog } from "../api";
import { Filter } from "../components/forms";
import { Badge, Heading, TargetLink } from "../components/layout";
import { Loaded } from "../components/notices";
import { OffsetPager, Table } from "../components/table";
import { count } from "../format";
import { usePolled } from "../polling";
import { href, hrefOf, type Route } from "../route";

export function QueuesPage({ route }: { route: Route }): JSX.Element {
  const request = { filter: route.get("filter"), offset: route.number("offset") };
  const queues = usePolled<Listing<QueueBacklog>>("queues", request, { everyMs: 3_000 });
  const none = request.filter
    ? "No queue has such a name."
    : "No queues. Q.PUSH creates one with its first message.";
  return (
    <>
      <Heading title="Queues" detail="Those with the most dead messages come first." />
      <Filter route={route} label="Name contains" />
      <Loaded from={queues}>
        {({ rows, total, gaps }) => (
          <>
            <QueueTable rows={rows} empty={gaps.length ? "No queues found so far." : none} />
            <OffsetPager route={route} total={total} />
          </>
        )}
      </Loaded>
    </>
  );
}

// A queue of BullMQ has no page of its own: its links lead to its keys.
function queueHref(row: QueueBacklog): string {
  return row.bullmq ? href("keys", { database: row.database, prefix: `${row.name}:` }) : hrefOf("queue", row);
}

function deadHref(row: QueueBacklog): string {
  return row.bullmq
    ? hrefOf("key", { ...row, name: `${row.name}:failed` })
    : hrefOf("queue", row, { state: "dead" });
}

export function QueueTable({ rows, empty }: { rows: QueueBacklog[]; empty: string }): JSX.Element {
  const dead = (row: QueueBacklog) =>
    row.dead === 0 ? (
      "0"
    ) : (
      <a class="badge bad" href={deadHref(row)}>
        {count(row.dead)} dead
      </a>
    );
  return (
    <Table
      label="Queues"
      rows={rows}
      id={(row) => `${row.database} ${row.name}`}
      empty={empty}
      columns={[
        {
          title: "Queue",
          kind: "wide",
          cell: (row) => (
            <>
              <TargetLink target={row} href={queueHref(row)} />
              {row.bullmq && " "}
              {row.bullmq && <Badge>BullMQ</Badge>}
            </>
          ),
        },
        { title: "Dead", kind: "number", cell: dead },
        { title: "Ready", kind: "number", cell: (row) => count(row.ready) },
        { title: "Leased", kind: "number", cell: (row) => count(row.leased) },
        { title: "Delayed", kind: "number", cell: (row) => count(row.delayed) },
      ]}
    />
  );
}
