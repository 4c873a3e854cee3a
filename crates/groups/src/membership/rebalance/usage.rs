//! Turns the reports of all nodes into the measurements that [`flin_meta::adapt`] needs.

use flin_meta::{ClusterState, NodeSample, Sample, Usage};
use flin_proto::peer::JointRequest;
use flin_storage::ids::{NodeId, PartitionId};
use flin_storage::mutex::lock;

use crate::raft::traffic::widest_requests;
use crate::routing::cluster_view::ClusterView;

/// Adds the latest reports to the history. Every node does this, so a new leader of the meta group
/// already knows the workload.
pub(super) fn record(view: &ClusterView, state: &ClusterState, now_ms: u64) {
    lock(&view.history).record(now_ms, || sample(view, state, now_ms));
}

fn sample(view: &ClusterView, state: &ClusterState, now_ms: u64) -> Sample {
    let operations = |partition| {
        let known = view.partition_leadership(PartitionId(partition));
        let rate = known.reads_per_second.saturating_add(known.writes_per_second);
        if known.is_recent(now_ms) { rate } else { 0 }
    };
    let mut sample = Sample {
        operations: (0..state.partitions).map(operations).collect(),
        joint: vec![0; state.partitions.into()],
        ordered: vec![0; state.partitions.into()],
        ..Sample::default()
    };

    for node in live_members(view, state, now_ms) {
        let load = view.load(node).unwrap_or_default();
        let reported = NodeSample {
            busy_percent: load.busy_percent,
            connections: load.connections,
            commands: load.commands_per_second,
            routed_commands: load.routed_commands_per_second,
        };
        sample.nodes.insert(node, reported);

        let Some(work) = view.work(node) else { continue };
        for (sum, rate) in sample.joint.iter_mut().zip(&work.joint_per_second) {
            *sum = sum.saturating_add(*rate);
        }
        for (sum, rate) in sample.ordered.iter_mut().zip(&work.ordered_per_second) {
            *sum = sum.saturating_add(*rate);
        }
        let required = work.required_partitions.iter().filter_map(|id| u16::try_from(*id).ok());
        sample.required.extend(required.filter(|id| *id < state.partitions).map(PartitionId));
    }
    sample
}

/// Returns the last minute's measurements along with the current sizes. The caller must set the
/// wall-clock time.
pub fn usage(view: &ClusterView, state: &ClusterState, now_ms: u64) -> Usage {
    let mut usage = lock(&view.history).usage(state);

    for (id, partition) in (0..).map(PartitionId).zip(&mut usage.partitions) {
        partition.bytes = view.partition_leadership(id).bytes;
    }

    for work in live_members(view, state, now_ms).filter_map(|node| view.work(node)) {
        for dominant in &work.dominant_names {
            if let Some(partition) = usage.partitions.get_mut(dominant.partition as usize) {
                partition.dominant_name = Some(dominant.name.to_vec());
            }
        }
    }

    for node in state.members.keys() {
        let disk = view.disk(*node);
        let entry = usage.nodes.entry(*node).or_default();
        entry.free_bytes = (disk.total > 0).then_some(disk.free);
        // On a small volume, free space can fall to the reserve before the disk counts as full.
        entry.is_short_of_space = disk.is_short || disk.free < disk.reserve + disk.reserve / 2;
    }
    usage
}

/// Returns the few kinds of requests that the nodes have seen in the most tied or held partitions.
pub fn tie_causes(view: &ClusterView, state: &ClusterState, now_ms: u64) -> Vec<JointRequest> {
    let reports: Vec<_> =
        live_members(view, state, now_ms).filter_map(|node| view.work(node)).collect();
    widest_requests(reports.iter().flat_map(|work| &work.tie_causes))
}

fn live_members(
    view: &ClusterView,
    state: &ClusterState,
    now_ms: u64,
) -> impl Iterator<Item = NodeId> {
    state.members.keys().copied().filter(move |node| view.is_alive(*node, now_ms))
}
