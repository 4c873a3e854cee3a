// Who may do what, and who was refused?

import type { JSX } from "preact";
import { Badge, Heading } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { count, dateTime, NONE } from "../format";
import { usePolled } from "../polling";

type User = { name: string; isEnabled: boolean; passwords: number | null; rights: string; managedBy: string };
type Refusal = {
  timeMs: number;
  count: number;
  user: string;
  reason: string;
  object: string;
  address: string;
};

export function UsersPage(): JSX.Element {
  const users = usePolled<{ users: User[]; refusals: Refusal[] }>("users", {}, { everyMs: 5_000 });
  const state = (user: User) => (user.isEnabled ? <Badge kind="good">on</Badge> : <Badge>off</Badge>);
  const refused = ({ reason, object }: Refusal) => (reason === "auth" ? "login" : `${reason} ${object}`);
  return (
    <>
      <Heading title="Users" detail="Change them with a FlinUser, flin user or ACL SETUSER." />
      <Loaded from={users}>
        {({ users, refusals }) => (
          <>
            <Table
              label="Users"
              rows={users}
              id={(user) => user.name}
              columns={[
                { title: "User", kind: "wide", cell: (user) => <Name text={user.name} /> },
                { title: "State", cell: state },
                {
                  title: "Passwords",
                  cell: (user) => user.passwords ?? <Badge kind="warning">none needed</Badge>,
                },
                { title: "Rights", kind: "wide", cell: (user) => <Name text={user.rights} /> },
                { title: "Managed by", kind: "wide", cell: (user) => <Name text={user.managedBy || NONE} /> },
              ]}
            />
            <h2>Refused by this node</h2>
            <Table
              label="Refusals"
              rows={refusals}
              id={(_, at) => at}
              empty="No refusals."
              columns={[
                { title: "Last time", cell: (row) => dateTime(row.timeMs) },
                { title: "User", kind: "wide", cell: (row) => <Name text={row.user} /> },
                { title: "What", kind: "wide", cell: (row) => <Name text={refused(row)} /> },
                { title: "Client", cell: (row) => row.address },
                { title: "Times", kind: "number", cell: (row) => count(row.count) },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
