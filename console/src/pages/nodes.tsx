// The page for finding hot spots and when they began. It shows the nodes, the heat map, the Raft
// groups, and the partitions with their leaders and moves.

import type { ComponentChildren } from "preact";
import type { Cluster, History, Member, Overview, Partition } from "../api";
import { HeatMap, WindowTabs, windowOf } from "../components/charts";
import { Badge, Heading } from "../components/layout";
import { Loaded, Notice } from "../components/notices";
import { OffsetPager, PAGE_ROWS, Table } from "../components/table";
import { useData } from "../data";
import { bytes, count, counted, duration, latency, NONE, sentence } from "../format";
import type { Route } from "../route";
import { Hints, RaftGroups } from "./raft-groups";

/** Indexed by the values of `Member.State` in admin.proto. */
const STATES = ["serving", "draining", "lost", "replaced"];

export function isReplaced(member: Member): boolean {
  return STATES[member.state] === "replaced";
}

export function NodesPage({ route }: { route: Route }) {
  const overview = useData<Overview>("overview", {}, 2_000);
  const history = useData<History>("history", { window: windowOf(route), rows: true }, 4_000);
  const partitions = useData<Partition[]>("partitions", {}, 2_000);
  return (
    <>
      <Heading title="Nodes and partitions">
        <WindowTabs route={route} />
      </Heading>
      <Loaded from={overview}>
        {({ cluster, hints }) => (
          <>
            <Moves cluster={cluster} />
            <Hints cluster={cluster} hints={hints} />
            <NodeTable members={cluster.members} />
            <Loaded from={history}>{(reply) => <HeatMap history={reply} />}</Loaded>
            <RaftGroups cluster={cluster} />
            <h2>Partitions: those that need attention, then the busiest</h2>
            <Loaded from={partitions}>
              {(rows) => <PartitionTable route={route} cluster={cluster} rows={rows} />}
            </Loaded>
          </>
        )}
      </Loaded>
    </>
  );
}

export function Moves({ cluster: { rebalance } }: { cluster: Cluster }) {
  const { replicasLeft, handoversLeft } = rebalance;
  if (replicasLeft === 0 && handoversLeft === 0) return null;
  return (
    <Notice kind="warning">
      {replicasLeft > 0 &&
        `${counted(replicasLeft, "replica")} left to move, ${count(rebalance.moving)} moving now. `}
      {handoversLeft > 0 &&
        `${counted(handoversLeft, "split or merge", "splits or merges")} of Raft groups left. `}
      {rebalance.secondsLeft !== null && `About ${duration(rebalance.secondsLeft * 1_000)} to go.`}{" "}
      {rebalance.blocked && sentence(rebalance.blocked)}
    </Notice>
  );
}

function NodeTable({ members }: { members: Member[] }) {
  const state = ({ alive, state }: Member) => {
    if (!alive && state <= 1) return <Badge kind="bad">down</Badge>;
    return <Badge kind={state === 0 ? "good" : "warning"}>{STATES[state]}</Badge>;
  };
  const disk = ({ diskFreeBytes: free, diskIsShort, diskTotalBytes }: Member) =>
    diskIsShort ? <Badge kind="bad">only {bytes(free)}</Badge> : diskTotalBytes ? bytes(free) : NONE;
  // The figures of a node that is down would be guesses, or out of date.
  const ifAlive = (cell: (member: Member) => ComponentChildren) => (member: Member) =>
    member.alive ? cell(member) : <span class="muted">unknown</span>;
  return (
    <Table
      label="Nodes"
      rows={members}
      id={(member) => member.nodeId}
      columns={[
        ["Node", (member) => member.name],
        ["State", state],
        ["Zone", (member) => member.zone || NONE],
        ["Version", (member) => member.version || NONE],
        ["Leaders", (member) => member.leaders, "number"],
        ["Replicas", (member) => member.replicas, "number"],
        ["Commands/s", ifAlive((member) => count(member.commandsPerSecond)), "number"],
        ["p99", ifAlive((member) => latency(member.p99Us)), "number"],
        ["Clients", ifAlive((member) => count(member.connections)), "number"],
        ["Data", ifAlive((member) => bytes(member.dataBytes)), "number"],
        ["Disk free", ifAlive(disk), "number"],
      ]}
    />
  );
}

function PartitionTable({ route, cluster, rows }: { route: Route; cluster: Cluster; rows: Partition[] }) {
  const names = new Map(cluster.members.map((member) => [member.nodeId, member.name]));
  const name = (node: number) => names.get(node) ?? NONE;
  const missing = (row: Partition) => Math.max(0, cluster.replicationFactor - row.healthy);
  const moves = (row: Partition) => [
    ...(row.adding ? [`to ${name(row.adding)}`] : []),
    ...(row.removing ? [`from ${name(row.removing)}`] : []),
  ];
  const load = (row: Partition) => row.readsPerSecond + row.writesPerSecond;
  const sorted = rows.toSorted(
    (a, b) => missing(b) - missing(a) || moves(b).length - moves(a).length || load(b) - load(a),
  );
  const state = (row: Partition) => {
    if (!row.leader) return <Badge kind="bad">no leader</Badge>;
    if (moves(row).length) return <Badge kind="warning">moving {moves(row).join(" ")}</Badge>;
    if (missing(row)) return <Badge kind="warning">{counted(missing(row), "replica")} missing</Badge>;
    return "healthy";
  };
  const offset = route.number("offset");
  return (
    <>
      <Table
        label="Partitions"
        rows={sorted.slice(offset, offset + PAGE_ROWS)}
        id={(row) => row.partition}
        columns={[
          ["Partition", (row) => row.partition],
          ["State", state],
          ["Leader", (row) => name(row.leader)],
          ["Replicas", (row) => row.nodes.map(name).join(", ")],
          ["Reads/s", (row) => count(row.readsPerSecond), "number"],
          ["Writes/s", (row) => count(row.writesPerSecond), "number"],
          ["Data", (row) => bytes(row.bytes), "number"],
          ["Raft group", (row) => row.raftGroup, "number"],
        ]}
      />
      <OffsetPager route={route} total={rows.length} />
    </>
  );
}
