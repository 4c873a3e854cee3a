// Shows the beginning of a value, and the rest on request.

import { useState } from "preact/hooks";
import type { Excerpt } from "../api";
import { intervalForSize, useLoader } from "../data";
import { bytes } from "../format";
import { ActionButton } from "./changes";
import { Button } from "./layout";
import { Loaded } from "./notices";
import { decode, encode, isBinary, Name } from "./text";

/** Values up to this size are shown on the page. Larger values are downloaded as files. */
const SHOWN_BYTES_MAX = 1 << 20;

type Props = { value: Excerpt; load?: () => Promise<Blob> };

/** `load` fetches the whole value. */
export function Value({ value, load }: Props) {
  const [isExpanded, setExpanded] = useState(false);
  const canExpand = value.isCut && load && value.bytes <= SHOWN_BYTES_MAX;
  if (canExpand && isExpanded) return <WholeValue value={value} load={load} />;

  const size = bytes(value.bytes);
  const whole = value.isCut ? load : async () => encode(value.text);
  const canDownload = whole && (isBinary(value.text) || value.bytes > SHOWN_BYTES_MAX);
  return (
    <>
      <span class="value">
        <Name text={value.text} />
        {value.isCut && "… "}
      </span>
      {canExpand && <Button kind="link" label={`Show all ${size}`} onClick={() => setExpanded(true)} />}
      {canDownload && <DownloadButton size={size} load={whole} />}
    </>
  );
}

function WholeValue({ value, load }: Required<Props>) {
  const whole = useLoader(value.digest ?? "", () => load().then(decode), intervalForSize(value.bytes));
  return (
    <Loaded from={whole}>
      {(text) =>
        text === null ? (
          <p>
            This value is not text. <DownloadButton size={bytes(value.bytes)} load={load} />
          </p>
        ) : (
          <span class="value">
            <Name text={text} />
          </span>
        )
      }
    </Loaded>
  );
}

function DownloadButton({ size, load }: { size: string; load: () => Promise<Blob> }) {
  const save = async () => {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(await load());
    link.download = "value";
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
  };
  return <ActionButton kind="link" label={`Download all ${size}`} onClick={save} />;
}
