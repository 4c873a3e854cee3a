// Every view has a URL of the form `#/page?parameter=value`. The route is in the fragment, so that
// the console works under any proxy path.

import { useEffect, useState } from "preact/hooks";
import type { Target } from "./api";

export type Parameters = Record<string, string | number | null | undefined>;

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

  /** Returns this page's URL with some parameters changed. A `null` value removes a parameter. */
  with(changes: Parameters): string {
    return href(this.page, { ...Object.fromEntries(this.parameters), ...changes });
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
