// The parts that pages are made of.

import type { ComponentChildren, JSX } from "preact";
import { useEffect } from "preact/hooks";
import type { Target } from "../api";
import { Name } from "./text";

/** The heading of a page, which is also the title of its tab. The children are its actions. */
export function Heading(props: {
  title: string;
  detail?: ComponentChildren;
  children?: ComponentChildren;
}): JSX.Element {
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

/** Names with their values, as tiles or as a list. */
export function Facts(props: { facts: [string, ComponentChildren][]; asTiles?: boolean }): JSX.Element {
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

export type Tab = { label: ComponentChildren; href: string; isCurrent: boolean };

/** Links to the views of a page. */
export function Tabs({ label, tabs }: { label: string; tabs: Tab[] }): JSX.Element {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.href} href={tab.href} aria-current={tab.isCurrent ? "page" : undefined}>
          {tab.label}
        </a>
      ))}
    </nav>
  );
}

export function Badge(props: {
  kind?: "good" | "warning" | "bad";
  children: ComponentChildren;
}): JSX.Element {
  return <span class={`badge ${props.kind ?? ""}`}>{props.children}</span>;
}

/** A link with the name of a key, and its database unless that is 0. */
export function TargetLink({ target, href }: { target: Target; href: string }): JSX.Element {
  return (
    <>
      <a href={href}>
        <Name text={target.name} />
      </a>
      {target.database > 0 && <span class="muted"> db {target.database}</span>}
    </>
  );
}
