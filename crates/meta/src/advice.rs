//! Tells users what a scale-up has achieved, and how to scale further.
//!
//! These messages contain no measured values, because the operator rewrites the status whenever a
//! message changes.

use std::collections::BTreeSet;

use flin_storage::ids::PartitionId;

use crate::adapt::capacity_bytes;
use crate::{ClusterState, PartitionUsage, Plan, Separation, Usage};

/// The operation rate below which no leader is a bottleneck.
const BUSY_OPERATIONS: f64 = 500.0;

/// The minimum operation rate at which the measured load shares of partitions and leaders are more
/// than noise.
const MEASURABLE_OPERATIONS: f64 = 100.0;

/// The share of all operations above which a leader counts as not having been relieved by a
/// scale-up.
const UNRELIEVED_SHARE: f64 = 0.75;

/// The share of all commands that must come from cluster-aware clients for such clients to count as
/// the norm.
const MOSTLY_ROUTED_SHARE: f64 = 0.75;

/// Describes what the last scale-up achieved, or why it did not help.
pub fn describe_scale_up(state: &ClusterState, plan: &Plan, usage: &Usage) -> Option<String> {
    let nodes = state.serving().count();
    let before = state.scale_up.filter(|before| before.nodes < nodes)?;
    let subject = format!("the scale-up from {} to {nodes} nodes", before.nodes);
    if !plan.balanced {
        return Some(format!("{subject} is still being balanced"));
    }

    let from = before.peak;
    let to = state.peak();
    let gain = |what: &str, from: usize, to: usize| {
        (to < from).then(|| format!("the share of {what} from {from}% to {to}%"))
    };

    // Without weights, the placement is based on partition counts rather than load.
    let unit = if state.workload.weights.is_empty() { "partitions" } else { "load" };
    let led = gain(&format!("{unit} that one node leads"), from.led_percent, to.led_percent);
    let stored = gain("partitions that one node stores", from.held_percent, to.held_percent);

    Some(match (led.filter(|_| !has_one_busy_leader(state, usage)), stored, &plan.uneven) {
        (Some(led), Some(stored), _) => format!("{subject} reduced {led}, and {stored}"),
        (Some(led), None, _) => format!("{subject} reduced {led}"),
        (None, Some(stored), _) => format!(
            "{subject} reduced {stored}, but did not relieve the busiest node, whose keys cannot \
             be spread"
        ),
        (None, None, Some(uneven)) => {
            format!("{subject} did not spread any work or data, because {}", uneven.message)
        }
        (None, None, None) => format!(
            "{subject} did not relieve the busiest node: add the same number of nodes to each \
             zone, and spread the load over more keys"
        ),
    })
}

/// Returns whether a single node is the leader for most of the measured operations.
fn has_one_busy_leader(state: &ClusterState, usage: &Usage) -> bool {
    let total = usage.operations();
    let led_by = |node| {
        let groups =
            state.data_groups().filter(|group| state.preferred_leader(*group) == Some(node));
        usage.sum(groups.flat_map(|group| state.partitions_of(group))).operations
    };
    total >= MEASURABLE_OPERATIONS
        && state.serving().any(|node| led_by(node) > total * UNRELIEVED_SHARE)
}

/// Returns suggestions for making the cluster faster or better balanced. Each suggestion starts in
/// lower case. Unless `names_keys` is set, the suggestions name partitions instead of keys.
pub fn advice(state: &ClusterState, usage: &Usage, names_keys: bool) -> Vec<String> {
    let all = [
        advise_on_separated_ties(state),
        advise_on_hot_key(state, usage, names_keys),
        advise_on_oversized_key(state, usage, names_keys),
        advise_more_groups(state, usage),
        advise_on_unused_nodes(state, usage),
    ];
    all.into_iter().flatten().collect()
}

fn advise_on_separated_ties(state: &ClusterState) -> Option<String> {
    let groups: BTreeSet<_> = state.workload.tied().iter().map(|id| state.group_of(*id)).collect();
    let remedy = match state.workload.separation {
        _ if groups.len() < 2 => return None,
        _ if state.raft_groups.is_some() => {
            "unset spec.raftGroups so that Flin keeps them together"
        }
        Some(Separation::TooRecent) => {
            "wait: Flin moves them into one Raft group if the load \
            persists"
        }
        _ => return None,
    };
    Some(format!(
        "many transactions and scripts span Raft groups, which is slower: give keys that are used \
         together the same hash tag, as in {{jobs}}:wait, or {remedy}"
    ))
}

fn advise_on_hot_key(state: &ClusterState, usage: &Usage, names_keys: bool) -> Option<String> {
    let total = usage.operations();
    let mut partitions = (0..).map(PartitionId).zip(&usage.partitions);
    let (partition, hot) = partitions.find(|(_, partition)| partition.operations > total / 2.0)?;
    let mut name = describe_name(state, hot)?;
    if !names_keys {
        name = format!("one key or key family in partition {partition}");
    }

    let has_other_leaders = state.serving().count() > usize::from(state.replication_factor);
    (has_other_leaders && total >= MEASURABLE_OPERATIONS).then(|| {
        format!(
            "{name} receives most requests, and only one leader can serve it: adding nodes will \
             not help until you spread these requests over more names"
        )
    })
}

fn advise_on_oversized_key(
    state: &ClusterState,
    usage: &Usage,
    names_keys: bool,
) -> Option<String> {
    let partitions = (0..).map(PartitionId).zip(&usage.partitions);
    let (partition, largest) = partitions.max_by_key(|(_, partition)| partition.bytes)?;
    let nodes = state.nodes_of(state.group_of(partition)).into_iter();
    let capacity = nodes.filter_map(|node| capacity_bytes(state, usage, node)).min()?;

    // With few partitions, each one takes up much of a disk even if no single key is to blame.
    let total: u64 = usage.partitions.iter().map(|partition| partition.bytes).sum();
    let is_outlier = largest.bytes > 4 * (total / u64::from(state.partitions));
    let name = describe_name(state, largest).filter(|_| names_keys);
    let name = name.unwrap_or_else(|| format!("partition {partition}"));
    (is_outlier && largest.bytes > capacity / 2).then(|| {
        format!(
            "{name} uses more than half of a node's disk, and cannot be spread over more nodes: \
             delete its old data, or grow the volumes"
        )
    })
}

fn describe_name(state: &ClusterState, partition: &PartitionUsage) -> Option<String> {
    let name = partition.dominant_name.as_deref()?;
    let is_family = state.key_families.matched_prefix(name).is_some();
    let kind = if is_family { "key family" } else { "key or hash tag" };
    Some(format!("the {kind} {:?}", String::from_utf8_lossy(name)))
}

fn advise_more_groups(state: &ClusterState, usage: &Usage) -> Option<String> {
    let nodes = state.serving().count();
    let commands: f64 = usage.nodes.values().map(|node| node.commands).sum();
    let routed: f64 = usage.nodes.values().map(|node| node.routed_commands).sum();

    let has_one_leader =
        nodes > 1 && state.raft_groups.is_none() && !state.groups_follow_workload();
    let is_independent = state.workload.ties.is_empty() && usize::from(state.partitions) >= nodes;
    let is_routed = routed >= BUSY_OPERATIONS && routed >= commands * MOSTLY_ROUTED_SHARE;
    (has_one_leader && is_independent && is_routed).then(|| {
        format!(
            "most requests come from cluster-aware clients, and one node leads them all: set \
             spec.raftGroups to {nodes} so that every node leads a share"
        )
    })
}

fn advise_on_unused_nodes(state: &ClusterState, usage: &Usage) -> Option<String> {
    let first_new = state.scale_up?.first_new_node;

    // A node without data would only forward the requests of its clients.
    let has_data = |node: &_| state.data_groups().any(|group| state.nodes_of(group).contains(node));
    let (new, old): (Vec<_>, Vec<_>) =
        state.serving().filter(has_data).partition(|node| *node >= first_new);
    let average = |nodes: &[_]| {
        let total: f64 = nodes.iter().map(|node| usage.node(*node).connections).sum();
        total / nodes.len() as f64
    };

    let is_unused = !new.is_empty() && average(&old) >= 8.0 && average(&new) < average(&old) / 4.0;
    is_unused.then(|| {
        "the new nodes have few connections, because clients stay on the node that they first \
         connected to: restart the clients, or limit the lifetime of their connections"
            .to_owned()
    })
}
