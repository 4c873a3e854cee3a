// The page for one queue: its messages by state, their failure reasons, and its settings.

import { useRef } from "preact/hooks";
import {
  type Excerpt,
  type Expiry,
  type Gaps,
  type MessageState,
  type Page,
  type Target,
  write,
} from "../api";
import { ActionButton, confirmed, DeleteButton, DestroyButton, Redirect } from "../components/changes";
import { Field, type Values } from "../components/forms";
import { Badge, Facts, Heading, type Tab, Tabs } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { PagedTable } from "../components/table";
import { Name } from "../components/text";
import { Value } from "../components/value";
import { useData } from "../data";
import { bytes, count, counted, duration, expiryText } from "../format";
import { href, hrefOf, type Route } from "../route";
import { JobSearch } from "./job";
import type { Message } from "./message";
import { DeadMessages, reasonFilter } from "./redrive";

const STATES: MessageState[] = ["ready", "leased", "delayed", "dead"];
const WAIT_TITLES: { [State in MessageState]?: string } = { leased: "Lease ends in", delayed: "Ready in" };
/** The page shows a warning after this long without any sign of a worker. */
const IDLE_MS = 5_000;

type Counts = Record<MessageState, number>;

export type Queue = Gaps & {
  exists: boolean;
  /** The name of the queue to which this key belongs, if it is only a shard. */
  shardOf: string | null;
  expiry: Expiry;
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
  mayDelete: boolean;
};

export function QueuePage({ route }: { route: Route }) {
  const { target } = route;
  const queue = useData<Queue>("queue", target, 1_000);
  const { reply } = queue;
  if (reply?.shardOf != null) return <Redirect to={hrefOf("queue", { ...target, name: reply.shardOf })} />;

  const expiry = reply?.expiry ? `, ${expiryText(reply.expiry)}` : "";
  return (
    <>
      <Heading title={target.name} detail={`Queue in database ${target.database}${expiry}`}>
        {reply?.exists && <QueueActions target={target} queue={reply} />}
      </Heading>
      <Loaded from={queue}>{(reply) => <Content route={route} queue={reply} isOld={queue.isOld} />}</Loaded>
    </>
  );
}

function QueueActions({ target, queue }: { target: Target; queue: Queue }) {
  const toggle = async () => {
    await write("queue/pause", { ...target, paused: !queue.isPaused });
  };
  const purge = async (values: Values) => {
    const { removed } = await write<{ removed: number }>("queue/purge", confirmed(target, values));
    return `Removed ${counted(removed, "message")}.`;
  };
  return (
    <>
      {queue.mayConfigure && (
        <ActionButton label={queue.isPaused ? "Resume queue" : "Pause queue"} onClick={toggle} />
      )}
      {queue.mayPurge && (
        <DestroyButton label="Purge" title="Remove all messages?" noun="queue" onSubmit={purge}>
          <p>
            Ready, leased, delayed and dead messages of <Name text={target.name} /> are removed permanently.
            Its settings stay.
          </p>
          <Field label="Type the name of the queue" name="confirmation" />
        </DestroyButton>
      )}
      {queue.mayDelete && (
        <DeleteButton target={target} noun="queue" page="queue" contents="messages and settings" />
      )}
    </>
  );
}

function Content({ route, queue, isOld }: { route: Route; queue: Queue; isOld: boolean }) {
  const { target } = route;
  const { counts, schedule } = queue;
  const state = STATES.find((state) => state === route.get("state")) ?? "ready";
  const tabs = STATES.map((own): Tab => {
    const label = (
      <>
        {own} <strong>{count(counts[own])}</strong>
      </>
    );
    return [label, hrefOf("queue", target, { state: own }), own === state];
  });
  return (
    <>
      {!queue.exists && (
        <Notice kind="warning">This queue has no messages and no settings. Check its name.</Notice>
      )}
      {queue.isPaused && (
        <Notice kind="warning">
          This queue is paused. Producers can push, but workers receive no messages.
        </Notice>
      )}
      <div class="row spread">
        <Tabs label="States" tabs={tabs} />
        {!queue.isPaused && !isOld && <Workers counts={counts} />}
        {(queue.mayFind || queue.mayCancel) && <JobSearch target={target} />}
      </div>
      {state === "dead" && <DeadMessages route={route} dead={counts.dead} mayRedrive={queue.mayRedrive} />}
      <Messages route={route} state={state} />
      {schedule && <Schedule {...schedule} />}
      <h2>Settings</h2>
      <Facts facts={queue.settings.map(([name, value]) => [name, count(value)])} />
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
  return <Badge kind="warning">Ready, but no worker seems to take them</Badge>;
}

function Messages({ route, state }: { route: Route; state: MessageState }) {
  const request = { ...route.target, ...reasonFilter(route), state, from: route.get("from") };
  const page = useData<Page<Message>>("queue/messages", request, 2_000);
  const hasJobIds = page.reply?.rows.some((row) => row.jobId) ?? false;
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
      empty={`No such ${state} messages.`}
      columns={[
        ["Message", link],
        hasJobIds && ["Job ID", (row) => row.jobId && <Name text={row.jobId} />, "wide"],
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
