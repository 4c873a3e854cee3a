// The page for viewing and editing one key's value and expiry.

import type { Excerpt } from "../api";
import { changeKey, downloadValue, type Key, readKey } from "../commands";
import { ActionButton, DestroyButton, DialogButton, Redirect, useOpenDialog } from "../components/changes";
import { Field, type Values } from "../components/forms";
import { Button, Heading } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { decode, isEditable, Name } from "../components/text";
import { Value } from "../components/value";
import { reloadAll, useData, useLoader } from "../data";
import { bytes, expiryText } from "../format";
import { go, href, hrefOf, type Route } from "../route";
import { AddElement, Elements } from "./collection";
import { Document } from "./document";
import { COLLECTIONS } from "./elements";

/** The node accepts requests of up to 1 MiB, and an edit also sends the old value. */
const EDITED_BYTES_MAX = 256 << 10;
/** Slightly longer than an excerpt, so that the node can truncate at a character boundary. */
const PREVIEW_END = 4_099;

export function KeyPage({ route }: { route: Route }) {
  const { target } = route;
  const described = useData<Pick<Key, "type" | "expiry">>("key", target, 1_000);
  const key =
    described.reply?.type === "none" ? undefined : described.reply && { ...target, ...described.reply };
  return (
    <>
      <Heading
        title={target.name}
        detail={key && `${key.type} in database ${key.database}, ${expiryText(key.expiry)}`}
      >
        <Button label="Refresh" onClick={reloadAll} />
        {key && <KeyActions target={key} />}
      </Heading>
      <Loaded from={described}>
        {(reply) => <Content route={route} target={{ ...target, ...reply }} />}
      </Loaded>
    </>
  );
}

function Content({ route, target }: { route: Route; target: Key }) {
  const collection = COLLECTIONS[target.type];
  if (collection) return <Elements route={route} target={target} collection={collection} />;
  if (target.type === "string") return <StringValue target={target} />;
  if (target.type === "ReJSON-RL") return <Document target={target} />;
  if (target.type === "none") return <Create target={target} />;
  return <Redirect to={hrefOf(target.type, target)} />;
}

function KeyActions({ target }: { target: Key }) {
  const { database, name, expiry } = target;
  const expire = ({ seconds }: Values) =>
    changeKey(target, [[["PEXPIRETIME"], expiry?.atMs ?? -1]], [seconds ? ["EXPIRE", seconds] : ["PERSIST"]]);
  const remove = async () => {
    await changeKey(target, [], [["DEL"]]);
    go(href("keys", { database, prefix: name.slice(0, name.lastIndexOf(":") + 1) || null }));
    return <Name text={`Deleted the key ${name}.`} />;
  };
  return (
    <>
      <DialogButton label="Set expiry" title="Set the expiry" action="Save" isEdit onSubmit={expire}>
        <Field
          label="Seconds from now; empty for no expiry"
          name="seconds"
          type="number"
          initial={expiry ? Math.max(1, Math.ceil(expiry.inMs / 1_000)) : ""}
          min={1}
        />
      </DialogButton>
      <DestroyButton label="Delete" title="Delete this key?" noun="key" onSubmit={remove}>
        <p>
          <Name text={name} /> and its value are removed permanently.
        </p>
      </DestroyButton>
    </>
  );
}

function StringValue({ target }: { target: Key }) {
  const open = useOpenDialog();
  const start = useLoader(null, async (): Promise<Excerpt> => {
    const [excerpt, length] = await Promise.all([
      readKey<Excerpt>(target, ["GETRANGE", 0, PREVIEW_END]),
      readKey<number>(target, ["STRLEN"]),
    ]);
    return { ...excerpt, bytes: length };
  });
  const load = () => downloadValue(target, ["GET"]);

  const edit = async (value: Excerpt) => {
    const old = value.bytes <= EDITED_BYTES_MAX ? await load().then(decode) : null;
    if (old === null || !isEditable(old)) {
      throw new Error(
        `only text without carriage returns, up to ${bytes(EDITED_BYTES_MAX)}, can be edited here`,
      );
    }
    open({
      title: "Edit the value",
      action: "Save",
      isEdit: true,
      onSubmit: ({ value = "" }) => changeKey(target, [[["GET"], old]], [["SET", value, "KEEPTTL"]]),
      children: <Field label="Value" name="value" initial={old} multiline />,
    });
  };
  return (
    <Loaded from={start}>
      {(value) => (
        <>
          <p class="row">
            <ActionButton label="Edit value" onClick={() => edit(value)} />
            <span class="muted">{bytes(value.bytes)}</span>
          </p>
          <div class="card">
            <Value value={value} load={load} />
          </div>
        </>
      )}
    </Loaded>
  );
}

function Create({ target }: { target: Key }) {
  const create = ({ value = "" }: Values) => changeKey(target, [], [["SET", value]]);
  return (
    <>
      <Notice kind="warning">This key does not exist.</Notice>
      <div class="row">
        <DialogButton label="Create string" title="Create a string" action="Create" onSubmit={create}>
          <Field label="Value" name="value" multiline />
        </DialogButton>
        {Object.entries(COLLECTIONS).map(([type, collection]) => (
          <AddElement
            key={type}
            label={`Create ${type}`}
            length={0}
            target={target}
            collection={collection}
          />
        ))}
      </div>
    </>
  );
}
