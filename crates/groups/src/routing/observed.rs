//! The information that a node has gathered from its replicas and its peers' reports. The node's
//! [view](super::cluster_view) is built from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_data::handover::Outcome;
use flin_meta::{ClusterState, Position};
use flin_proto::peer::{
    Defects, FreezeConfirmation, GroupMember, HandoverOutcome, JobReport, LeaderReport, LedGroup,
    NodeLoad, PartitionLoad, TransferReport, WorkReport,
};
use flin_storage::ids::{FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, Term};

use super::roles::Roles;
use crate::membership::build::Build;

/// The time without a report after which a node counts as down in reports and health checks. This
/// timeout does not trigger any replica moves.
pub const LIVENESS_TIMEOUT_MS: u64 = 3_000;

/// A group's leader and the contents of its last report.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Leadership {
    /// The latest term that this node knows of.
    pub term: Term,
    /// The leader in that term, if known.
    pub leader: Option<NodeId>,
    /// The number of voters that are up and caught up, as reported by the leader.
    pub healthy: u32,
    /// The time of the leader's last report on the monotonic clock, or `None` if it has not
    /// reported yet.
    pub reported_ms: Option<u64>,
    /// The number of voters.
    pub replicas: u32,
    /// The estimated size of the live data, in bytes.
    pub bytes: u64,
    /// The progress of the group's job.
    pub job: Option<JobReport>,
    /// The leader's term and applied index at the time of the report.
    pub as_of: Position,
    /// The rate of reads that the leader serves.
    pub reads_per_second: u32,
    /// The rate of writes that the leader serves.
    pub writes_per_second: u32,
    /// The outcome of the last handover in which the group was the source.
    pub resolved: Outcome,
    /// The outcome of the last handover in which the group was the target.
    pub decided: Outcome,
    /// Whether the group exceeds its share of the cache size but has no key to evict.
    pub cannot_evict: bool,
}

impl Leadership {
    /// Returns whether a leader has reported recently.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        self.reported_ms.is_some_and(|at| now_ms.saturating_sub(at) <= LIVENESS_TIMEOUT_MS)
    }
}

/// The space on a node's data volume, in bytes. All values are zero if the space is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The size of the volume.
    pub total: u64,
    /// The free space on the volume.
    pub free: u64,
    /// Whether free space is so low that writes that add data are rejected.
    pub is_short: bool,
    /// The amount of free space below which such writes are rejected.
    pub reserve: u64,
}

/// The replicas that a group's leader is bringing up to date, according to its last report.
#[derive(Clone, Debug)]
pub(crate) struct ReportedTransfers {
    pub(crate) leader: NodeId,
    pub(crate) term: Term,
    pub(crate) reports: Vec<TransferReport>,
}

#[derive(Default)]
pub(super) struct Observed {
    pub(super) groups: BTreeMap<GroupId, Leadership>,
    /// The time of each peer's last report, on the monotonic clock.
    pub(super) reported_ms: BTreeMap<NodeId, u64>,
    /// Peers that are shutting down and transferring their leaderships away.
    pub(super) leaving: BTreeSet<NodeId>,
    /// Nodes that still have old entries to apply.
    pub(super) behind: BTreeSet<NodeId>,
    /// Nodes that are replicating large entries.
    pub(super) slow: BTreeSet<NodeId>,
    /// Nodes that may have log entries that a backup has yet to store.
    pub(super) with_held_log: BTreeSet<NodeId>,
    /// The reason why this node is not ready, or `None` if it is ready.
    pub(super) not_ready: Option<String>,
    /// The number of replicas on this node.
    pub(super) replicas: usize,
    pub(super) disks: BTreeMap<NodeId, DiskSpace>,
    /// The members of each group, according to the latest report.
    pub(super) members: BTreeMap<GroupId, ReportedMembers>,
    /// The reported transfers of each group that has any.
    pub(super) transfers: BTreeMap<GroupId, ReportedTransfers>,
    /// The estimated size of the live data in each partition that this node leads.
    pub(super) bytes: BTreeMap<PartitionId, u64>,
    /// The groups that had no key to evict when this node last led them.
    pub(super) cannot_evict: BTreeSet<GroupId>,
    /// The load of each partition, according to its leader's latest report.
    pub(super) partitions: BTreeMap<PartitionId, PartitionLoad>,
    pub(super) confirmations: BTreeMap<NodeId, Vec<FreezeConfirmation>>,
    pub(super) defects: BTreeMap<NodeId, Defects>,
    pub(super) builds: BTreeMap<NodeId, Build>,
    pub(super) loads: BTreeMap<NodeId, NodeLoad>,
    pub(super) work: BTreeMap<NodeId, Arc<WorkReport>>,
    /// The revision of the cluster state that each node has stored durably.
    pub(super) stored_revisions: BTreeMap<NodeId, u64>,
    /// The longest lease that each node allows.
    pub(super) lease_us: BTreeMap<NodeId, u64>,
}

/// The members of a group, as reported by its leader.
pub(super) struct ReportedMembers {
    pub(super) as_of: Position,
    pub(super) reported_ms: u64,
    /// The members. The list is empty if a configuration change had not settled yet.
    pub(super) members: Arc<[GroupMember]>,
}

impl ReportedMembers {
    /// Returns the members if they were settled and the report is recent.
    pub(super) fn settled(&self, now_ms: u64) -> Option<Arc<[GroupMember]>> {
        let is_recent = now_ms.saturating_sub(self.reported_ms) <= LIVENESS_TIMEOUT_MS;
        (is_recent && !self.members.is_empty()).then(|| self.members.clone())
    }
}

impl Observed {
    /// Records a report on the node `own`. Returns whether the topology must be refreshed.
    pub(super) fn apply_report(
        &mut self,
        own: NodeId,
        report: &LeaderReport,
        roles: &Roles,
        now_ms: u64,
    ) -> bool {
        let node = NodeId(report.node_id);
        let mut changed = false;

        self.reported_ms.insert(node, now_ms);
        self.defects.insert(node, report.defects.clone().unwrap_or_default());
        if report.disk_total_bytes > 0 {
            let disk = DiskSpace {
                total: report.disk_total_bytes,
                free: report.disk_free_bytes,
                is_short: report.disk_is_short,
                reserve: report.disk_reserve_bytes,
            };
            changed |= self.set_disk(node, disk);
        }

        // The first release reports neither its feature level nor its version.
        let feature_level = FeatureLevel(report.feature_level).max(FeatureLevel::FIRST);
        let version = match report.version.as_str() {
            "" => feature_level.version().unwrap_or_default(),
            version => version,
        };
        self.builds.insert(node, Build { version: version.to_owned(), feature_level });

        self.loads.extend(report.load.map(|load| (node, load)));
        self.work.insert(node, Arc::new(report.work.clone().unwrap_or_default()));
        if node != own {
            self.stored_revisions.insert(node, report.stored_revision);
        }
        self.confirmations.insert(node, report.confirmations.clone());
        if report.lease_us > 0 {
            self.lease_us.insert(node, report.lease_us);
        }
        set_member(&mut self.leaving, node, report.leaving);
        set_member(&mut self.behind, node, report.is_behind);
        set_member(&mut self.slow, node, report.is_slow);
        set_member(&mut self.with_held_log, node, report.has_held_log);
        if let Some(time_ms) = report.followed_until_ms {
            roles.set_followed_until(time_ms);
        }

        for led in &report.groups {
            let Ok(group) = u16::try_from(led.group).map(GroupId) else { continue };
            let as_of = Position { term: Term(led.term), index: LogIndex(led.applied) };
            let latest = self.update_members(group, as_of, &led.members, now_ms);
            let known = self.groups.entry(group).or_default();
            if !latest || as_of.term < known.term {
                continue;
            }

            let resolved = outcome(led.resolved);
            let decided = outcome(led.decided);
            changed |=
                (known.leader, known.resolved, known.decided) != (Some(node), resolved, decided);
            *known = Leadership {
                term: as_of.term,
                leader: Some(node),
                healthy: led.healthy,
                reported_ms: Some(now_ms),
                replicas: led.replicas,
                bytes: led.bytes,
                job: led.job,
                as_of,
                reads_per_second: led.reads_per_second,
                writes_per_second: led.writes_per_second,
                resolved,
                decided,
                cannot_evict: led.cannot_evict,
            };
            roles.apply_report(led);
            self.set_loads(led);
            self.set_transfers(group, node, led);
            if node != own {
                self.forget_sizes(led);
            }
        }

        changed
    }

    /// Sets the load of each partition in a group.
    fn set_loads(&mut self, led: &LedGroup) {
        let numbered =
            |load: &PartitionLoad| Some((PartitionId(load.partition.try_into().ok()?), *load));
        self.partitions.extend(led.partitions.iter().filter_map(numbered));
    }

    /// Replaces a group's transfers with the ones that `leader` reports.
    fn set_transfers(&mut self, group: GroupId, leader: NodeId, led: &LedGroup) {
        if led.transfers.is_empty() {
            self.transfers.remove(&group);
        } else {
            let term = Term(led.term);
            let reports = led.transfers.clone();
            self.transfers.insert(group, ReportedTransfers { leader, term, reports });
        }
    }

    /// Discards this node's size estimates for partitions that another node leads. Otherwise, if
    /// this node regained the leadership, it would report the outdated estimates until the next
    /// sweep.
    fn forget_sizes(&mut self, led: &LedGroup) {
        let partitions = led.partitions.iter().filter_map(|load| load.partition.try_into().ok());
        for partition in partitions {
            self.bytes.remove(&PartitionId(partition));
        }
    }

    /// Returns the group that owns each partition.
    pub(super) fn owners(&self, state: &ClusterState) -> Vec<GroupId> {
        let mut owners: Vec<_> =
            (0..state.partitions).map(|id| state.group_of(PartitionId(id))).collect();

        // A target owns the partitions as soon as it has taken them, even before the meta state
        // records that.
        for (id, handover) in &state.handovers {
            let decided = self.groups.get(&handover.target).map(|target| target.decided);
            if decided == Some(Outcome { id: *id, is_taken: true }) {
                for partition in &handover.partitions {
                    owners[usize::from(partition.0)] = handover.target;
                }
            }
        }
        owners
    }

    /// Sets the space on a node's volume and returns whether `is_short` changed.
    pub(super) fn set_disk(&mut self, node: NodeId, disk: DiskSpace) -> bool {
        let before = self.disks.insert(node, disk).unwrap_or_default();
        before.is_short != disk.is_short
    }

    /// Sets the members of a group. Returns false if a later report is already known.
    fn update_members(
        &mut self,
        group: GroupId,
        as_of: Position,
        members: &[GroupMember],
        reported_ms: u64,
    ) -> bool {
        let known = self.members.get(&group);
        if known.is_some_and(|known| known.as_of > as_of) {
            return false;
        }

        let same =
            known.filter(|known| *known.members == *members).map(|known| known.members.clone());
        let members = same.unwrap_or_else(|| members.into());
        self.members.insert(group, ReportedMembers { as_of, reported_ms, members });
        true
    }
}

pub(super) fn set_member<T: Ord>(set: &mut BTreeSet<T>, item: T, is_member: bool) {
    match is_member {
        true => set.insert(item),
        false => set.remove(&item),
    };
}

fn outcome(reported: Option<HandoverOutcome>) -> Outcome {
    let HandoverOutcome { handover, is_taken } = reported.unwrap_or_default();
    Outcome { id: HandoverId(handover), is_taken }
}
