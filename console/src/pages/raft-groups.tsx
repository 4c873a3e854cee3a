// Shows the Raft groups, their splits and merges, and advice on the number of groups.

import type { Cluster, RaftGroup } from "../api";
import { Badge } from "../components/layout";
import { Notice } from "../components/notices";
import { PAGE_ROWS, Table } from "../components/table";
import { bytes, count, counted, NONE, sentence } from "../format";

export function Hints({ cluster, hints }: { cluster: Cluster; hints: string[] }) {
  return (
    <>
      {cluster.lastScaleUp && <p class="muted">{sentence(cluster.lastScaleUp)}</p>}
      {hints.length > 0 && <Notice kind="warning">{hints.map(sentence).join(" ")}</Notice>}
    </>
  );
}

export function RaftGroups({ cluster }: { cluster: Cluster }) {
  const { raftGroups, fixedRaftGroups, handovers } = cluster;
  const names = new Map(cluster.members.map((member) => [member.nodeId, member.name]));
  const name = (node: number) => names.get(node) ?? NONE;
  const problem = (group: RaftGroup) => {
    const missing = cluster.replicationFactor - group.healthy;
    const handover = handovers.find(({ source }) => source === group.id);
    if (!group.leader) return "no leader";
    if (handover?.isMerge) return `merging into ${handover.target}`;
    if (handover)
      return `splitting ${counted(handover.partitions.length, "partition")} to ${handover.target}`;
    return missing > 0 ? `${counted(missing, "replica")} missing` : "";
  };
  const state = (group: RaftGroup) =>
    problem(group) ? <Badge kind={group.leader ? "warning" : "bad"}>{problem(group)}</Badge> : "healthy";
  const sorted = raftGroups.toSorted((a, b) => Number(!problem(a)) - Number(!problem(b)));
  return (
    <>
      <h2>Raft groups</h2>
      <p class="muted">
        {counted(raftGroups.length, "group")}; the number{" "}
        {fixedRaftGroups ? `is fixed at ${fixedRaftGroups}` : "follows the nodes"}.{" "}
        {counted(cluster.splits, "split")} and {counted(cluster.merges, "merge")} so far.{" "}
        {count(cluster.spanningPerSecond)} of {count(cluster.transactionsPerSecond)} transactions a second
        span groups.
        {cluster.tiedPartitions.length > 0 &&
          ` Transactions use ${counted(cluster.tiedPartitions.length, "partition")} together.`}
        {cluster.keyFamilies.length > 0 && ` Key families: ${cluster.keyFamilies.join(", ")}`}
        {sorted.length > PAGE_ROWS && ` The table has ${PAGE_ROWS} groups, first those that need attention.`}
      </p>
      <Table
        label="Raft groups"
        rows={sorted.slice(0, PAGE_ROWS)}
        id={(group) => group.id}
        columns={[
          ["Raft group", (group) => group.id],
          ["State", state],
          ["Leader", (group) => name(group.leader)],
          ["Replicas", (group) => group.nodes.map(name).join(", ")],
          ["Partitions", (group) => group.partitions.length, "number"],
          ["Data", (group) => bytes(group.bytes), "number"],
        ]}
      />
    </>
  );
}
