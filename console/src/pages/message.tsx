// The page for one queue message, with actions for dead letters.

import { useState } from "preact/hooks";
import { call, download, type Excerpt, type MessageState } from "../api";
import { DestroyButton, useAction } from "../components/forms";
import { Badge, Button, Facts, Heading, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { Table } from "../components/table";
import { pairs, Value } from "../components/text";
import { bytes, duration, NONE } from "../format";
import { usePolled } from "../polling";
import { hrefOf, type Route } from "../route";
import type { Queue } from "./queue";

export type Message = {
  id: string;
  shard: number;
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
  const message = usePolled<Message>("message", request);
  const queue = usePolled<Queue>("queue", target).data;
  const [outcome, setOutcome] = useState<{ id: string; text: string }>();
  const change = (name: string, text: string) =>
    call(name, request).then(() => setOutcome({ id: request.id, text }));
  const redrive = useAction(() => change("message/redrive", "The message is ready again."));
  const remove = () => change("message/remove", "The message is removed.");
  const isChanged = outcome?.id === request.id;
  const isDead = message.data?.state === "dead" && !isChanged;
  const back = hrefOf("queue", target, { state: message.data?.state });
  return (
    <>
      <Heading
        title={`Message ${request.id}`}
        detail={
          <>
            In the queue <TargetLink target={target} href={back} />
          </>
        }
      >
        {isDead && queue?.mayRedrive && <Button label="Run again" kind="primary" onClick={redrive.run} />}
        {isDead && queue?.mayPurge && (
          <DestroyButton label="Remove" title="Remove this message?" noun="message" onSubmit={remove}>
            <p>No worker gets it again, and it cannot be brought back.</p>
          </DestroyButton>
        )}
      </Heading>
      {redrive.notice}
      {isChanged ? (
        <Notice kind="good">
          {outcome.text} <a href={back}>Back to the queue</a>
        </Notice>
      ) : (
        <Loaded from={message}>
          {(data) => <MessageContent message={data} load={() => download("message/download", request)} />}
        </Loaded>
      )}
    </>
  );
}

/** A message's state, payload and headers. `load` fetches the whole payload. */
export function MessageContent({
  message,
  load,
}: {
  message: Omit<Message, "shard">;
  load: () => Promise<Blob>;
}) {
  const state = <Badge kind={message.state === "dead" ? "bad" : undefined}>{message.state}</Badge>;
  const time = (ms: number | null) => (ms === null ? NONE : duration(ms));
  return (
    <>
      {message.reason && (
        <Notice kind="warning">
          <strong>Why it is dead:</strong> <Value value={message.reason} />
        </Notice>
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
