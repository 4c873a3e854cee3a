// Tables and pagination links.

import type { ComponentChildren } from "preact";
import type { Listing, Page } from "../api";
import { count } from "../format";
import { type Polled, usePolled } from "../polling";
import type { Route } from "../route";
import { Filter } from "./forms";
import { Loaded } from "./notices";

/** A `number` column is right-aligned. A `wide` column fills the remaining width and wraps. */
export type Column<Row> = [
  title: string,
  cell: (row: Row, index: number) => ComponentChildren,
  kind?: "number" | "wide",
];

type Props<Row> = {
  label: string;
  rows: Row[];
  columns: (Column<Row> | false)[];
  /**
   * Identifies a row, so that focus stays on the same row when the rows change. Defaults to the
   * row's index.
   */
  id?: (row: Row, index: number) => string | number;
  empty?: ComponentChildren;
};

export function Table<Row>({ label, rows, id = (_, index) => index, empty, ...props }: Props<Row>) {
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
            {columns.map(([title, , kind]) => (
              <th key={title} scope="col" class={kind}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={id(row, index)}>
              {columns.map(([title, cell, kind]) => (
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

type PagedProps<Row> = Omit<Props<Row>, "rows" | "empty"> & { route: Route; from: Polled<Page<Row>> };

/** Shows the page selected by the `from` parameter. `empty` returns the text for an empty page. */
export function PagedTable<Row>(props: PagedProps<Row> & { empty: (page: Page<Row>) => string }) {
  return (
    <Loaded from={props.from}>
      {(page) => (
        <>
          <Table {...props} rows={page.rows} empty={props.empty(page)} />
          <CursorPager route={props.route} next={page.next} />
        </>
      )}
    </Loaded>
  );
}

/** The number of rows per page in a list of known length. */
export const PAGE_ROWS = 50;

type CatalogProps<Row> = { route: Route; call: string; children: (page: Listing<Row>) => ComponentChildren };

/** Shows one page of queues or topics, with a name filter above and pagination links below. */
export function Catalog<Row>({ route, call, children }: CatalogProps<Row>) {
  const request = { filter: route.get("filter"), offset: route.number("offset") };
  const listing = usePolled<Listing<Row>>(call, request, { everyMs: 3_000 });
  return (
    <>
      <Filter route={route} label="Name contains" />
      <Loaded from={listing}>{children}</Loaded>
      {listing.data && <OffsetPager route={route} total={listing.data.total} />}
    </>
  );
}

/** Links to the previous and next pages, using the `offset` parameter. */
export function OffsetPager({ route, total }: { route: Route; total: number }) {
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

/** Links to the first and next pages, using the `from` parameter. */
export function CursorPager({ route, next }: { route: Route; next: string | null }) {
  return (
    <p class="row">
      {route.get("from") !== undefined && <a href={route.with({ from: null })}>First page</a>}
      {next !== null && <a href={route.with({ from: next })}>Next page</a>}
    </p>
  );
}
