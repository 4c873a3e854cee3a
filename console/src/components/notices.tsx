// Notices, and the states of a page's data.

import type { ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import { type Data, Paused } from "../data";
import { duration, sentence } from "../format";
import { Name } from "./text";

export type NoticeKind = "good" | "warning" | "bad";

/** A pinned notice stays in view while its section scrolls. */
export function Notice(props: { kind: NoticeKind; isPinned?: boolean; children: ComponentChildren }) {
  return (
    <div
      class={`notice ${props.kind} ${props.isPinned ? "pinned" : ""}`}
      role={props.kind === "bad" ? "alert" : "status"}
    >
      {props.children}
    </div>
  );
}

/** Shows data in one of four states: current, old with its age, denied, or failed. */
export function Loaded<Reply>(props: { from: Data<Reply>; children: (reply: Reply) => ComponentChildren }) {
  const { reply, isOld } = props.from;
  const gaps = (reply as { gaps?: string[] } | undefined)?.gaps ?? [];
  return (
    <div class={isOld ? "loaded old" : "loaded"}>
      <Status data={props.from} />
      {gaps.length > 0 && (
        <Notice kind="warning">
          <Name text={gaps.join(" ")} />
        </Notice>
      )}
      {reply !== undefined && props.children(reply)}
    </div>
  );
}

function Status({ data: { reply, error, ageMs, isOld } }: { data: Data<unknown> }) {
  const isPaused = useContext(Paused);
  if (!isOld) return reply === undefined ? <p class="muted loading">Loading…</p> : null;

  let cause = isPaused && reply !== undefined ? "Updates are paused." : "The node is slow to respond.";
  if (error) cause = sentence(error.message);
  const isFailure = error !== undefined && error.status !== 403 && error.status !== 404;
  return (
    <Notice kind={isFailure ? "bad" : "warning"} isPinned>
      <Name text={cause} /> {/* A screen reader must not repeat the notice every second. */}
      {reply !== undefined && <strong aria-live="off">What you see is {duration(ageMs)} old.</strong>}
    </Notice>
  );
}
