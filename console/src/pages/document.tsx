// Shows a JSON document as a tree. `JSON.parse` would round large integers and reorder numeric
// names, so the tree is built from the document's text.

import { useMemo, useState } from "preact/hooks";
import type { Target } from "../api";
import { downloadValue } from "../commands";
import { Loaded } from "../components/notices";
import { Name } from "../components/text";
import { Value } from "../components/value";
import { intervalForSize, useLoader } from "../data";
import { bytes, counted, duration } from "../format";

/** A value with the name or index that it has in its parent. */
type Child = { label: string; text: string };

const SHOWN_CHILDREN = 100;
const SHOWN_CHARACTERS = 4_096;

export function Document({ target }: { target: Target }) {
  const [size, setSize] = useState(0);
  const load = async () => {
    const blob = await downloadValue(target, ["JSON.GET"]);
    setSize(blob.size);
    return blob.text();
  };
  const document = useLoader(null, load, intervalForSize(size));

  return (
    <Loaded from={document}>
      {(text) => (
        <>
          <p class="muted">
            {bytes(size)}, loaded {duration(document.ageMs)} ago
          </p>
          <div class="card tree">
            <Branch label="$" text={text} isOpen />
          </div>
        </>
      )}
    </Loaded>
  );
}

function Branch({ label, text, isOpen = false }: Child & { isOpen?: boolean }) {
  const [isExpanded, setExpanded] = useState(isOpen);
  const [shown, setShown] = useState(SHOWN_CHILDREN);
  const limit = isExpanded ? shown : 0;
  const parts = useMemo(
    () => (/^[[{]../su.test(text) ? split(text, limit) : new Blob([text])),
    [text, limit],
  );

  if (parts instanceof Blob) {
    const excerpt = {
      text: text.slice(0, SHOWN_CHARACTERS),
      bytes: parts.size,
      isCut: text.length > SHOWN_CHARACTERS,
    };
    return (
      <div>
        <Name text={label} />: <Value value={excerpt} load={async () => parts} />
      </div>
    );
  }

  const { children, count } = parts;
  return (
    <details open={isExpanded} onToggle={(event) => setExpanded(event.currentTarget.open)}>
      <summary>
        <Name text={label} />{" "}
        <span class="muted">{counted(count, text[0] === "[" ? "element" : "member")}</span>
      </summary>
      {children.map((child) => (
        <Branch key={child.label} {...child} />
      ))}
      {isExpanded && count > shown && (
        <button type="button" class="link" onClick={() => setShown(shown + SHOWN_CHILDREN)}>
          Show more
        </button>
      )}
    </details>
  );
}

/** Counts the children of a compact array or object that is not empty, and returns the first ones. */
function split(text: string, limit: number): { children: Child[]; count: number } {
  const children: Child[] = [];
  let count = 0;
  let depth = 0;
  let start = 1;
  let colon: number | undefined;

  for (let at = 1; at < text.length; at++) {
    const character = text[at];
    if (character === '"') {
      for (at++; text[at] !== '"' && at < text.length; at++) {
        if (text[at] === "\\") at++;
      }
    } else if (depth === 0 && (character === "," || at === text.length - 1)) {
      if (count < limit) {
        const label = colon === undefined ? String(count) : JSON.parse(text.slice(start, colon));
        children.push({ label, text: text.slice(colon === undefined ? start : colon + 1, at) });
      }
      count++;
      start = at + 1;
    } else if (depth === 0 && character === ":") {
      colon = at;
    } else if (character === "[" || character === "{") {
      depth++;
    } else if (character === "]" || character === "}") {
      depth--;
    }
  }
  return { children, count };
}
