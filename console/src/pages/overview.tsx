// The overview page: health, load, and the backlog in queues and topics.

import type { Gaps, GroupBacklog, History, Overview, QueueBacklog, Target } from "../api";
import { LineChart, WindowTabs, windowOf } from "../components/charts";
import { Facts, Heading, TargetLink } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { Table } from "../components/table";
import { Name } from "../components/text";
import { bytes, count, counted, duration, latency, NONE, sentence } from "../format";
import { usePolled } from "../polling";
import { href, hrefOf, type Route } from "../route";
import { isReplaced, Moves } from "./nodes";
import { QueueTable } from "./queues";
import { Hints } from "./raft-groups";

type Backlog = Gaps & { queues: QueueBacklog[]; groups: GroupBacklog[] };

export function OverviewPage({ route }: { route: Route }) {
  const overview = usePolled<Overview>("overview", {}, { everyMs: 2_000 });
  const history = usePolled<History>("history", { window: windowOf(route) }, { everyMs: 2_000 });
  const backlog = usePolled<Backlog>("backlog", {}, { everyMs: 3_000 });
  const nothing = (what: string) => (backlog.data?.gaps.length ? `No ${what} found so far.` : `No ${what}.`);
  return (
    <>
      <Heading title="Overview">
        <WindowTabs route={route} />
      </Heading>
      <Loaded from={overview}>{(data) => <Health {...data} />}</Loaded>
      {history.data && <Load history={history.data} />}
      {!overview.error && (
        <Loaded from={backlog}>
          {({ queues, groups }) => (
            <div class="columns">
              <div>
                <h2>Queues with the most dead and waiting messages</h2>
                <QueueTable rows={queues} empty={nothing("queues")} />
              </div>
              <div>
                <h2>Groups that are furthest behind</h2>
                <GroupTable rows={groups} empty={nothing("consumer groups")} />
              </div>
            </div>
          )}
        </Loaded>
      )}
    </>
  );
}

function Health({ cluster, problems, hints }: Overview) {
  const members = cluster.members.filter((member) => !isReplaced(member));
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
  const known = members.filter((member) => member.alive && member.diskTotalBytes > 0);
  const used = known.map((member) => 1 - member.diskFreeBytes / member.diskTotalBytes);
  const full = known.filter((member) => member.diskIsShort).map((member) => member.name);
  return (
    <>
      {problems.length === 0 ? (
        <Notice kind="good">
          <strong>The cluster is healthy.</strong> {counted(cluster.partitions, "partition")}, each with{" "}
          {counted(cluster.replicationFactor, "replica")}, in{" "}
          {counted(cluster.raftGroups.length, "Raft group")}.
        </Notice>
      ) : (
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
          ["Nodes up", `${members.filter((member) => member.alive).length} of ${members.length}`],
          ["Commands/s", count(sum(members.map((member) => member.commandsPerSecond)))],
          ["Latency, p99", latency(Math.max(...members.map((member) => member.p99Us)))],
          ["Clients", count(sum(members.map((member) => member.connections)))],
          ["Data, all replicas", bytes(sum(members.map((member) => member.dataBytes)))],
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

function GroupTable({ rows, empty }: { rows: GroupBacklog[]; empty: string }) {
  const topic = (target: Target) => <TargetLink target={target} href={hrefOf("topic", target)} />;
  return (
    <Table
      label="Groups"
      rows={rows}
      id={(row) => JSON.stringify([row.database, row.topic, row.name])}
      empty={empty}
      columns={[
        ["Topic or stream", (row) => topic({ database: row.database, name: row.topic }), "wide"],
        ["Group", (row) => <Name text={row.name} />, "wide"],
        ["Unread", (row) => count(row.lag), "number"],
        ["Behind", (row) => duration(row.lagMs), "number"],
      ]}
    />
  );
}
