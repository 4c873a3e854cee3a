// The Redis commands that read and change the elements of each type of collection.

import type { Excerpt, Gaps, Page } from "../api";
import { downloadValue, type Key, type Reply, readKey, type Shown, type Words } from "../commands";
import { PAGE_ROWS } from "../components/table";
import { pairs } from "../components/text";

/** A string on a page, with a way to load all of it. */
export type Cell = { value: Excerpt; load?: () => Promise<Blob> };

export type Element = {
  /** A field, a member or an index. */
  name: Cell;
  /** A value or a score. */
  content?: Cell;
  /** The time until a field expires. */
  ttlMs?: number;
  /** What must be unchanged for an edit or a removal to apply to exactly this element. */
  shown: Shown[];
};

export type Elements = Page<Element> & { length: number };
/** The part of a collection that a page shows. `from` is a rank, or the cursor of a scan. */
export type View = { from: string; isReversed: boolean; search: string };

export type Collection = {
  /** The noun for an element, and the column titles for its name and content. */
  noun: string;
  titles: [name: string, content?: string];
  length: string;
  /** The command that scans the elements by name. A list has none. */
  scan?: string;
  /** The command that reads a page by rank, if the elements are ordered. */
  range?: (first: number, last: number, isReversed: boolean) => Words;
  /** The read that returns one element, with its reply for a missing one. */
  get?: [verb: string, absent: Reply];
  add: (name: string, content: string) => Words;
  edit?: (name: string, content: string) => Words;
  remove: (name: string) => Words[];
};

export const COLLECTIONS: Record<string, Collection> = {
  hash: {
    noun: "field",
    titles: ["Field", "Value"],
    length: "HLEN",
    scan: "HSCAN",
    get: ["HGET", null],
    add: (name, value) => ["HSET", name, value],
    edit: (name, value) => ["HSETEX", "FXX", "KEEPTTL", "FIELDS", 1, name, value],
    remove: (name) => [["HDEL", name]],
  },
  list: {
    noun: "element",
    titles: ["Index", "Value"],
    length: "LLEN",
    range: (first, last, isReversed) =>
      isReversed ? ["LRANGE", -1 - last, -1 - first] : ["LRANGE", first, last],
    add: (_, value) => ["RPUSH", value],
    edit: (index, value) => ["LSET", index, value],
    remove: (index) => {
      // Redis only removes by value, so the element first gets a value that no other has.
      const marker = `removed:${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
      return [
        ["LSET", index, marker],
        ["LREM", Number(index) < 0 ? -1 : 1, marker],
      ];
    },
  },
  set: {
    noun: "member",
    titles: ["Member"],
    length: "SCARD",
    scan: "SSCAN",
    get: ["SISMEMBER", 0],
    add: (name) => ["SADD", name],
    remove: (name) => [["SREM", name]],
  },
  zset: {
    noun: "member",
    titles: ["Member", "Score"],
    length: "ZCARD",
    scan: "ZSCAN",
    range: (first, last, isReversed) => [isReversed ? "ZREVRANGE" : "ZRANGE", first, last, "WITHSCORES"],
    get: ["ZSCORE", null],
    add: (name, score) => ["ZADD", score, name],
    edit: (name, score) => ["ZADD", score, name],
    remove: (name) => [["ZREM", name]],
  },
};

/** The number of elements that one step of a search examines, and the number of steps for a page. */
const SEARCH_COUNT = 500;
const SEARCH_STEPS_MAX = 200;

export async function loadElements(key: Key, collection: Collection, view: View): Promise<Elements> {
  const length = await readKey<number>(key, [collection.length]);
  const { scan, range } = collection;

  let page: Omit<Page<Element>, "gaps"> = { rows: [], next: null };
  if (scan && (view.search || !range)) {
    page = await scanPage(key, collection, scan, view);
  } else if (range) {
    const first = Number(view.from);
    const words = range(first, first + PAGE_ROWS - 1, view.isReversed);
    const reply = await readKey<Excerpt[]>(key, words);
    const cells = toCells(key, words, [], reply);

    // An index identifies an element only while nothing moves, so a change checks the whole page.
    const shown: Shown[] = [
      [words, reply],
      [[collection.length], length],
    ];
    page.rows = collection.get ? namedElements(collection, cells) : indexedElements(cells, view, shown);
    page.next = first + PAGE_ROWS < length ? String(first + PAGE_ROWS) : null;
  }

  const { gaps } = key.type === "hash" ? await addExpiries(key, page.rows) : { gaps: [] };
  return { ...page, length, gaps };
}

async function scanPage(key: Key, collection: Collection, verb: string, { from, search }: View) {
  const pattern = `*${search.replace(/[\\*?[\]]/g, "\\$&")}*`;
  const options = search ? ["MATCH", pattern, "COUNT", SEARCH_COUNT] : ["COUNT", PAGE_ROWS];
  const rows: Element[] = [];
  let cursor = from;

  for (let step = 0; step < (search ? SEARCH_STEPS_MAX : 1) && rows.length < PAGE_ROWS; step++) {
    const words: Words = [verb, cursor, ...options];
    const [next, strings] = await readKey<[Excerpt, Excerpt[]]>(key, words);
    rows.push(...namedElements(collection, toCells(key, words, [1], strings)));
    cursor = next.text;
    if (cursor === "0") return { rows, next: null };
  }
  return { rows, next: cursor };
}

/** `path` leads to `strings` in the reply to `words`. */
function toCells(key: Key, words: Words, path: number[], strings: Excerpt[]): Cell[] {
  return strings.map((value, at) => ({
    value,
    load: () => downloadValue(key, words, [...path, at], value.digest),
  }));
}

function namedElements({ titles, get }: Collection, cells: Cell[]): Element[] {
  const read = (name: Cell): Words => [get?.[0] ?? "", name.value.text];
  if (titles[1] === undefined) return cells.map((name) => ({ name, shown: [[read(name), 1]] }));
  return pairs(cells).map(([name, content]) => ({ name, content, shown: [[read(name), content.value]] }));
}

/** A reversed list has negative indexes, which count from its end. */
function indexedElements(cells: Cell[], { from, isReversed }: View, shown: Shown[]): Element[] {
  return (isReversed ? cells.toReversed() : cells).map((content, at) => {
    const rank = Number(from) + at;
    const index = { text: String(isReversed ? -1 - rank : rank), bytes: 0, isCut: false };
    return { name: { value: index }, content, shown };
  });
}

async function addExpiries(key: Key, rows: Element[]): Promise<Gaps> {
  if (rows.length === 0) return { gaps: [] };
  try {
    const names = rows.map((row) => row.name.value.text);
    const ttls = await readKey<number[]>(key, ["HPTTL", "FIELDS", names.length, ...names]);
    rows.forEach((row, at) => {
      const ttlMs = ttls[at] ?? -1;
      if (ttlMs >= 0) row.ttlMs = ttlMs;
    });
    return { gaps: [] };
  } catch (cause) {
    return { gaps: [`The fields' expiry times are missing: ${(cause as Error).message}`] };
  }
}
