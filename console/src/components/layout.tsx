// The building blocks of pages.

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Target } from "../api";
import { Name } from "./text";

/** A page's heading, which also sets the browser tab's title. The children are page actions. */
export function Heading(props: { title: string; detail?: ComponentChildren; children?: ComponentChildren }) {
  useEffect(() => {
    document.title = `${props.title} · Flin`;
  }, [props.title]);
  return (
    <div class="heading">
      <div>
        <h1>
          <Name text={props.title} />
        </h1>
        {props.detail && <p class="muted">{props.detail}</p>}
      </div>
      <div class="row">{props.children}</div>
    </div>
  );
}

/** Shows name-value pairs as tiles or as a list. */
export function Facts(props: { facts: [string, ComponentChildren][]; asTiles?: boolean }) {
  return (
    <dl class={props.asTiles ? "tiles" : "facts"}>
      {props.facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export type Tab = [label: ComponentChildren, href: string, isCurrent: boolean];

/** Links to a page's views or, with `asMenu`, to the console's pages. */
export function Tabs({ label, tabs, asMenu }: { label: string; tabs: Tab[]; asMenu?: boolean }) {
  return (
    <nav class={asMenu ? undefined : "tabs"} aria-label={label}>
      {tabs.map(([label, href, isCurrent]) => (
        <a key={href} href={href} aria-current={isCurrent ? "page" : undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
}

export type ButtonKind = "link" | "primary" | "danger";

/** A button. Without `onClick`, it submits its form. */
export function Button(props: { label: string; kind?: ButtonKind; isBusy?: boolean; onClick?: () => void }) {
  // The second half of a double click is ignored, because it may hit what the first half revealed.
  const click = (event: MouseEvent) =>
    event.detail > 1 || props.isBusy ? event.preventDefault() : props.onClick?.();
  return (
    <button
      type={props.onClick ? "button" : "submit"}
      class={props.kind}
      aria-disabled={props.isBusy || undefined}
      onClick={click}
    >
      {props.label}
    </button>
  );
}

export function Badge(props: { kind?: "good" | "warning" | "bad"; children: ComponentChildren }) {
  return <span class={`badge ${props.kind ?? ""}`}>{props.children}</span>;
}

/** A link that shows a key's name, and its database unless that is database 0. */
export function TargetLink({ target, href }: { target: Target; href: string }) {
  return (
    <>
      <a href={href}>
        <Name text={target.name} />
      </a>
      {target.database > 0 && <span class="muted"> db {target.database}</span>}
    </>
  );
}
