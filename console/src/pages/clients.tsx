// The page that lists the Redis clients connected to all nodes.

import type { Listing } from "../api";
import { Filter } from "../components/forms";
import { Button, Heading } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { count, duration, NONE } from "../format";
import { usePolled } from "../polling";
import type { Route } from "../route";

/** `line` is the client's line in CLIENT LIST. */
type Client = { node: string; line: string };

const STATES: Record<string, string> = { b: "blocked", x: "in a transaction", P: "subscribed" };

function field({ line }: Client, name: string): string {
  const word = line.split(" ").find((word) => word.startsWith(`${name}=`));
  return word?.slice(name.length + 1) ?? "";
}

export function ClientsPage({ route }: { route: Route }) {
  const clients = usePolled<Listing<Client>>("clients", { filter: route.get("filter") });
  const text = (name: string) => (client: Client) => <Name text={field(client, name).trim() || NONE} />;
  const library = (client: Client) => `${field(client, "lib-name")} ${field(client, "lib-ver")}`.trim();
  const seconds = (name: string) => (client: Client) => duration(1_000 * Number(field(client, name)));
  return (
    <>
      <Heading title="Clients" detail="Connections to the Redis ports of all nodes.">
        <Button label="Refresh" onClick={clients.reload} />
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
              empty="No such clients."
              columns={[
                ["Name", text("name"), "wide"],
                ["User", text("user"), "wide"],
                ["Address", text("addr")],
                ["Node", (client) => client.node],
                ["Library", (client) => <Name text={library(client) || NONE} />, "wide"],
                ["Last command", text("cmd")],
                ["State", (client) => STATES[field(client, "flags")] ?? NONE],
                ["Idle", seconds("idle"), "number"],
                ["Age", seconds("age"), "number"],
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
