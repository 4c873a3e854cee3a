// Names and values of users. They are any bytes, and always stay text.

import { useState } from "preact/hooks";
import type { Excerpt } from "../api";
import { bytes, sentence } from "../format";

/** Control characters, those that reorder text, and the bytes that are not UTF-8. */
const INVISIBLE = /([^\P{Cc}\t\n]|\p{Bidi_Control}|[\uF780-\uF7FF])/u;
/** A value up to this size is shown in the page; a larger one is saved as a file. */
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

/** Whether a text field would return the text as it is. */
export function isEditable(text: string): boolean {
  return !/[\r\0\uF780-\uF7FF]/.test(text);
}

/** `undefined` if the bytes are not UTF-8. */
export async function decode(blob: Blob): Promise<string | undefined> {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(await blob.arrayBuffer());
  } catch {
    return undefined;
  }
}

/** A value, and a button for the rest of it if it is cut and can be loaded. */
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

/** Names and values in turn, as pairs. */
export function pairs<Item>(items: Item[]): [Item, Item][] {
  return items.flatMap((item, at): [Item, Item][] => (at % 2 ? [[items[at - 1] as Item, item]] : []));
}
