// Renders user-supplied names and values. They can hold any bytes, and are always shown as text.

/** Matches control characters, bidirectional controls, and bytes that are not valid UTF-8. */
const INVISIBLE = /([^\P{Cc}\t\n]|\p{Bidi_Control}|[\uF780-\uF7FF])/u;

export function Name({ text }: { text: string }) {
  const parts = text
    .split(INVISIBLE)
    .map((part, at) => (at % 2 ? <mark key={at}>{escaped(part)}</mark> : part));
  return <bdi>{text === "" ? <i>(empty)</i> : parts}</bdi>;
}

/** Returns a name as a reader sees it on the page. */
export function asShown(text: string): string {
  const parts = text.split(INVISIBLE).map((part, at) => (at % 2 ? escaped(part) : part));
  return parts.join("").replace(/\s+/g, " ").trim();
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

/** Decodes a blob as UTF-8. Returns `null` if it is not valid UTF-8. */
export async function decode(blob: Blob): Promise<string | null> {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(await blob.arrayBuffer());
  } catch {
    return null;
  }
}

/** Returns whether some of the text is shown as escapes. */
export function isBinary(text: string): boolean {
  return INVISIBLE.test(text);
}

/** Returns the bytes that the text of an excerpt stands for. */
export function encode(text: string): Blob {
  const parts = text.split(/([\uF780-\uF7FF])/);
  return new Blob(parts.map((part, at) => (at % 2 ? Uint8Array.of(part.charCodeAt(0)) : part)));
}

/** Converts a list of alternating names and values to pairs. */
export function pairs<Item>(items: Item[]): [Item, Item][] {
  return items.flatMap((item, at): [Item, Item][] => (at % 2 ? [[items[at - 1] as Item, item]] : []));
}
