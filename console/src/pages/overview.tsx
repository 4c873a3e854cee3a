// The overview page: health, load, and the backlog in queues and topics.

import type { GroupBacklog, History, Overview, QueueBacklog, Rows, Target } from "../api";
import { LineChart, WindowTabs, windowOf } from "../components/charts";
import { Facts, Heading, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { LoadedTable } from "../components/table";
import { Name } from "../components/text";
import { type Data, useData } from "../data";
import { bytes, count, counted, duration, latency, NONE, sentence } from "../format";
import { href, hrefOf, type Route } from "../route";
import { isReplaced, Moves } from "./nodes";
import { QueueTable } from "./queues";
import { Hints } from "./raft-groups";

export function OverviewPage({ route }: { route: Route }) {
  const overview = useData<Overview>("overview", {}, 2_000);
  const history = useData<History>("history", { window: windowOf(route) }, 2_000);
  const queues = useData<Rows<QueueBacklog>>("backlog/queues");
  const groups = useData<Rows<GroupBacklog>>("backlog/groups");
  return (
    <>
      <Heading title="Overview">
        <WindowTabs route={route} />
      </Heading>
      <Loaded from={overview}>{(reply) => <Health {...reply} isOld={overview.isOld} />}</Loaded>
      {overview.reply && <Loaded from={history}>{(reply) => <Load history={reply} />}</Loaded>}
      <div class="columns">
        <div>
          <h2>Queues with the most dead and waiting messages</h2>
          <QueueTable from={queues} empty="No queues." />
        </div>
        <div>
          <h2>Groups that are furthest behind</h2>
          <GroupTable from={groups} />
        </div>
      </div>
    </>
  );
}

function Health({ cluster, problems, hints, isOld }: Overview & { isOld: boolean }) {
  const members = cluster.members.filter((member) => !isReplaced(member));
  const alive = members.filter((member) => member.alive);
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
  const known = alive.filter((member) => member.diskTotalBytes > 0);
  const used = known.map((member) => 1 - member.diskFreeBytes / member.diskTotalBytes);
  const full = known.filter((member) => member.diskIsShort).map((member) => member.name);
  return (
    <>
      {problems.length === 0 && !isOld && (
        <Notice kind="good">
          <strong>The cluster is healthy.</strong> {counted(cluster.partitions, "partition")}, each with{" "}
          {counted(cluster.replicationFactor, "replica")}, in{" "}
          {counted(cluster.raftGroups.length, "Raft group")}.
        </Notice>
      )}
      {problems.length > 0 && (
        <Notice kind="bad">
          <ul>
            {problems.map(({ what, advice }) => (
              <li key={what}>
                <strong>{sentence(what)}</strong> {advice}
              </li>
            ))}
          </ul>
          <a href={href("nodes")}>Show nodes and partitions</a>
        </Notice>
      )}
      {full.length > 0 && (
        <Notice kind="bad">
          <strong>Nearly full disks: {full.join(", ")}.</strong> Writes that need space are refused. Delete
          data, or grow the volumes.
        </Notice>
      )}
      <Moves cluster={cluster} />
      <Hints cluster={cluster} hints={hints} />
      <Facts
        asTiles
        facts={[
          ["Nodes up", `${alive.length} of ${members.length}`],
          ["Commands/s", count(sum(members.map((member) => member.commandsPerSecond)))],
          ["Latency, p99", latency(Math.max(...members.map((member) => member.p99Us)))],
          ["Clients", count(sum(members.map((member) => member.connections)))],
          ["Data, live replicas", bytes(sum(alive.map((member) => member.dataBytes)))],
          ["Fullest disk", used.length ? `${Math.round(100 * Math.max(...used))}%` : NONE],
        ]}
      />
    </>
  );
}

function Load({ history }: { history: History }) {
  return (
    <div class="columns">
      <LineChart
        title="Operations a second"
        history={history}
        format={count}
        lines={[
          { name: "reads", value: (step) => step.reads },
          { name: "writes", value: (step) => step.writes },
        ]}
      />
      <LineChart
        title="Latency, p99 of the slowest node"
        history={history}
        format={latency}
        lines={[{ name: "p99", value: (step) => step.p99Us }]}
      />
    </div>
  );
}

function GroupTable({ from }: { from: Data<Rows<GroupBacklog>> }) {
  const topic = (target: Target) => <TargetLink target={target} href={hrefOf("topic", target)} />;
  return (
    <LoadedTable
      label="Groups"
      from={from}
      id={(row) => JSON.stringify([row.database, row.topic, row.name])}
      empty="No consumer groups."
      columns={[
        ["Topic or stream", (row) => topic({ database: row.database, name: row.topic }), "wide"],
        ["Group", (row) => <Name text={row.name} />, "wide"],
        ["Unread", (row) => count(row.lag), "number"],
        ["Behind", (row) => duration(row.lagMs), "number"],
      ]}
    />
  );
}
