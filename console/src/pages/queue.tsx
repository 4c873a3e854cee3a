// One queue: its messages by state, why they are dead, and its settings.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { call, type Gaps, type MessageState, type Page } from "../api";
import { DialogButton, Field, type Values } from "../components/forms";
import { Facts, Heading, Tabs } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { CursorPager, Table } from "../components/table";
import { Name } from "../components/text";
import { bytes, count, counted, duration } from "../format";
import { usePolled } from "../polling";
import { href, hrefOf, type Route } from "../route";
import type { Message } from "./message";
import { DeadMessages } from "./redrive";

const STATES: MessageState[] = ["ready", "leased", "delayed", "dead"];
/** After this long without a sign of a worker the page says so. */
const IDLE_MS = 5_000;

type Counts = Record<MessageState, number>;

export type Queue = Gaps & {
  exists: boolean;
  counts: Counts;
  settings: [string, number][];
  mayRedrive: boolean;
  mayPurge: boolean;
};

export function QueuePage({ route }: { route: Route }): JSX.Element {
  const { target } = route;
  const queue = usePolled<Queue>("queue", target, { everyMs: 1_000 });
  const state = STATES.find((state) => state === route.get("state")) ?? "ready";
  const [purged, setPurged] = useState<number>();
  const purge = async ({ confirmation }: Values) => {
    setPurged((await call<{ removed: number }>("queue/purge", { ...target, confirmation })).removed);
    queue.reload();
  };
  const tab = (counts: Counts) => (own: MessageState) => ({
    label: (
      <>
        {own} <strong>{count(counts[own])}</strong>
      </>
    ),
    href: hrefOf("queue", target, { state: own }),
    isCurrent: own === state,
  });
  return (
    <>
      <Heading title={target.name} detail={`Queue in database ${target.database}`}>
        {queue.data?.mayPurge && queue.data.exists && (
          <DialogButton
            label="Purge"
            title="Remove all messages?"
            action="Purge queue"
            isDestructive
            onSubmit={purge}
          >
            <p>
              Ready, leased, delayed and dead messages of <Name text={target.name} /> are removed for good.
              Its settings stay.
            </p>
            <Field label="Type the name of the queue" name="confirmation" />
          </DialogButton>
        )}
      </Heading>
      {purged !== undefined && <Notice kind="good">Removed {counted(purged, "message")}.</Notice>}
      <Loaded from={queue}>
        {({ exists, counts, settings, mayRedrive }) => (
          <>
            {!exists && (
              <Notice kind="warning">This queue has no messages and no settings. Check its name.</Notice>
            )}
            <Workers counts={counts} />
            <Tabs label="States" tabs={STATES.map(tab(counts))} />
            {state === "dead" && <DeadMessages route={route} dead={counts.dead} mayRedrive={mayRedrive} />}
            <Messages route={route} state={state} version={String(counts[state])} />
            <h2>Settings</h2>
            <Facts facts={settings.map(([name, value]) => [name, count(value)])} />
          </>
        )}
      </Loaded>
    </>
  );
}

/** Warns if messages wait, and none was seen to be leased or to leave. */
function Workers({ counts }: { counts: Counts }): JSX.Element | null {
  const last = useRef({ ready: counts.ready, activeAt: performance.now() });
  const isActive = counts.ready === 0 || counts.leased > 0 || counts.ready < last.current.ready;
  last.current = { ready: counts.ready, activeAt: isActive ? performance.now() : last.current.activeAt };
  if (performance.now() - last.current.activeAt < IDLE_MS) return null;
  return <Notice kind="warning">Messages are waiting, and no worker seems to take them.</Notice>;
}

function Messages({
  route,
  state,
  version,
}: {
  route: Route;
  state: MessageState;
  version: string;
}): JSX.Element {
  const request = { ...route.target, state, reason: route.get("reason"), from: route.get("from") };
  const page = usePolled<Page<Message>>("queue/messages", request, { everyMs: 5_000, version });
  const link = ({ id, shard }: Message) => <a href={href("message", { ...route.target, shard, id })}>{id}</a>;
  const payload = (row: Message) =>
    row.payload ? <Name text={row.payload.text} /> : <span class="muted">Open the message to see it.</span>;
  return (
    <Loaded from={page}>
      {({ rows, next, gaps }) => (
        <>
          <Table
            label="Messages"
            rows={rows}
            id={(row) => `${row.shard} ${row.id}`}
            empty={
              next !== null || gaps.length ? "No such messages found so far." : `No such ${state} messages.`
            }
            columns={[
              { title: "Message", cell: link },
              state === "dead" && {
                title: "Reason",
                kind: "wide",
                cell: (row) => <Name text={row.reason?.text ?? ""} />,
              },
              {
                title: "Payload begins with",
                kind: "wide",
                cell: (row) => <span class="value">{payload(row)}</span>,
              },
              { title: "Size", kind: "number", cell: (row) => bytes(row.bytes) },
              { title: "Priority", kind: "number", cell: (row) => row.priority },
              { title: "Deliveries", kind: "number", cell: (row) => row.deliveries },
              (state === "leased" || state === "delayed") && {
                title: state === "leased" ? "Lease ends in" : "Ready in",
                kind: "number",
                cell: (row) => duration(row.waitMs ?? 0),
              },
            ]}
          />
          <CursorPager route={route} next={next} />
        </>
      )}
    </Loaded>
  );
}
