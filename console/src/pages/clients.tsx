// Who is connected? The Redis clients of all nodes.

import type { JSX } from "preact";
import type { Listing } from "../api";
import { Filter } from "../components/forms";
import { Heading } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { count, duration, NONE } from "../format";
import { usePolled } from "../polling";
import type { Route } from "../route";

/** `line` is that of CLIENT LIST. */
type Client = { node: string; line: string };

const STATES: Record<string, string> = { b: "blocked", x: "in a transaction", P: "subscribed" };

function field({ line }: Client, name: string): string {
  const word = line.split(" ").find((word) => word.startsWith(`${name}=`));
  return word?.slice(name.length + 1) ?? "";
}

export function ClientsPage({ route }: { route: Route }): JSX.Element {
  const clients = usePolled<Listing<Client>>("clients", { filter: route.get("filter") });
  const text =
    (...names: string[]) =>
    (client: Client) => (
      <Name
        text={
          names
            .map((name) => field(client, name))
            .join(" ")
            .trim() || NONE
        }
      />
    );
  const seconds = (name: string) => (client: Client) => duration(1_000 * Number(field(client, name)));
  return (
    <>
      <Heading title="Clients" detail="Connections to the Redis ports of all nodes.">
        <button type="button" onClick={clients.reload}>
          Refresh
        </button>
      </Heading>
      <Filter route={route} label="Name, address or user contains" />
      <Loaded from={clients}>
        {({ rows, total }) => (
          <>
            {rows.length < total && (
              <p class="muted">
                {count(rows.length)} of {count(total)} are listed. Filter to see others.
              </p>
            )}
            <Table
              label="Clients"
              rows={rows}
              id={(_, at) => at}
              empty="No such clients."
              columns={[
                { title: "Name", kind: "wide", cell: text("name") },
                { title: "User", kind: "wide", cell: text("user") },
                { title: "Address", cell: text("addr") },
                { title: "Node", cell: (client) => client.node },
                { title: "Library", kind: "wide", cell: text("lib-name", "lib-ver") },
                { title: "Last command", cell: text("cmd") },
                { title: "State", cell: (client) => STATES[field(client, "flags")] ?? NONE },
                { title: "Idle", kind: "number", cell: seconds("idle") },
                { title: "Age", kind: "number", cell: seconds("age") },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
