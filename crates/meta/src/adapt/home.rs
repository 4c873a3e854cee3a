//! Chooses which tied partitions are kept in the home group.
//!
//! The conditions for gathering partitions into the home group are stricter than the conditions for
//! keeping them there, so gathering and releasing never alternate.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::ids::{GroupId, NodeId, PartitionId};

use super::hold;
use super::usage::{PartitionUsage, Usage, has_spare_group_ids};
use crate::balance::group_owning_most;
use crate::workload::DAY_S;
use crate::{ClusterState, Separation, Workload};

/// The disk usage at which partitions are released from the home group. This must happen early,
/// because one full disk blocks the whole group.
const RELEASE_DISK_USAGE: f64 = 0.7;
/// The maximum usage of the home group's disks after partitions are gathered or released.
const TARGET_DISK_USAGE: f64 = 0.5;

/// The share of joint work below which a split helps more clients than it hurts.
const JOINT_SHARE_MIN: f64 = 0.1;
/// The maximum utilization that a single leader may reach if it serves all gathered partitions.
const GATHERED_BUSY_PERCENT: f64 = 50.0;
/// The interval at which an ongoing overload is recorded again.
const OVERLOAD_RENEWAL_S: u64 = 1_800;

/// Partitions are gathered once their ties have lasted this many times longer than the moves would
/// take.
const GATHERING_FACTOR: u64 = 10;
/// The assumed speed of moves when no setting limits them. It is a low estimate.
const MOVE_BYTES_PER_SECOND: u64 = 32 << 20;
/// The approximate duration of the splits and merges that gathering requires.
const REGROUPING_S: u64 = 2;

/// Updates the home set by removing partitions whose ties have expired, and adding partitions that
/// can be gathered.
pub(super) fn update(workload: &mut Workload, state: &ClusterState, usage: &Usage) {
    // Held partitions count as tied here. They are already in the home group.
    let tied = &workload.tied() | &hold::partitions(workload, state);
    if !state.groups_follow_workload() {
        // Keep the home set up to date anyway, since the planner needs it as soon as a node joins.
        workload.home = if state.raft_groups.is_none() { tied } else { BTreeSet::new() };
        workload.separation = None;
        workload.overloaded_s = None;
        return;
    }

    let mut home = &workload.home & &tied;
    let Some(group) = group_owning_most(state, if home.is_empty() { &tied } else { &home }) else {
        workload.home = home;
        workload.separation = None;
        workload.overloaded_s = None;
        return;
    };

    // Released partitions stay in the group for a moment, and must not be added back to the home
    // set.
    let is_limited = matches!(workload.separation, Some(Separation::Space | Separation::Load));
    if home.is_empty() || !is_limited {
        home.extend(state.partitions_of(group) & &tied);
    }

    let outside = &tied - &home;
    let obstacle = match outside.is_empty() {
        true => None,
        false if needs_space(state, usage, group, &tied) => Some(Separation::Space),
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

/// Returns whether the disks of `group` would be too full if they stored all `tied` partitions.
fn needs_space(
    state: &ClusterState,
    usage: &Usage,
    group: GroupId,
    tied: &BTreeSet<PartitionId>,
) -> bool {
    let would_be_full = |node: &NodeId| {
        let is_elsewhere = |id: &&PartitionId| !state.nodes_of(state.group_of(**id)).contains(node);
        let incoming_bytes = usage.sum(tied.iter().filter(is_elsewhere)).bytes;
        is_fuller_than(TARGET_DISK_USAGE, incoming_bytes, state, usage, *node)
    };
    tied.len() > max_balanced_home_size(state) && state.nodes_of(group).iter().any(would_be_full)
}

/// Returns whether a single leader for all `tied` partitions would hurt more clients than it helps.
/// Also renews or clears the recorded overload.
fn is_too_busy(
    workload: &mut Workload,
    state: &ClusterState,
    usage: &Usage,
    tied: &BTreeSet<PartitionId>,
) -> bool {
    let is_too_busy = usage.sum(tied).joint_share() < JOINT_SHARE_MIN
        && busy_percent_of(tied, state, usage) > GATHERED_BUSY_PERCENT;

    // After an overload, one quiet night does not justify gathering the partitions again. The load
    // must stay low for a whole day.
    let age_s = workload.overloaded_s.map(|overloaded_s| usage.now_s.abs_diff(overloaded_s));
    match age_s {
        Some(OVERLOAD_RENEWAL_S..) if is_too_busy => workload.overloaded_s = Some(usage.now_s),
        Some(DAY_S..) => workload.overloaded_s = None,
        _ => {}
    }
    is_too_busy || workload.overloaded_s.is_some()
}

/// Releases the partitions with the smallest share of joint work from the home group if its disks
/// or its leader are overloaded.
pub(super) fn release(workload: &mut Workload, state: &ClusterState, usage: &Usage) {
    let group = group_owning_most(state, &workload.home).filter(|_| state.groups_follow_workload());
    let Some(group) = group else { return };
    let total = usage.sum(&workload.home);

    let nodes = state.nodes_of(group).into_iter();
    let full = nodes.filter(|node| is_fuller_than(RELEASE_DISK_USAGE, 0, state, usage, *node));
    if let Some(capacity) = full.filter_map(|node| capacity_bytes(state, usage, node)).min() {
        // Other groups may be using much of the disk, so release at least 25% of the data.
        let bytes_max = (capacity as f64 * TARGET_DISK_USAGE).min(total.bytes as f64 * 0.75);
        let size = |partition: &PartitionUsage| partition.bytes as f64;
        if shrink(&mut workload.home, usage, size, bytes_max, max_balanced_home_size(state)) {
            workload.separation = Some(Separation::Space);
            return;
        }
    }

    let is_saturated = has_saturated_leader(state, usage, group);
    if is_saturated && total.joint_share() < JOINT_SHARE_MIN && usage.may_balance_load(state) {
        let load = |partition: &PartitionUsage| partition.operations;
        if shrink(&mut workload.home, usage, load, total.operations / 2.0, 1) {
            workload.separation = Some(Separation::Load);
            workload.load_balanced_s = usage.now_s;
            workload.overloaded_s = Some(usage.now_s);
        }
    }
}

/// Returns whether a disk of `group` is so full that partitions should leave it.
pub(super) fn has_full_disk(state: &ClusterState, usage: &Usage, group: GroupId) -> bool {
    let mut nodes = state.nodes_of(group).into_iter();
    nodes.any(|node| is_fuller_than(RELEASE_DISK_USAGE, 0, state, usage, node))
}

pub(super) fn has_saturated_leader(state: &ClusterState, usage: &Usage, group: GroupId) -> bool {
    state.preferred_leader(group).is_some_and(|node| usage.node(node).is_saturated)
}

/// Removes partitions from `home`, starting with the smallest share of joint work, until the
/// `measure` of the rest is at most `limit` or only `size_min` partitions remain. Returns whether
/// any partition was removed.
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

/// Returns the size of the largest home set that still lets every node get its share of the
/// partitions.
fn max_balanced_home_size(state: &ClusterState) -> usize {
    let partitions = usize::from(state.partitions);
    let share = partitions * usize::from(state.replication_factor) / state.serving().count();
    share.min(partitions - share).max(1)
}

/// Estimates how long it takes to gather `bytes` of data, in seconds.
fn gathering_s(state: &ClusterState, bytes: u64) -> u64 {
    let pace = match state.rebalance.bytes_per_second {
        0 => MOVE_BYTES_PER_SECOND,
        limit => limit,
    };
    REGROUPING_S + bytes.saturating_mul(state.replication_factor.into()) / pace
}

/// Estimates how busy a single leader for all these `partitions` would be, based on how busy their
/// current leaders are.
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

/// Returns whether the disk usage of `node` would exceed `share` after receiving another
/// `incoming_bytes`.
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

/// Returns the size of the data on `node` plus its free space. The size of the disk is not used
/// because it would include other applications' files.
pub(crate) fn capacity_bytes(state: &ClusterState, usage: &Usage, node: NodeId) -> Option<u64> {
    Some(usage.node(node).free_bytes?.saturating_add(data_bytes(state, usage, node)))
}

fn data_bytes(state: &ClusterState, usage: &Usage, node: NodeId) -> u64 {
    let groups = state.data_groups().filter(|group| state.nodes_of(*group).contains(&node));
    usage.sum(groups.flat_map(|group| state.partitions_of(group))).bytes
}
