// The page that shows the users' permissions and the requests that were denied.

import { Badge, Heading } from "../components/layout";
import { Loaded } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { useData } from "../data";
import { count, dateTime, NONE } from "../format";

type User = { name: string; isEnabled: boolean; passwords: number | null; rights: string; managedBy: string };
type Refusal = {
  timeMs: number;
  count: number;
  user: string;
  reason: string;
  object: string;
  address: string;
};

export function UsersPage() {
  const users = useData<User[]>("users");
  const refusals = useData<Refusal[]>("refusals");
  const state = (user: User) => (user.isEnabled ? <Badge kind="good">on</Badge> : <Badge>off</Badge>);
  const refused = ({ reason, object }: Refusal) => (reason === "auth" ? "login" : `${reason} ${object}`);
  return (
    <>
      <Heading title="Users" detail="Change them with a FlinUser, flin user or ACL SETUSER." />
      <Loaded from={users}>
        {(rows) => (
          <Table
            label="Users"
            rows={rows}
            id={(user) => user.name}
            columns={[
              ["User", (user) => <Name text={user.name} />, "wide"],
              ["State", state],
              ["Passwords", (user) => user.passwords ?? <Badge kind="warning">none needed</Badge>],
              ["Rights", (user) => <Name text={user.rights} />, "wide"],
              ["Managed by", (user) => <Name text={user.managedBy || NONE} />, "wide"],
            ]}
          />
        )}
      </Loaded>
      <h2>Refused by this node</h2>
      <Loaded from={refusals}>
        {(rows) => (
          <Table
            label="Refusals"
            rows={rows}
            empty="No refusals."
            columns={[
              ["Last time", (row) => dateTime(row.timeMs)],
              ["User", (row) => <Name text={row.user} />, "wide"],
              ["What", (row) => <Name text={refused(row)} />, "wide"],
              ["Client", (row) => row.address],
              ["Times", (row) => count(row.count), "number"],
            ]}
          />
        )}
      </Loaded>
    </>
  );
}
