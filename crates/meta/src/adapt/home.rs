//! Chooses the tied partitions that stay in the home group.
//!
//! Partitions are gathered under stricter conditions than those under which they are released, so
//! the two never alternate.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::ids::{GroupId, NodeId, PartitionId};

use super::usage::{PartitionUsage, Usage, has_spare_group_ids};
use crate::balance::most_of;
use crate::workload::DAY_S;
use crate::{ClusterState, Separation, Workload};

/// Partitions leave a disk that is this full. That must be early, because one full disk blocks the
/// whole group.
const FULL_SHARE: f64 = 0.7;
/// How full the home disks may be after partitions are gathered or released.
const TARGET_FULL_SHARE: f64 = 0.5;

/// With a smaller share of joint work, a split helps more clients than it hurts.
const JOINT_SHARE_MIN: f64 = 0.1;
/// How busy one leader may be with the load of all gathered partitions.
const GATHERED_BUSY_PERCENT: f64 = 50.0;
/// How often an overload that continues is recorded again.
const OVERLOAD_RENEWAL_S: u64 = 1_800;

/// Partitions are gathered once their ties have lasted this many times as long as the moves take.
const GATHERING_FACTOR: u64 = 10;
/// The lowest pace of moves that are not limited by a setting.
const MOVE_BYTES_PER_SECOND: u64 = 32 << 20;
/// About the time of the splits and merges that gathering needs.
const REGROUPING_S: u64 = 2;

/// Drops the partitions whose ties have ended, and adds those that can be gathered.
pub(super) fn update(workload: &mut Workload, state: &ClusterState, usage: &Usage) {
    let tied = workload.tied();
    if !state.groups_follow_workload() {
        // The planner needs the home set as soon as a node joins.
        workload.home = if state.raft_groups.is_none() { tied } else { BTreeSet::new() };
        workload.separation = None;
        workload.overloaded_s = None;
        return;
    }

    let mut home = &workload.home & &tied;
    let Some(group) = most_of(state, if home.is_empty() { &tied } else { &home }) else {
        workload.home = home;
        workload.separation = None;
        workload.overloaded_s = None;
        return;
    };

    // Released partitions are still in the group for a moment, and must not return.
    let is_limited = matches!(workload.separation, Some(Separation::Space | Separation::Load));
    if home.is_empty() || !is_limited {
        home.extend(state.partitions_of(group) & &tied);
    }

    let outside = &tied - &home;
    let obstacle = match outside.is_empty() {
        true => None,
        false if lacks_room(state, usage, group, &tied) => Some(Separation::Space),
        false => is_too_busy(workload, state, usage, &tied).then_some(Separation::Load),
    };
    if obstacle.is_none() && has_spare_group_ids(state) {
        let needed_s = GATHERING_FACTOR * gathering_s(state, usage.sum(&outside).bytes);
        let lasting = workload.ties.iter().filter(|tie| tie.period.used_s() >= needed_s);
        home.extend(lasting.flat_map(|tie| &tie.partitions));
    }

    let is_separated = home != tied;
    let waiting = workload.separation.filter(|_| is_limited).unwrap_or(Separation::TooRecent);
    workload.separation = is_separated.then_some(obstacle.unwrap_or(waiting));
    workload.home = home;
}

/// Whether the disks of `group` would be too full with all `tied` partitions.
fn lacks_room(
    state: &ClusterState,
    usage: &Usage,
    group: GroupId,
    tied: &BTreeSet<PartitionId>,
) -> bool {
    let would_be_full = |node: &NodeId| {
        let is_elsewhere = |id: &&PartitionId| !state.nodes_of(state.group_of(**id)).contains(node);
        let incoming_bytes = usage.sum(tied.iter().filter(is_elsewhere)).bytes;
        is_fuller_than(TARGET_FULL_SHARE, incoming_bytes, state, usage, *node)
    };
    tied.len() > harmless_size(state) && state.nodes_of(group).iter().any(would_be_full)
}

/// Whether one leader for all `tied` partitions would hurt more clients than it helps.
fn is_too_busy(
    workload: &mut Workload,
    state: &ClusterState,
    usage: &Usage,
    tied: &BTreeSet<PartitionId>,
) -> bool {
    let is_too_busy = usage.sum(tied).joint_share() < JOINT_SHARE_MIN
        && busy_percent_of(tied, state, usage) > GATHERED_BUSY_PERCENT;

    // After an overload, a quiet night is no reason to gather. A whole quiet day is.
    let age_s = workload.overloaded_s.map(|overloaded_s| usage.now_s.abs_diff(overloaded_s));
    match age_s {
        Some(OVERLOAD_RENEWAL_S..) if is_too_busy => workload.overloaded_s = Some(usage.now_s),
        Some(DAY_S..) => workload.overloaded_s = None,
        _ => {}
    }
    is_too_busy || workload.overloaded_s.is_some()
}

/// Lets the least tied partitions leave a home group whose disks or leader are overloaded.
pub(super) fn release(workload: &mut Workload, state: &ClusterState, usage: &Usage) {
    let group = most_of(state, &workload.home).filter(|_| state.groups_follow_workload());
    let Some(group) = group else { return };
    let total = usage.sum(&workload.home);

    let nodes = state.nodes_of(group).into_iter();
    let full = nodes.filter(|node| is_fuller_than(FULL_SHARE, 0, state, usage, *node));
    if let Some(capacity) = full.filter_map(|node| capacity_bytes(state, usage, node)).min() {
        // Other groups may take much of the disk, so at least a quarter leaves.
        let bytes_max = (capacity as f64 * TARGET_FULL_SHARE).min(total.bytes as f64 * 0.75);
        let size = |partition: &PartitionUsage| partition.bytes as f64;
        if shrink(&mut workload.home, usage, size, bytes_max, harmless_size(state)) {
            workload.separation = Some(Separation::Space);
            return;
        }
    }

    let is_saturated = state.preferred_leader(group).is_some_and(|n| usage.node(n).is_saturated);
    if is_saturated && total.joint_share() < JOINT_SHARE_MIN && usage.may_balance_load(state) {
        let load = |partition: &PartitionUsage| partition.operations;
        if shrink(&mut workload.home, usage, load, total.operations / 2.0, 1) {
            workload.separation = Some(Separation::Load);
            workload.load_balanced_s = usage.now_s;
            workload.overloaded_s = Some(usage.now_s);
        }
    }
}

/// Removes the least tied partitions until the `measure` of the rest is at most `limit`, or only
/// `size_min` are left. Returns whether any was removed.
fn shrink(
    home: &mut BTreeSet<PartitionId>,
    usage: &Usage,
    measure: impl Fn(&PartitionUsage) -> f64,
    limit: f64,
    size_min: usize,
) -> bool {
    let size = home.len();
    let mut total = measure(&usage.sum(&*home));
    let mut candidates: Vec<_> = home.iter().rev().map(|id| (*id, usage.sum([id]))).collect();
    candidates.sort_by(|(_, one), (_, other)| one.joint_share().total_cmp(&other.joint_share()));

    for (partition, usage) in candidates {
        if total <= limit || home.len() <= size_min {
            break;
        }
        home.remove(&partition);
        total -= measure(&usage);
    }
    home.len() < size
}

/// The largest home set with which every node still gets its share of the partitions.
fn harmless_size(state: &ClusterState) -> usize {
    let partitions = usize::from(state.partitions);
    let share = partitions * usize::from(state.replication_factor) / state.serving().count();
    share.min(partitions - share).max(1)
}

/// About how long it takes to gather `bytes` of data.
fn gathering_s(state: &ClusterState, bytes: u64) -> u64 {
    let pace = match state.rebalance.bytes_per_second {
        0 => MOVE_BYTES_PER_SECOND,
        limit => limit,
    };
    REGROUPING_S + bytes.saturating_mul(state.replication_factor.into()) / pace
}

/// How busy one leader of all these `partitions` would be, by how busy their leaders are now.
fn busy_percent_of(partitions: &BTreeSet<PartitionId>, state: &ClusterState, usage: &Usage) -> f64 {
    let mut by_leader = BTreeMap::<NodeId, (f64, f64)>::new();
    for group in state.data_groups() {
        let Some(leader) = state.preferred_leader(group) else { continue };
        let (selected, all) = by_leader.entry(leader).or_default();
        *selected += usage.sum(state.partitions_of(group).intersection(partitions)).operations;
        *all += usage.sum(state.partitions_of(group)).operations;
    }

    let share = |(leader, (selected, all)): (NodeId, (f64, f64))| {
        usage.node(leader).busy_percent * selected / all.max(1.0)
    };
    by_leader.into_iter().map(share).sum()
}

/// Whether the disk of `node` would be fuller than `share` with `incoming_bytes` more.
fn is_fuller_than(
    share: f64,
    incoming_bytes: u64,
    state: &ClusterState,
    usage: &Usage,
    node: NodeId,
) -> bool {
    let bytes = data_bytes(state, usage, node).saturating_add(incoming_bytes);
    let capacity = capacity_bytes(state, usage, node);
    usage.node(node).is_short_of_space
        || capacity.is_some_and(|capacity| bytes as f64 > capacity as f64 * share)
}

/// The data of `node` and its free space. The size of the disk would include other programs' files.
pub(crate) fn capacity_bytes(state: &ClusterState, usage: &Usage, node: NodeId) -> Option<u64> {
    Some(usage.node(node).free_bytes?.saturating_add(data_bytes(state, usage, node)))
}

fn data_bytes(state: &ClusterState, usage: &Usage, node: NodeId) -> u64 {
    let groups = state.data_groups().filter(|group| state.nodes_of(*group).contains(&node));
    usage.sum(groups.flat_map(|group| state.partitions_of(group))).bytes
}
