// The page that lists and counts the Redis clients connected to all nodes.

import type { Listing } from "../api";
import { Filter } from "../components/forms";
import { Button, Heading } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { reloadAll, useData } from "../data";
import { bytes, count, duration, NONE } from "../format";
import type { Route } from "../route";

/** `line` is the client's line in CLIENT LIST. */
type Client = { node: string; line: string };
type Count = [value: string, connections: number];
type Clients = Listing<Client> & { counts: Record<"name" | "user" | "host", Count[]> };

const STATES: Record<string, string> = { b: "blocked", x: "in a transaction", P: "subscribed" };

function field({ line }: Client, name: string): string {
  const word = line.split(" ").find((word) => word.startsWith(`${name}=`));
  return word?.slice(name.length + 1) ?? "";
}

export function ClientsPage({ route }: { route: Route }) {
  const clients = useData<Clients>("clients", { filter: route.get("filter") });
  return (
    <>
      <Heading title="Clients" detail="Connections to the Redis ports of all nodes.">
        <Button label="Refresh" onClick={reloadAll} />
      </Heading>
      <Filter route={route} label="Name, address, user or library contains" />
      <Loaded from={clients}>
        {({ rows, total, counts }) => (
          <>
            {total > 0 && (
              <div class="columns narrow">
                <Counts route={route} title="Name" rows={counts.name} />
                <Counts route={route} title="User" rows={counts.user} />
                <Counts route={route} title="Host" rows={counts.host} />
              </div>
            )}
            {rows.length < total && (
              <p class="muted">
                {count(rows.length)} of {count(total)} are listed. Filter to see others.
              </p>
            )}
            <ClientTable rows={rows} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Counts({ route, title, rows }: { route: Route; title: string; rows: Count[] }) {
  const link = ([value]: Count) =>
    value ? (
      <a href={route.with({ filter: value })}>
        <Name text={value} />
      </a>
    ) : (
      NONE
    );
  return (
    <Table
      label={`Connections by ${title.toLowerCase()}`}
      rows={rows}
      id={([value]) => value}
      columns={[
        [title, link, "wide"],
        ["Connections", ([, connections]) => count(connections), "number"],
      ]}
    />
  );
}

function ClientTable({ rows }: { rows: Client[] }) {
  const text = (name: string) => (client: Client) => <Name text={field(client, name) || NONE} />;
  const number = (name: string, format: (value: number) => string) => (client: Client) =>
    format(Number(field(client, name)));
  const seconds = (value: number) => duration(1_000 * value);
  const library = (client: Client) => `${field(client, "lib-name")} ${field(client, "lib-ver")}`.trim();
  return (
    <Table
      label="Clients"
      rows={rows}
      empty="No such clients."
      columns={[
        ["Name", text("name"), "wide"],
        ["User", text("user"), "wide"],
        ["Address", text("addr")],
        ["Node", (client) => client.node],
        ["Library", (client) => <Name text={library(client) || NONE} />, "wide"],
        ["Last command", text("cmd")],
        ["State", (client) => STATES[field(client, "flags")] ?? NONE],
        ["Idle", number("idle", seconds), "number"],
        ["Age", number("age", seconds), "number"],
        ["Commands", number("tot-cmds", count), "number"],
        ["Unsent", number("omem", bytes), "number"],
      ]}
    />
  );
}
