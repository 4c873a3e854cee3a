// The page for one queue message, with actions for dead letters.

import { download, type Excerpt, type MessageState, type Target, write } from "../api";
import { ActionButton, DestroyButton } from "../components/changes";
import { Badge, Facts, Heading, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { Table } from "../components/table";
import { Name, pairs } from "../components/text";
import { Value } from "../components/value";
import { useData } from "../data";
import { bytes, duration, NONE } from "../format";
import { hrefOf, type Route } from "../route";
import type { Queue } from "./queue";

export type Message = {
  id: string;
  shard: number;
  /** The ID that the producer gave the message. */
  jobId?: string | null;
  state: MessageState;
  priority: number;
  deliveries: number;
  waitMs: number | null;
  ttlMs: number | null;
  bytes: number;
  reason: Excerpt | null;
  payload: Excerpt | null;
  headers: Excerpt[];
};

export function MessagePage({ route }: { route: Route }) {
  const { target } = route;
  const request = { ...target, shard: route.number("shard"), id: route.get("id") ?? "" };
  const message = useData<Message>("message", request, 1_000);
  const queue = useData<Queue>("queue", target).reply;
  return (
    <>
      <Heading
        title={`Message ${request.id}`}
        detail={
          <>
            In the queue{" "}
            <TargetLink target={target} href={hrefOf("queue", target, { state: message.reply?.state })} />
          </>
        }
      >
        {message.reply && queue && (
          <DeadLetterActions target={target} queue={queue} message={message.reply} />
        )}
      </Heading>
      <Loaded from={message}>
        {(reply) => <MessageContent message={reply} load={() => download("message/download", request)} />}
      </Loaded>
    </>
  );
}

export function DeadLetterActions({
  target,
  queue,
  message,
}: {
  target: Target;
  queue: Queue;
  message: Message;
}) {
  if (message.state !== "dead") return null;

  const change = async (call: string, text: string) => {
    await write(call, { ...target, shard: message.shard, id: message.id });
    return <Outcome text={text} back={hrefOf("queue", target, { state: "dead" })} />;
  };
  const redrive = () => change("message/redrive", "The message is ready again.");
  const remove = () => change("message/remove", "The message is removed.");
  return (
    <>
      {queue.mayRedrive && <ActionButton label="Run again" kind="primary" onClick={redrive} />}
      {queue.mayPurge && (
        <DestroyButton label="Remove" title="Remove this message?" noun="message" onSubmit={remove}>
          <p>No worker gets it again, and it cannot be brought back.</p>
        </DestroyButton>
      )}
    </>
  );
}

export function Outcome({ text, back }: { text: string; back: string }) {
  return (
    <>
      {text} <a href={back}>Back to the queue</a>
    </>
  );
}

/** A message's state, payload and headers. `load` fetches the whole payload. */
export function MessageContent({ message, load }: { message: Message; load: () => Promise<Blob> }) {
  const state = <Badge kind={message.state === "dead" ? "bad" : undefined}>{message.state}</Badge>;
  const time = (ms: number | null) => (ms === null ? NONE : duration(ms));
  return (
    <>
      {message.reason && (
        <Notice kind="warning">
          <strong>Why it is dead:</strong> <Value value={message.reason} />
        </Notice>
      )}
      {message.jobId && (
        <p>
          Job ID: <Name text={message.jobId} />
        </p>
      )}
      <Facts
        facts={[
          ["State", state],
          ["Deliveries", message.deliveries],
          ["Priority", message.priority],
          ["Size", bytes(message.bytes)],
          [message.state === "leased" ? "Lease ends in" : "Ready in", time(message.waitMs)],
          ["Expires in", time(message.ttlMs)],
        ]}
      />
      <h2>Payload</h2>
      <div class="card">{message.payload && <Value value={message.payload} load={load} />}</div>
      <h2>Headers</h2>
      <Table
        label="Headers"
        rows={pairs(message.headers)}
        empty="No headers."
        columns={[
          ["Name", ([name]) => <Value value={name} />, "wide"],
          ["Value", ([, value]) => <Value value={value} />, "wide"],
        ]}
      />
    </>
  );
}
