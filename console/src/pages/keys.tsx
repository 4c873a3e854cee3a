// The page for browsing keys by prefix, as a tree with one level shown at a time.

import type { Page } from "../api";
import { DialogButton } from "../components/changes";
import { Field, type Values, withValues } from "../components/forms";
import { Badge, Button, Heading } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { PagedTable } from "../components/table";
import { Name } from "../components/text";
import { reloadAll, useData } from "../data";
import { bytes, count, duration } from "../format";
import { go, href, hrefOf, type Route } from "../route";

type Row = { name: string; type: string; ttlMs: number | null; bytes: number };
type Size = { keys: number; bytes: number };
/** The sizes under a prefix. They are lower bounds unless the scan was complete. */
type Usage = Size & { folders: (Size & { name: string })[]; isComplete: boolean };

export function KeysPage({ route }: { route: Route }) {
  const database = route.number("database");
  const prefix = route.get("prefix") ?? "";
  const delimiter = route.get("delimiter") ?? ":";
  const page = useData<Page<Row>>("keys", { database, prefix, delimiter, from: route.get("from") }, 5_000);
  const usage = useData<Usage>("keys/usage", { database, prefix, delimiter }, 15_000);
  const atLeast = usage.reply?.isComplete ? "" : "≥ ";
  const sizes = new Map(usage.reply?.folders.map((folder) => [folder.name, folder]));
  const folderSize = (row: Row, format: (size: Size) => string) => {
    const size = sizes.get(row.name);
    return row.type === "folder" && size !== undefined && atLeast + format(size);
  };
  const folders = delimiter ? prefix.split(delimiter).slice(0, -1) : [];
  const parent = folders.map((folder) => folder + delimiter).join("");
  const below = (prefix: string) => route.with({ prefix, from: null });
  const literalStart = prefix.replace(/[*?].*/s, "");
  const link = ({ name, type }: Row) => (
    <a href={type === "folder" ? below(name) : hrefOf(type, { database, name })}>
      <Name text={name.slice(parent.length) || name} />
    </a>
  );
  const show = (values: Values) => {
    go(href("keys", values));
    reloadAll();
  };
  return (
    <>
      <Heading title="Keys">
        <Button label="Refresh" onClick={reloadAll} />
        <DialogButton
          label="Open or create a key"
          title="Open or create a key"
          action="Open"
          onSubmit={async ({ name = "" }) => go(hrefOf("key", { database, name }))}
        >
          <Field label="Name" name="name" initial={prefix} />
        </DialogButton>
      </Heading>
      <form class="row" onSubmit={withValues(show)}>
        <Field label="Names begin with" name="prefix" type="search" initial={prefix} />
        <Field label="Delimiter" name="delimiter" initial={delimiter} maxLength={1} size={2} />
        <Field label="Database" name="database" type="number" initial={database} min={0} max={15} />
        <button type="submit">Show</button>
      </form>
      <nav class="row path" aria-label="Folders">
        <a href={below("")}>All keys</a>
        {folders.map((folder, at) => {
          const path = folders.slice(0, at + 1).join(delimiter) + delimiter;
          return (
            <a key={path} href={below(path)}>
              <Name text={folder + delimiter} />
            </a>
          );
        })}
      </nav>
      {page.reply?.rows.length === 0 && literalStart !== prefix && (
        <Notice kind="warning">
          This is a prefix and not a pattern, so * and ? stand for themselves.{" "}
          <a href={below(literalStart)}>
            Show the keys that begin with <Name text={literalStart} />
          </a>
        </Notice>
      )}
      <PagedTable
        label="Keys"
        route={route}
        from={page}
        id={(row) => row.name}
        empty="No keys."
        columns={[
          ["Name", link, "wide"],
          ["Type", (row) => (row.type === "folder" ? "folder" : <Badge>{row.type}</Badge>)],
          ["Keys", (row) => folderSize(row, (size) => count(size.keys)), "number"],
          [
            "Size",
            (row) =>
              row.type === "folder" ? folderSize(row, (size) => bytes(size.bytes)) : bytes(row.bytes),
            "number",
          ],
          ["Expires in", (row) => row.ttlMs !== null && duration(row.ttlMs), "number"],
        ]}
      />
      {page.reply && page.reply.rows.length > 0 && (
        <Loaded from={usage}>
          {({ keys, bytes: size, isComplete }) => (
            <p>
              Keys: {atLeast + count(keys)}. Size: {atLeast + bytes(size)}. Measured {duration(usage.ageMs)}{" "}
              ago.
              {!isComplete && " Only some of the keys were measured: flin du measures all of them."}
            </p>
          )}
        </Loaded>
      )}
    </>
  );
}
