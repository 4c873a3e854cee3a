// Shows the elements of a hash, list, set or sorted set. All types share one table, and each type
// supplies its own commands.

import { call, command, download, type Excerpt, run, type Target, type Words } from "../api";
import { DestroyButton, DialogButton, Field, type Values } from "../components/forms";
import { Loaded } from "../components/notices";
import { CursorPager, PAGE_ROWS, Table } from "../components/table";
import { isEditable, pairs, Value } from "../components/text";
import { counted } from "../format";
import { type Polled, usePolled } from "../polling";
import type { Route } from "../route";

/** `name` is a field, a member or an index, and `value` is a value or a score. */
type Element = { name: Excerpt; value?: Excerpt };

type Collection = {
  /** The noun for an element, and the column titles for its name and value. */
  noun: string;
  titles: [name: string, value?: string];
  length: string;
  /** Whether pages come from a cursor-based scan rather than from ranges. */
  isScanned?: boolean;
  /** Whether elements are identified by their index. */
  isIndexed?: boolean;
  page: (from: number) => Words;
  /** The command that adds an element. It replies 0 if the element already exists. */
  add: (name: string, value: string) => Words;
  /** The command that changes a value. It only runs if `get` still returns the displayed value. */
  change?: (name: string, value: string) => Words;
  get?: string;
  remove: (name: string, value: string) => Words;
};

export const COLLECTIONS: Record<string, Collection> = {
  hash: {
    noun: "field",
    titles: ["Field", "Value"],
    length: "HLEN",
    isScanned: true,
    page: (from) => ["HSCAN", from, "COUNT", PAGE_ROWS],
    add: (name, value) => ["HSETNX", name, value],
    change: (name, value) => ["HSET", name, value],
    get: "HGET",
    remove: (name) => ["HDEL", name],
  },
  list: {
    noun: "element",
    titles: ["Index", "Value"],
    length: "LLEN",
    isIndexed: true,
    page: (from) => ["LRANGE", from, from + PAGE_ROWS - 1],
    add: (_, value) => ["RPUSH", value],
    change: (index, value) => ["LSET", index, value],
    get: "LINDEX",
    remove: (_, value) => ["LREM", 1, value],
  },
  set: {
    noun: "member",
    titles: ["Member"],
    length: "SCARD",
    isScanned: true,
    page: (from) => ["SSCAN", from, "COUNT", PAGE_ROWS],
    add: (name) => ["SADD", name],
    remove: (name) => ["SREM", name],
  },
  zset: {
    noun: "member",
    titles: ["Member", "Score"],
    length: "ZCARD",
    page: (from) => ["ZRANGE", from, from + PAGE_ROWS - 1, "WITHSCORES"],
    add: (name, score) => ["ZADD", "NX", score, name],
    change: (name, score) => ["ZADD", "XX", score, name],
    remove: (name) => ["ZREM", name],
  },
};

/** The key that a page shows. `onChange` changes `version`, which makes the page reload the key. */
export type OpenKey = { target: Target; version: string; onChange: () => void };

type Props = OpenKey & { collection: Collection };

/** Runs a Redis command, and runs it again whenever the key's `version` changes. */
export function useCommand<Reply>({ target, version }: OpenKey, ...words: Words): Polled<Reply> {
  return usePolled("key/command", command(target, ...words), { version });
}

export function Elements({ route, ...props }: Props & { route: Route }) {
  const { target, collection } = props;
  const { titles, isScanned, isIndexed } = collection;
  const from = route.number("from");
  const words = collection.page(from);
  const page = useCommand<unknown[]>(props, ...words);
  const length = useCommand<number>(props, collection.length).data;
  const width = titles[1] && !isIndexed ? 2 : 1;
  /** Renders the string at index `at` of the page, with a way to load it in full. */
  const cell = (value: Excerpt, at: number) => {
    const request = { ...command(target, ...words), path: isScanned ? [1, at] : [at] };
    return <Value value={value} load={() => download("key/download", request)} />;
  };
  const table = (reply: unknown[]) => {
    const [cursor, strings] = (isScanned ? reply : [undefined, reply]) as [Excerpt | undefined, Excerpt[]];
    const index = (at: number) => ({ text: String(from + at), bytes: 0, isCut: false });
    const rows: Element[] =
      width === 2
        ? pairs(strings).map(([name, value]) => ({ name, value }))
        : strings.map((string, at) => (isIndexed ? { name: index(at), value: string } : { name: string }));
    const next = cursor ? Number(cursor.text) : from + rows.length < (length ?? 0) ? from + PAGE_ROWS : 0;
    return (
      <>
        <div class="row">
          <AddElement label={`Add ${collection.noun}`} {...props} />
          {length !== undefined && <span class="muted">{counted(length, collection.noun)}</span>}
        </div>
        <Table
          label="Elements"
          rows={rows}
          id={(row, at) => (row.name.isCut ? at : row.name.text)}
          columns={[
            [titles[0], (row, at) => cell(row.name, width * at), isIndexed ? undefined : "wide"],
            titles[1] !== undefined && [
              titles[1],
              (row, at) => row.value && cell(row.value, width * at + width - 1),
              "wide",
            ],
            ["Actions", (element) => <Actions {...props} element={element} />],
          ]}
        />
        <CursorPager route={route} next={next ? String(next) : null} />
      </>
    );
  };
  return <Loaded from={page}>{table}</Loaded>;
}

export function AddElement({ label, target, collection, onChange }: Props & { label: string }) {
  const add = async ({ name = "", value = "" }: Values) => {
    if ((await run(target, ...collection.add(name, value))) === 0) {
      throw new Error(`this ${collection.noun} exists already`);
    }
    onChange();
  };
  return (
    <DialogButton label={label} title={label} action="Add" onSubmit={add}>
      {!collection.isIndexed && <Field label={collection.titles[0]} name="name" />}
      <ValueField collection={collection} />
    </DialogButton>
  );
}

function ValueField({ collection, initial }: { collection: Collection; initial?: string }) {
  const [, title] = collection.titles;
  return title ? <Field label={title} name="value" initial={initial} multiline={title === "Value"} /> : null;
}

/** An element's actions. Truncated text cannot be used in a command or saved again. */
function Actions({ target, collection, onChange, element }: Props & { element: Element }) {
  const { noun, change, get, isIndexed } = collection;
  const [name, old] = [element.name.text, element.value?.text ?? ""];
  const isNamed = !(isIndexed ? element.value : element.name)?.isCut;
  const edit = async ({ value = "" }: Values) => {
    const expected = get && { words: command(target, get, name).words, value: old };
    if (change) await call("key/command", { ...command(target, ...change(name, value)), expected });
    onChange();
  };
  const question = isIndexed ? "Remove the first element with this value?" : `Remove this ${noun}?`;
  const remove = () => run(target, ...collection.remove(name, old)).then(onChange);
  return (
    <div class="row">
      {change && isNamed && !element.value?.isCut && isEditable(old) && (
        <DialogButton kind="link" label="Edit" title={`Edit the ${noun}`} action="Save" onSubmit={edit}>
          <ValueField collection={collection} initial={old} />
        </DialogButton>
      )}
      {isNamed && (
        <DestroyButton kind="link" label="Remove" title={question} noun={noun} onSubmit={remove}>
          <Value value={isIndexed && element.value ? element.value : element.name} />
        </DestroyButton>
      )}
    </div>
  );
}
