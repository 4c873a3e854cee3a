//! The `flin cluster raft-groups` command, which lists the Raft groups and sets their number.

use clap::Args;
use flin_proto::admin::{Cluster, Handover, RaftGroup, SetRaftGroupsRequest};
use serde::Serialize;

use super::{nonzero_node_id, wait_for_change};
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, NONE, Printable, columns, key_value_table, print};
use crate::units::{bytes, pluralize};

/// The options for `flin cluster raft-groups`. Without an option, the number of groups is not
/// changed.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Set a fixed number of Raft groups, from 1 to the number of partitions
    #[arg(long, value_name = "N", conflicts_with = "auto")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    set: Option<u32>,
    /// Go back to choosing the number automatically, based on the number of nodes
    #[arg(long)]
    auto: bool,
}

/// The number of Raft groups, and the state of splits and merges.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftGroupsStatus {
    count: u32,
    /// The fixed number of groups, or `None` if the number depends on the number of nodes.
    fixed: Option<u32>,
    wanted: Option<u32>,
    /// The splits and merges in progress.
    handovers: Vec<Handover>,
    splits: u64,
    merges: u64,
    spanning_per_second: u32,
    transactions_per_second: u32,
    tied_partitions: Vec<u32>,
    last_scale_up: Option<String>,
    pub(crate) hints: Vec<String>,
}

/// The status, plus one row per group.
#[derive(Debug, Serialize)]
struct Listing {
    #[serde(flatten)]
    status: RaftGroupsStatus,
    groups: Vec<Row>,
    #[serde(skip)]
    cells: Vec<Vec<String>>,
}

#[derive(Debug, Serialize)]
struct Row {
    id: u32,
    partitions: Vec<u32>,
    leader: Option<u64>,
    nodes: Vec<u64>,
    healthy: u32,
    bytes: u64,
}

/// Sets the number of groups if `options` specifies one, then lists the groups.
///
/// # Errors
/// Fails if the nodes reject the number, or on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let mut cluster = connection.cluster().await?;
    if let Some(count) = options.count().filter(|count| *count != cluster.fixed_raft_groups) {
        let request = SetRaftGroupsRequest { cluster_id: cluster.cluster_id, count };
        connection.answer(connection.admin().set_raft_groups(request).await)?;
        cluster = wait_for_change(connection, |latest| latest.fixed_raft_groups == count).await?;
    }
    print(&Listing::of(&cluster), format)
}

impl Options {
    /// Returns the count to request, where 0 means automatic, or `None` if the options request no
    /// change.
    pub(crate) fn count(&self) -> Option<u32> {
        self.set.or(self.auto.then_some(0))
    }
}

impl RaftGroupsStatus {
    pub(crate) fn of(cluster: &Cluster) -> RaftGroupsStatus {
        let positive = |number: u32| (number > 0).then_some(number);
        RaftGroupsStatus {
            count: cluster.raft_group_count(),
            fixed: positive(cluster.fixed_raft_groups),
            wanted: positive(cluster.wanted_raft_groups),
            handovers: cluster.handovers.clone(),
            splits: cluster.splits,
            merges: cluster.merges,
            spanning_per_second: cluster.spanning_per_second,
            transactions_per_second: cluster.transactions_per_second,
            tied_partitions: cluster.tied_partitions.clone(),
            last_scale_up: Some(cluster.last_scale_up.clone()).filter(|text| !text.is_empty()),
            hints: cluster.hints(),
        }
    }

    /// Returns a one-line summary of the number of groups and the splits and merges in progress.
    pub(crate) fn summary(&self) -> String {
        let mut parts = vec![self.count.to_string()];
        match (self.fixed, self.wanted) {
            (Some(fixed), _) => parts.push(format!("fixed at {fixed}")),
            (None, Some(wanted)) if wanted != self.count => parts.push(format!("{wanted} wanted")),
            _ => {}
        }
        parts.extend(self.handovers.iter().map(describe));
        parts.join(", ")
    }

    /// Returns the summary and the hints as labeled lines.
    pub(super) fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = vec![("Raft groups", self.summary())];
        if !self.tied_partitions.is_empty() {
            lines.push(("Tied", format!("partitions {}", ranges(&self.tied_partitions))));
        }
        lines.extend(self.last_scale_up.iter().map(|text| ("Scaling", text.clone())));
        lines.extend(self.hints.iter().map(|hint| ("Hint", hint.clone())));
        lines
    }
}

fn describe(handover: &Handover) -> String {
    let source = handover.source;
    let target = handover.target;
    if handover.is_merge {
        return format!("merging group {source} into {target}");
    }
    let partitions = pluralize(handover.partitions.len() as u64, "partition");
    format!("splitting {partitions} from group {source} to {target}")
}

impl Listing {
    fn of(cluster: &Cluster) -> Listing {
        let row = |group: &RaftGroup| Row {
            id: group.id,
            partitions: group.partitions.clone(),
            leader: nonzero_node_id(group.leader),
            nodes: group.nodes.clone(),
            healthy: group.healthy,
            bytes: group.bytes,
        };
        Listing {
            status: RaftGroupsStatus::of(cluster),
            groups: cluster.raft_groups.iter().map(row).collect(),
            cells: cluster.raft_groups.iter().map(|group| cells(cluster, group)).collect(),
        }
    }
}

fn cells(cluster: &Cluster, group: &RaftGroup) -> Vec<String> {
    let nodes: Vec<String> = group.nodes.iter().map(|node| cluster.node_name(*node)).collect();
    vec![
        group.id.to_string(),
        if group.leader == 0 { NONE.to_owned() } else { cluster.node_name(group.leader) },
        nodes.join(","),
        format!("{}/{}", group.healthy, group.nodes.len()),
        bytes(group.bytes),
        ranges(&group.partitions),
    ]
}

/// Formats ascending numbers as ranges, such as `0-20,33`.
fn ranges(numbers: &[u32]) -> String {
    let range = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let ranges: Vec<String> = numbers.chunk_by(|a, b| *a + 1 == *b).map(range).collect();
    ranges.join(",")
}

impl Printable for Listing {
    fn table(&self) -> String {
        let status = &self.status;
        let splits = pluralize(status.splits, "split");
        let merges = pluralize(status.merges, "merge");
        let spanning = status.spanning_per_second;
        let all = status.transactions_per_second;

        let mut lines = status.lines();
        lines.push(("Finished", format!("{splits}, {merges}")));
        lines.push(("Spanning", format!("{spanning} of {all} transactions per second")));

        if self.cells.is_empty() {
            return key_value_table(&lines);
        }
        let names = ["GROUP", "LEADER", "NODES", "HEALTHY", "DATA", "PARTITIONS"];
        format!(
            "{}\n{}",
            key_value_table(&lines),
            columns(&names, &["GROUP", "DATA"], self.cells.clone())
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::healthy;

    fn splitting() -> Cluster {
        let partitions = vec![0, 1, 2, 5];
        let group =
            RaftGroup { id: 1, partitions, nodes: vec![1], leader: 1, healthy: 1, bytes: 0 };
        let split =
            Handover { id: 7, source: 1, target: 2, partitions: vec![2, 5], is_merge: false };
        Cluster {
            feature_level: 3,
            raft_groups: vec![group],
            wanted_raft_groups: 2,
            handovers: vec![split],
            ..healthy()
        }
    }

    #[test]
    fn groups_are_listed_with_the_running_split() {
        assert_eq!(
            Listing::of(&splitting()).table(),
            "Raft groups  1, 2 wanted, splitting 2 partitions from group 1 to 2\n\
             Finished     0 splits, 0 merges\n\
             Spanning     0 of 0 transactions per second\n\
             \n\
             GROUP  LEADER        NODES         HEALTHY  DATA  PARTITIONS\n    \
             1  demo-nodes-0  demo-nodes-0  1/1       0 B  0-2,5\n"
        );
    }

    #[test]
    fn ties_and_the_last_scale_up_come_before_the_hints() {
        let cluster = Cluster {
            tied_partitions: vec![0, 1, 5],
            last_scale_up: "it helped".into(),
            advice: vec!["reconnect".into()],
            ..splitting()
        };
        let table = Listing::of(&cluster).table();
        let lines =
            "Tied         partitions 0-1,5\nScaling      it helped\nHint         reconnect\n";
        assert!(table.contains(lines), "{table}");
    }
}
