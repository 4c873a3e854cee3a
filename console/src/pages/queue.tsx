// The page for one queue: its messages by state, their failure reasons, and its settings.

import { useRef, useState } from "preact/hooks";
import { call, type Excerpt, type Gaps, type MessageState, type Page } from "../api";
import { DestroyButton, Field, useAction, type Values } from "../components/forms";
import { Button, Facts, Heading, type Tab, Tabs } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { PagedTable } from "../components/table";
import { Name, Value } from "../components/text";
import { bytes, count, counted, duration } from "../format";
import { usePolled } from "../polling";
import { href, hrefOf, type Route } from "../route";
import { JobSearch } from "./job";
import type { Message } from "./message";
import { DeadMessages } from "./redrive";

const STATES: MessageState[] = ["ready", "leased", "delayed", "dead"];
const WAIT_TITLES: { [State in MessageState]?: string } = { leased: "Lease ends in", delayed: "Ready in" };
/** The page shows a warning after this long without any sign of a worker. */
const IDLE_MS = 5_000;

type Counts = Record<MessageState, number>;

export type Queue = Gaps & {
  exists: boolean;
  counts: Counts;
  settings: [string, number][];
  isPaused: boolean;
  /** The payload is `null` if the user may not read payloads. */
  schedule: { cron: string; payload: Excerpt | null } | null;
  mayConfigure: boolean;
  mayFind: boolean;
  mayCancel: boolean;
  mayRedrive: boolean;
  mayPurge: boolean;
};

export function QueuePage({ route }: { route: Route }) {
  const { target } = route;
  const queue = usePolled<Queue>("queue", target, { everyMs: 1_000 });
  const state = STATES.find((state) => state === route.get("state")) ?? "ready";
  const [purged, setPurged] = useState<number>();
  const purge = async ({ confirmation }: Values) => {
    setPurged((await call<{ removed: number }>("queue/purge", { ...target, confirmation })).removed);
    queue.reload();
  };
  const setPaused = useAction((paused: boolean) =>
    call("queue/pause", { ...target, paused }).then(queue.reload),
  );
  const label = (counts: Counts, own: MessageState) => (
    <>
      {own} <strong>{count(counts[own])}</strong>
    </>
  );
  const tabs = (counts: Counts) =>
    STATES.map((own): Tab => [label(counts, own), hrefOf("queue", target, { state: own }), own === state]);
  return (
    <>
      <Heading title={target.name} detail={`Queue in database ${target.database}`}>
        {queue.data?.mayConfigure && queue.data.exists && (
          <Button
            label={queue.data.isPaused ? "Resume queue" : "Pause queue"}
            onClick={() => setPaused.run(!queue.data?.isPaused)}
          />
        )}
        {queue.data?.mayPurge && queue.data.exists && (
          <DestroyButton label="Purge" title="Remove all messages?" noun="queue" onSubmit={purge}>
            <p>
              Ready, leased, delayed and dead messages of <Name text={target.name} /> are removed for good.
              Its settings stay.
            </p>
            <Field label="Type the name of the queue" name="confirmation" />
          </DestroyButton>
        )}
      </Heading>
      {setPaused.notice}
      {purged !== undefined && <Notice kind="good">Removed {counted(purged, "message")}.</Notice>}
      <Loaded from={queue}>
        {({ exists, counts, settings, isPaused, schedule, mayFind, mayCancel, mayRedrive }) => (
          <>
            {!exists && (
              <Notice kind="warning">This queue has no messages and no settings. Check its name.</Notice>
            )}
            {isPaused ? (
              <Notice kind="warning">
                This queue is paused. Producers can push, but workers receive no messages.
              </Notice>
            ) : (
              <Workers counts={counts} />
            )}
            <Tabs label="States" tabs={tabs(counts)} />
            {state === "dead" && <DeadMessages route={route} dead={counts.dead} mayRedrive={mayRedrive} />}
            <Messages route={route} state={state} version={String(counts[state])} />
            {(mayFind || mayCancel) && <JobSearch target={target} />}
            {schedule && <Schedule {...schedule} />}
            <h2>Settings</h2>
            <Facts facts={settings.map(([name, value]) => [name, count(value)])} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Schedule({ cron, payload }: NonNullable<Queue["schedule"]>) {
  const hidden = <span class="muted">You do not have permission to see it.</span>;
  return (
    <>
      <h2>Schedule</h2>
      <Facts
        facts={[
          [
            "Cron expression (UTC)",
            <span key="cron" class="value">
              <Name text={cron} />
            </span>,
          ],
          ["Payload", payload ? <Value value={payload} /> : hidden],
        ]}
      />
    </>
  );
}

/** Warns if messages are waiting, but none has been seen to be leased or removed. */
function Workers({ counts }: { counts: Counts }) {
  const last = useRef({ ready: counts.ready, activeAt: performance.now() });
  const isActive = counts.ready === 0 || counts.leased > 0 || counts.ready < last.current.ready;
  last.current = { ready: counts.ready, activeAt: isActive ? performance.now() : last.current.activeAt };
  if (performance.now() - last.current.activeAt < IDLE_MS) return null;
  return <Notice kind="warning">Messages are waiting, and no worker seems to take them.</Notice>;
}

function Messages({ route, state, version }: { route: Route; state: MessageState; version: string }) {
  const request = { ...route.target, state, reason: route.get("reason"), from: route.get("from") };
  const page = usePolled<Page<Message>>("queue/messages", request, { everyMs: 5_000, version });
  const wait = WAIT_TITLES[state];
  const link = ({ id, shard }: Message) => <a href={href("message", { ...route.target, shard, id })}>{id}</a>;
  const payload = (row: Message) =>
    row.payload ? <Name text={row.payload.text} /> : <span class="muted">Open the message to see it.</span>;
  return (
    <PagedTable
      label="Messages"
      route={route}
      from={page}
      id={(row) => `${row.shard} ${row.id}`}
      empty={({ next, gaps }) =>
        next !== null || gaps.length ? "No such messages found so far." : `No such ${state} messages.`
      }
      columns={[
        ["Message", link],
        state === "dead" && ["Reason", (row) => <Name text={row.reason?.text ?? ""} />, "wide"],
        ["Payload begins with", (row) => <span class="value">{payload(row)}</span>, "wide"],
        ["Size", (row) => bytes(row.bytes), "number"],
        ["Priority", (row) => row.priority, "number"],
        ["Deliveries", (row) => row.deliveries, "number"],
        wait !== undefined && [wait, (row) => duration(row.waitMs ?? 0), "number"],
      ]}
    />
  );
}
