// The page for viewing and editing one key's value and expiry. It only uses Redis commands.

import { useEffect, useState } from "preact/hooks";
import { command, download, type Excerpt, run } from "../api";
import { DestroyButton, Dialog, DialogButton, Field, useAction, type Values } from "../components/forms";
import { Button, Heading } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { decode, isEditable, Name, Value } from "../components/text";
import { bytes, duration } from "../format";
import { go, href, hrefOf, type Route } from "../route";
import { AddElement, COLLECTIONS, Elements, type OpenKey, useCommand } from "./collection";
import { Document } from "./document";

/** The node accepts requests of up to 1 MiB, and an edit also sends the old value. */
const EDITED_BYTES_MAX = 256 << 10;
/** Slightly longer than an excerpt, so that the node can truncate at a character boundary. */
const PREVIEW_END = 4_099;

export function KeyPage({ route }: { route: Route }) {
  const { target } = route;
  const [changes, setChanges] = useState(0);
  const onChange = () => setChanges(changes + 1);
  const openKey = { target, version: String(changes), onChange };
  const type = useCommand<string>(openKey, "TYPE");
  const ttlMs = useCommand<number>(openKey, "PTTL").data ?? -1;
  const ownPage = type.data === undefined ? undefined : hrefOf(type.data, target);
  const isElsewhere = ownPage !== undefined && ownPage !== hrefOf("key", target);
  useEffect(() => {
    if (isElsewhere) location.replace(ownPage);
  }, [isElsewhere, ownPage]);

  const exists = type.data !== undefined && type.data !== "none";
  const expiry = ttlMs < 0 ? "no expiry" : `expires in ${duration(ttlMs)}`;
  const expire = ({ seconds }: Values) =>
    (seconds ? run(target, "EXPIRE", seconds) : run(target, "PERSIST")).then(onChange);
  const remove = () => run(target, "DEL").then(() => go(href("keys", { database: target.database })));
  return (
    <>
      <Heading
        title={target.name}
        detail={exists && `${type.data} in database ${target.database}, ${expiry}`}
      >
        <Button label="Refresh" onClick={onChange} />
        {exists && (
          <>
            <DialogButton label="Set expiry" title="Set the expiry" action="Save" onSubmit={expire}>
              <Field label="Seconds from now; empty for no expiry" name="seconds" type="number" min={1} />
            </DialogButton>
            <DestroyButton label="Delete" title="Delete this key?" noun="key" onSubmit={remove}>
              <p>
                <Name text={target.name} /> and its value are removed for good.
              </p>
            </DestroyButton>
          </>
        )}
      </Heading>
      <Loaded from={type}>
        {(type) => {
          const collection = COLLECTIONS[type];
          if (collection) return <Elements {...openKey} route={route} collection={collection} />;
          if (type === "string") return <StringValue {...openKey} />;
          if (type === "ReJSON-RL") return <Document key={openKey.version} {...openKey} />;
          return type === "none" && <Create {...openKey} />;
        }}
      </Loaded>
    </>
  );
}

function StringValue(openKey: OpenKey) {
  const { target, onChange } = openKey;
  const start = useCommand<Excerpt>(openKey, "GETRANGE", 0, PREVIEW_END);
  const length = useCommand<number>(openKey, "STRLEN").data;
  const [old, setOld] = useState<string>();
  const load = () => download("key/download", command(target, "GET"));
  const edit = useAction(async () => {
    const text = (length ?? 0) <= EDITED_BYTES_MAX ? await load().then(decode) : undefined;
    if (text === undefined || !isEditable(text)) {
      throw new Error(
        `only text without carriage returns, up to ${bytes(EDITED_BYTES_MAX)}, can be edited here`,
      );
    }
    setOld(text);
  });
  const save = async ({ value = "" }: Values) => {
    if ((await run(target, "SET", value, "IFEQ", old ?? "", "KEEPTTL")) === null) {
      throw new Error("somebody has changed the value meanwhile, so yours was not saved");
    }
    onChange();
  };
  return (
    <Loaded from={start}>
      {(value) => (
        <>
          <p class="row">
            <Button label="Edit value" onClick={edit.run} />
            {length !== undefined && <span class="muted">{bytes(length)}</span>}
          </p>
          {edit.notice}
          <div class="card">
            <Value value={{ ...value, bytes: length ?? value.bytes }} load={load} />
          </div>
          {old !== undefined && (
            <Dialog title="Edit the value" action="Save" onSubmit={save} onClose={() => setOld(undefined)}>
              <Field label="Value" name="value" initial={old} multiline />
            </Dialog>
          )}
        </>
      )}
    </Loaded>
  );
}

function Create(openKey: OpenKey) {
  const create = async ({ value = "" }: Values) => {
    if ((await run(openKey.target, "SET", value, "NX")) === null) {
      throw new Error("somebody has created the key meanwhile");
    }
    openKey.onChange();
  };
  return (
    <>
      <Notice kind="warning">This key does not exist.</Notice>
      <div class="row">
        <DialogButton label="Create string" title="Create a string" action="Create" onSubmit={create}>
          <Field label="Value" name="value" multiline />
        </DialogButton>
        {Object.entries(COLLECTIONS).map(([type, collection]) => (
          <AddElement key={type} label={`Create ${type}`} {...openKey} collection={collection} />
        ))}
      </div>
    </>
  );
}
