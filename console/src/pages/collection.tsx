// Shows and edits the elements of a hash, list, set or sorted set. All types share one table.

import { ApiError } from "../api";
import { changeKey, type Key, type Shown } from "../commands";
import { DestroyButton, DialogButton } from "../components/changes";
import { Field, Filter, type Values } from "../components/forms";
import { type Tab, Tabs } from "../components/layout";
import { PagedTable } from "../components/table";
import { isEditable, Name } from "../components/text";
import { Value } from "../components/value";
import { useLoader } from "../data";
import { counted, duration } from "../format";
import type { Route } from "../route";
import { type Collection, type Element, loadElements, type View } from "./elements";

type Props = { target: Key; collection: Collection };

export function Elements({ route, ...props }: Props & { route: Route }) {
  const { target, collection } = props;
  const { noun, titles, scan, range } = collection;
  const view: View = {
    from: route.get("from") ?? "0",
    isReversed: route.get("order") === "reverse",
    search: route.get("filter") ?? "",
  };
  const page = useLoader([target.type, view], () => loadElements(target, collection, view));
  const length = page.reply?.length;

  const order = (order: string | null) => route.with({ order, from: null, filter: null });
  const tabs: Tab[] = [
    ["From the start", order(null), !view.search && !view.isReversed],
    ["From the end", order("reverse"), !view.search && view.isReversed],
  ];
  return (
    <>
      <div class="row">
        {range && <Tabs label="Order" tabs={tabs} />}
        {scan && <Filter route={route} label={`Search ${noun}s`} />}
        {length !== undefined && <AddElement label={`Add ${noun}`} length={length} {...props} />}
        {length !== undefined && <span class="muted">{counted(length, noun)}</span>}
      </div>
      <PagedTable
        label="Elements"
        route={route}
        from={page}
        id={({ name, content }) => name.value.digest ?? `${name.value.text} ${content?.value.digest}`}
        empty={`No such ${noun}s.`}
        columns={[
          [titles[0], (row) => <Value {...row.name} />, scan ? "wide" : undefined],
          titles[1] !== undefined && [titles[1], (row) => row.content && <Value {...row.content} />, "wide"],
          target.type === "hash" && [
            "Expires in",
            (row) => row.ttlMs !== undefined && duration(row.ttlMs),
            "number",
          ],
          ["Actions", (element) => <Actions {...props} element={element} />],
        ]}
      />
    </>
  );
}

export function AddElement({ label, length, target, collection }: Props & { label: string; length: number }) {
  const { noun, get } = collection;
  const add = async ({ name = "", value = "" }: Values) => {
    const absent: Shown = get ? [[get[0], name], get[1]] : [[collection.length], length];
    try {
      await changeKey(target, [absent], [collection.add(name, value)]);
    } catch (cause) {
      const mayExist = get && cause instanceof ApiError && cause.status === 409;
      throw mayExist ? new Error(`this ${noun} exists already, or the key has been replaced`) : cause;
    }
  };
  return (
    <DialogButton label={label} title={label} action="Add" onSubmit={add}>
      {get && <Field label={collection.titles[0]} name="name" />}
      <ContentField collection={collection} />
    </DialogButton>
  );
}

function ContentField({ collection, initial }: { collection: Collection; initial?: string }) {
  const [, title] = collection.titles;
  return title ? <Field label={title} name="value" initial={initial} multiline={title === "Value"} /> : null;
}

/** An element's actions. Truncated text cannot be used in a command or saved again. */
function Actions({ target, collection, element }: Props & { element: Element }) {
  const { noun, titles, edit } = collection;
  const name = element.name.value;
  const content = element.content?.value;
  if (name.isCut) return null;

  const remove = () => changeKey(target, element.shown, collection.remove(name.text));
  const subject = (
    <p>
      {titles[0]} <Name text={name.text} />
    </p>
  );
  return (
    <div class="row">
      {edit && content && !content.isCut && isEditable(content.text) && (
        <DialogButton
          kind="link"
          label="Edit"
          title={`Edit the ${noun}`}
          action="Save"
          isEdit
          onSubmit={({ value = "" }) => changeKey(target, element.shown, [edit(name.text, value)])}
        >
          {subject}
          <ContentField collection={collection} initial={content.text} />
        </DialogButton>
      )}
      <DestroyButton kind="link" label="Remove" title={`Remove this ${noun}?`} noun={noun} onSubmit={remove}>
        {subject}
        {content && (
          <p>
            <Value value={content} />
          </p>
        )}
      </DestroyButton>
    </div>
  );
}
