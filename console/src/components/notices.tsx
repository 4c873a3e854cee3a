// Notices that a page's data is loading, is incomplete, or could not be loaded.

import type { ComponentChildren } from "preact";
import { sentence } from "../format";
import type { Polled } from "../polling";
import { Name } from "./text";

export function Notice(props: { kind: "good" | "warning" | "bad"; children: ComponentChildren }) {
  return (
    <div class={`notice ${props.kind}`} role={props.kind === "bad" ? "alert" : "status"}>
      {props.children}
    </div>
  );
}

/**
 * Shows a call's error and gaps above its data, so that an incomplete page never looks complete.
 */
export function Loaded<Reply>(props: { from: Polled<Reply>; children: (data: Reply) => ComponentChildren }) {
  const { data, error } = props.from;
  const gaps = (data as { gaps?: string[] } | undefined)?.gaps ?? [];
  return (
    <>
      {error && (
        <Notice kind={error.status === 403 || error.status === 404 ? "warning" : "bad"}>
          <Name text={sentence(error.message)} /> {data !== undefined && "What you see may be out of date."}
        </Notice>
      )}
      {gaps.length > 0 && <Notice kind="warning">{gaps.join(" ")}</Notice>}
      {data !== undefined ? props.children(data) : !error && <p class="muted loading">Loading…</p>}
    </>
  );
}
