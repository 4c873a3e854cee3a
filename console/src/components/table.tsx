// Tables and pagination links.

import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import type { Listing, Page, Rows } from "../api";
import { type Data, useData } from "../data";
import { count } from "../format";
import type { Route } from "../route";
import { Filter } from "./forms";
import { Loaded } from "./notices";

/**
 * A `number` column is right-aligned. A `wide` column fills the remaining width and wraps. A `short`
 * column wraps too, but leaves that width to the others.
 */
export type Column<Row> = [
  title: string,
  cell: (row: Row, index: number) => ComponentChildren,
  kind?: "number" | "wide" | "short",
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

type LoadedProps<Row> = Omit<Props<Row>, "rows" | "empty"> & { empty: string };

/** Shows the rows of a reply. `empty` is only claimed if the reply is complete. */
export function LoadedTable<Row>(props: LoadedProps<Row> & { from: Data<Rows<Row> & Partial<Page<Row>>> }) {
  return (
    <Loaded from={props.from}>
      {({ rows, gaps, next }) => (
        <Table {...props} rows={rows} empty={gaps.length > 0 || next ? "None found so far." : props.empty} />
      )}
    </Loaded>
  );
}

/** Shows the page selected by the `from` parameter. */
export function PagedTable<Row>(props: LoadedProps<Row> & { route: Route; from: Data<Page<Row>> }) {
  return (
    <>
      <LoadedTable {...props} />
      <CursorPager route={props.route} page={props.from} />
    </>
  );
}

/** The number of rows per page in a list of known length. */
export const PAGE_ROWS = 50;

type CatalogProps<Row> = {
  route: Route;
  call: string;
  children: (page: Data<Listing<Row>>) => ComponentChildren;
};

/** Shows one page of queues or topics, with a name filter above and pagination links below. */
export function Catalog<Row>({ route, call, children }: CatalogProps<Row>) {
  const listing = useData<Listing<Row>>(call, {
    filter: route.get("filter"),
    offset: route.number("offset"),
  });
  const total = useRef(0);
  total.current = listing.reply?.total ?? total.current;
  return (
    <>
      <Filter route={route} label="Name contains" />
      {children(listing)}
      <OffsetPager route={route} total={total.current} />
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
      <PageLink
        label="Previous page"
        href={offset > 0 && route.with({ offset: Math.max(0, offset - PAGE_ROWS) })}
      />
      <PageLink label="Next page" href={end < total && route.with({ offset: end })} />
    </p>
  );
}

/** Links to the first, previous and next pages, using the `from` parameter. */
function CursorPager({ route, page }: { route: Route; page: Data<Page<unknown>> }) {
  const from = route.get("from") ?? "";
  const next = page.reply?.next;
  const previous = route.trail.at(-1);

  // Once shown, the links stay while the next page loads, so that they keep the focus.
  const isNeeded = useRef(false);
  if (page.reply || from) isNeeded.current = Boolean(from || next);
  if (!isNeeded.current) return null;
  return (
    <p class="row">
      <PageLink label="First page" href={from !== "" && route.at("", [])} />
      <PageLink
        label="Previous page"
        href={previous !== undefined && route.at(previous, route.trail.slice(0, -1))}
      />
      <PageLink label="Next page" href={next != null && route.at(next, [...route.trail, from])} />
    </p>
  );
}

/** A link that is plain text while it leads nowhere, but remains the same element. */
function PageLink({ label, href }: { label: string; href: string | false }) {
  const attributes = href ? { href, tabIndex: 0 } : { class: "muted", tabIndex: -1 };
  return <a {...attributes}>{label}</a>;
}
