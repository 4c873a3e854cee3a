// Every view has a URL of the form `#/page?parameter=value`. The route is in the fragment, so that
// the console works under any proxy path.

import { useEffect, useState } from "preact/hooks";
import type { Target } from "./api";

export type Parameters = Record<string, string | number | null | undefined>;

/** The number of earlier pages that a URL remembers. */
const TRAIL_MAX = 20;

export class Route {
  readonly page: string;
  private readonly parameters: URLSearchParams;

  constructor(hash: string) {
    const [, page = "", query = ""] = /^#\/([^?]*)\??(.*)$/s.exec(hash) ?? [];
    this.page = page;
    this.parameters = new URLSearchParams(query);
  }

  get(name: string): string | undefined {
    return this.parameters.get(name) ?? undefined;
  }

  number(name: string): number {
    return Math.max(0, Number.parseInt(this.get(name) ?? "", 10) || 0);
  }

  /** The key, queue or topic that the page shows. */
  get target(): Target {
    return { database: this.number("database"), name: this.get("name") ?? "" };
  }

  /** Identifies the page and its subject. Filtering and paging stay within a view. */
  get view(): string {
    return JSON.stringify([this.page, this.target, this.get("id")]);
  }

  /** The cursors of the pages before this one, as far as they are remembered. */
  get trail(): string[] {
    return new URLSearchParams(this.get("trail")).getAll("from");
  }

  /** Returns this page's URL with some parameters changed. A `null` value removes a parameter. */
  with(changes: Parameters): string {
    const trail = "from" in changes ? null : this.get("trail");
    return href(this.page, { ...Object.fromEntries(this.parameters), trail, ...changes });
  }

  /** Returns the URL of the page at a cursor. The first page has the empty cursor. */
  at(from: string, trail: string[]): string {
    const remembered = new URLSearchParams(trail.slice(-TRAIL_MAX).map((cursor) => ["from", cursor]));
    return this.with({ from: from || null, trail: remembered.toString() || null });
  }
}

export function href(page: string, parameters: Parameters = {}): string {
  const given = Object.entries(parameters).filter(
    ([name, value]) => value != null && !(name === "database" && Number(value) === 0),
  );
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return `#/${page}${query && `?${query}`}`;
}

/** Returns the URL of the page that shows a key of this type. */
export function hrefOf(type: string, { database, name }: Target, parameters: Parameters = {}): string {
  const page = { queue: "queue", topic: "topic", stream: "topic" }[type] ?? "key";
  return href(page, { database, name, ...parameters });
}

export function go(url: string): void {
  location.hash = url;
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    follow();
    return () => removeEventListener("hashchange", follow);
  }, []);
  return new Route(hash);
}
