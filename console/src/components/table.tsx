// Tables, and the links between their pages.

import type { ComponentChildren, JSX } from "preact";
import { count } from "../format";
import type { Route } from "../route";

export type Column<Row> = {
  title: string;
  cell: (row: Row, index: number) => ComponentChildren;
  /** A `number` is aligned to the right, a `wide` column takes the spare room and wraps. */
  kind?: "number" | "wide";
};

type Props<Row> = {
  label: string;
  rows: Row[];
  columns: (Column<Row> | false)[];
  /** What tells rows apart, so that the focus stays with its row when they change. */
  id: (row: Row, index: number) => string | number;
  empty?: ComponentChildren;
};

export function Table<Row>({ label, rows, id, empty, ...props }: Props<Row>): JSX.Element {
  const columns = props.columns.filter((column) => column !== false);
  if (rows.length === 0) {
    return <p class="muted empty">{empty ?? "Nothing here."}</p>;
  }
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls sideways must be reachable by keyboard
    <section class="table" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th key={title} scope="col" class={kind}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={id(row, index)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind}>
                  {cell(row, index)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

/** The rows of a page of a list whose length is known. */
export const PAGE_ROWS = 50;

/** Links to the pages before and after, by the parameter `offset`. */
export function OffsetPager({ route, total }: { route: Route; total: number }): JSX.Element | null {
  const offset = route.number("offset");
  const end = Math.min(offset + PAGE_ROWS, total);
  if (offset === 0 && total <= PAGE_ROWS) return null;
  return (
    <p class="row">
      <span class="muted">
        {count(Math.min(offset + 1, total))} to {count(end)} of {count(total)}
      </span>
      {offset > 0 && <a href={route.with({ offset: Math.max(0, offset - PAGE_ROWS) })}>Previous page</a>}
      {end < total && <a href={route.with({ offset: end })}>Next page</a>}
    </p>
  );
}

/** Links to the first and the next page, by the parameter `from`. */
export function CursorPager({ route, next }: { route: Route; next: string | null }): JSX.Element {
  return (
    <p class="row">
      {route.get("from") !== undefined && <a href={route.with({ from: null })}>First page</a>}
      {next !== null && <a href={route.with({ from: next })}>Next page</a>}
    </p>
  );
}
