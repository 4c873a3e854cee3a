// The elements of a hash, list, set or sorted set: one table, and for each type the commands behind it.

import type { JSX } from "preact";
import { call, command, download, type Excerpt, type Target } from "../api";
import { DialogButton, Field, type Values } from "../components/forms";
import { Loaded } from "../components/notices";
import { CursorPager, PAGE_ROWS, Table } from "../components/table";
import { isEditable, pairs, Value } from "../components/text";
import { counted } from "../format";
import { usePolled } from "../polling";
import type { Route } from "../route";

/** A command without its key. */
type Words = [verb: string, ...rest: (string | number)[]];

/** `name` is a field, a member or an index; `value` is a value or a score. */
type Element = { name: Excerpt; value?: Excerpt };

type Collection = {
  /** What an element is called, and the titles of its name and its value. */
  noun: string;
  titles: [name: string, value?: string];
  length: string;
  /** Whether pages are those of a scan, which has a cursor, and not ranges. */
  isScanned?: boolean;
  /** Whether elements are named by their index. */
  isIndexed?: boolean;
  page: (from: number) => Words;
  /** Its reply is 0 if the element is there already. */
  add: (name: string, value: string) => Words;
  /** A change is made only while `get` returns the value that the page shows. */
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

type Props = { target: Target; collection: Collection; onChange: () => void };

function run<Reply>(target: Target, words: Words): Promise<Reply> {
  return call("key/command", command(target, ...words));
}

export function Elements(props: Omit<Props, "target"> & { route: Route; version: string }): JSX.Element {
  const { route, collection, version, onChange } = props;
  const { titles, isScanned, isIndexed } = collection;
  const [target, from] = [route.target, route.number("from")];
  const request = command(target, ...collection.page(from));
  const page = usePolled<unknown[]>("key/command", request, { version });
  const length = usePolled<number>("key/command", command(target, collection.length), { version }).data;
  const width = titles[1] && !isIndexed ? 2 : 1;
  /** Loads the string at this place of the page again, as a whole. */
  const load = (at: number) => () =>
    download("key/download", { ...request, path: isScanned ? [1, at] : [at] });
  return (
    <Loaded from={page}>
      {(reply) => {
        const [cursor, strings] = (isScanned ? reply : [undefined, reply]) as [
          Excerpt | undefined,
          Excerpt[],
        ];
        const index = (at: number) => ({ text: String(from + at), bytes: 0, isCut: false });
        const rows: Element[] =
          width === 2
            ? pairs(strings).map(([name, value]) => ({ name, value }))
            : strings.map((string, at) =>
                isIndexed ? { name: index(at), value: string } : { name: string },
              );
        const next = cursor ? Number(cursor.text) : from + rows.length < (length ?? 0) ? from + PAGE_ROWS : 0;
        return (
          <>
            <div class="row">
              <AddElement label={`Add ${collection.noun}`} {...{ target, collection, onChange }} />
              {length !== undefined && <span class="muted">{counted(length, collection.noun)}</span>}
            </div>
            <Table
              label="Elements"
              rows={rows}
              id={(row, at) => (row.name.isCut ? at : row.name.text)}
              columns={[
                {
                  title: titles[0],
                  kind: isIndexed ? undefined : "wide",
                  cell: (row, at) => <Value value={row.name} load={load(width * at)} />,
                },
                titles[1] !== undefined && {
                  title: titles[1],
                  kind: "wide",
                  cell: (row, at) =>
                    row.value && <Value value={row.value} load={load(width * at + width - 1)} />,
                },
                {
                  title: "Actions",
                  cell: (element) => <Actions {...{ target, collection, onChange, element }} />,
                },
              ]}
            />
            <CursorPager route={route} next={next ? String(next) : null} />
          </>
        );
      }}
    </Loaded>
  );
}

export function AddElement({ label, target, collection, onChange }: Props & { label: string }): JSX.Element {
  const add = async ({ name = "", value = "" }: Values) => {
    if ((await run(target, collection.add(name, value))) === 0) {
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

function ValueField({
  collection,
  initial,
}: {
  collection: Collection;
  initial?: string;
}): JSX.Element | null {
  const [, title] = collection.titles;
  return title ? <Field label={title} name="value" initial={initial} multiline={title === "Value"} /> : null;
}

/** What is cut cannot be named in a command, or be saved again. */
function Actions({ target, collection, onChange, element }: Props & { element: Element }): JSX.Element {
  const { noun, change, get, isIndexed } = collection;
  const [name, old] = [element.name.text, element.value?.text ?? ""];
  const isNamed = !(isIndexed ? element.value : element.name)?.isCut;
  const edit = async ({ value = "" }: Values) => {
    const expected = get && { words: command(target, get, name).words, value: old };
    if (change) await call("key/command", { ...command(target, ...change(name, value)), expected });
    onChange();
  };
  const remove = () => run(target, collection.remove(name, old)).then(onChange);
  return (
    <div class="row">
      {change && isNamed && !element.value?.isCut && isEditable(old) && (
        <DialogButton isQuiet label="Edit" title={`Edit the ${noun}`} action="Save" onSubmit={edit}>
          <ValueField collection={collection} initial={old} />
        </DialogButton>
      )}
      {isNamed && (
        <DialogButton
          isQuiet
          isDestructive
          label="Remove"
          title={isIndexed ? "Remove the first element with this value?" : `Remove this ${noun}?`}
          action={`Remove ${noun}`}
          onSubmit={remove}
        >
          <Value value={isIndexed && element.value ? element.value : element.name} />
        </DialogButton>
      )}
    </div>
  );
}
