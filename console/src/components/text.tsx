// Renders user-supplied names and values. They can hold any bytes, and are always shown as text.

import { useState } from "preact/hooks";
import type { Excerpt } from "../api";
import { bytes, sentence } from "../format";

/** Matches control characters, bidirectional controls, and bytes that are not valid UTF-8. */
const INVISIBLE = /([^\P{Cc}\t\n]|\p{Bidi_Control}|[\uF780-\uF7FF])/u;
/** Values up to this size are shown on the page. Larger values are downloaded as files. */
const SHOWN_BYTES_MAX = 1 << 20;

export function Name({ text }: { text: string }) {
  const parts = text
    .split(INVISIBLE)
    .map((part, at) => (at % 2 ? <mark key={at}>{escaped(part)}</mark> : part));
  return <bdi>{text === "" ? <i>(empty)</i> : parts}</bdi>;
}

function escaped(character: string): string {
  const code = character.charCodeAt(0);
  const hex = (number: number) => number.toString(16).padStart(2, "0");
  return code < 0x80 || code >= 0xf780 ? `\\x${hex(code & 0xff)}` : `\\u{${hex(code)}}`;
}

/** Returns whether a text field would preserve the text exactly. */
export function isEditable(text: string): boolean {
  return !/[\r\0\uF780-\uF7FF]/.test(text);
}

/** Decodes a blob as UTF-8. Returns `undefined` if it is not valid UTF-8. */
export async function decode(blob: Blob): Promise<string | undefined> {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(await blob.arrayBuffer());
  } catch {
    return undefined;
  }
}

/** Shows a value. If it is truncated and `load` is given, a button loads the rest. */
export function Value({ value, load }: { value: Excerpt; load?: () => Promise<Blob> }) {
  const [whole, setWhole] = useState<{ of: string; text: string }>();
  const [error, setError] = useState("");
  const loaded = whole?.of === value.text ? whole.text : undefined;
  const show = async (blob: Blob) => {
    const text = blob.size <= SHOWN_BYTES_MAX ? await decode(blob) : undefined;
    text === undefined ? save(blob) : setWhole({ of: value.text, text });
  };
  const fail = (cause: Error) => setError(sentence(cause.message));
  return (
    <span class="value">
      <Name text={loaded ?? value.text} />
      {value.isCut && loaded === undefined && "… "}
      {value.isCut && loaded === undefined && load && (
        <button type="button" class="link" onClick={() => load().then(show).catch(fail)}>
          {value.bytes <= SHOWN_BYTES_MAX ? "Show" : "Download"} all {bytes(value.bytes)}
        </button>
      )}
      {error && <span role="alert"> {error}</span>}
    </span>
  );
}

function save(blob: Blob): void {
  const link = Object.assign(document.createElement("a"), {
    href: URL.createObjectURL(blob),
    download: "value",
  });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Converts a list of alternating names and values to pairs. */
export function pairs<Item>(items: Item[]): [Item, Item][] {
  return items.flatMap((item, at): [Item, Item][] => (at % 2 ? [[items[at - 1] as Item, item]] : []));
}
