//! What a node has heard from its replicas and from the reports of its peers, which its
//! [view](super::cluster_view) is made of.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_data::handover::Outcome;
use flin_meta::{ClusterState, Position};
use flin_proto::peer::{
    Defects, FreezeConfirmation, GroupMember, JobReport, LedGroup, NodeLoad, PartitionLoad,
    TransferReport, WorkReport,
};
use flin_storage::ids::{GroupId, NodeId, PartitionId, Term};

use crate::membership::build::Build;

/// A node that has not reported for this long counts as down, in reports and for health checks.
/// Nothing is moved because of it.
pub const LIVENESS_TIMEOUT_MS: u64 = 3_000;

/// A group's leader, and what it last reported.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Leadership {
    /// The latest term that this node knows of.
    pub term: Term,
    /// The node that leads in it, if known.
    pub leader: Option<NodeId>,
    /// The number of voters that are up and caught up, as reported by the leader.
    pub healthy: u32,
    /// When the leader reported, by the monotonic clock; `None` if it has not yet.
    pub reported_ms: Option<u64>,
    /// The number of voters.
    pub replicas: u32,
    /// The estimated bytes of live data.
    pub bytes: u64,
    /// How far the group's job is.
    pub job: Option<JobReport>,
    /// The term and applied index of the leader at the time of the report.
    pub as_of: Position,
    /// The reads that the leader serves.
    pub reads_per_second: u32,
    /// The writes that it serves.
    pub writes_per_second: u32,
    /// The group's last hand-over as the source.
    pub resolved: Outcome,
    /// Its last hand-over as the target.
    pub decided: Outcome,
    /// Whether it is above its share of a cache, and has no key to evict.
    pub cannot_evict: bool,
}

impl Leadership {
    /// Whether a leader has reported lately.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        self.reported_ms.is_some_and(|at| now_ms.saturating_sub(at) <= LIVENESS_TIMEOUT_MS)
    }
}

/// The space of a node's data volume, in bytes; zeros if it is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The size of the volume.
    pub total: u64,
    /// What is free of it.
    pub free: u64,
    /// Whether that is so little that writes which add data are refused.
    pub is_short: bool,
    /// The free space below which that happens.
    pub reserve: u64,
}

/// The replicas that the leader of a group brings up to date, by its last report.
#[derive(Clone, Debug)]
pub(crate) struct ReportedTransfers {
    pub(crate) leader: NodeId,
    pub(crate) term: Term,
    pub(crate) reports: Vec<TransferReport>,
}

#[derive(Default)]
pub(super) struct Observed {
    pub(super) groups: BTreeMap<GroupId, Leadership>,
    /// When each peer reported last, by the monotonic clock.
    pub(super) reported_ms: BTreeMap<NodeId, u64>,
    /// Peers that shut down and transfer their leaderships away.
    pub(super) leaving: BTreeSet<NodeId>,
    /// Nodes that have yet to apply old entries.
    pub(super) behind: BTreeSet<NodeId>,
    /// Why this node is not ready; `None` if it is.
    pub(super) not_ready: Option<String>,
    /// The number of replicas on this node.
    pub(super) replicas: usize,
    pub(super) disks: BTreeMap<NodeId, DiskSpace>,
    /// The members of each group, by the latest report.
    pub(super) members: BTreeMap<GroupId, ReportedMembers>,
    /// Only of groups that have some.
    pub(super) transfers: BTreeMap<GroupId, ReportedTransfers>,
    /// The estimated live data of partitions that are led here.
    pub(super) bytes: BTreeMap<PartitionId, u64>,
    /// The groups that had no key to evict when they were last led here.
    pub(super) cannot_evict: BTreeSet<GroupId>,
    /// Each partition by the latest report of its leader.
    pub(super) partitions: BTreeMap<PartitionId, PartitionLoad>,
    pub(super) confirmations: BTreeMap<NodeId, Vec<FreezeConfirmation>>,
    pub(super) defects: BTreeMap<NodeId, Defects>,
    pub(super) builds: BTreeMap<NodeId, Build>,
    pub(super) loads: BTreeMap<NodeId, NodeLoad>,
    pub(super) work: BTreeMap<NodeId, Arc<WorkReport>>,
    /// The revision of the cluster state that each node would still have after a crash.
    pub(super) stored_revisions: BTreeMap<NodeId, u64>,
    /// The longest lease that each node allows.
    pub(super) lease_us: BTreeMap<NodeId, u64>,
}

/// The members of a group, as its leader reported them.
pub(super) struct ReportedMembers {
    pub(super) as_of: Position,
    pub(super) reported_ms: u64,
    /// Empty while a configuration change was not settled.
    pub(super) members: Arc<[GroupMember]>,
}

impl ReportedMembers {
    /// The members, if they were settled and the report is recent.
    pub(super) fn settled(&self, now_ms: u64) -> Option<Arc<[GroupMember]>> {
        let is_recent = now_ms.saturating_sub(self.reported_ms) <= LIVENESS_TIMEOUT_MS;
        (is_recent && !self.members.is_empty()).then(|| self.members.clone())
    }
}

impl Observed {
    /// Sets the loads of the partitions of a group. An older version reports them as those of the
    /// group.
    pub(super) fn set_loads(&mut self, group: GroupId, led: &LedGroup) {
        let LedGroup { bytes, reads_per_second, writes_per_second, .. } = *led;
        if let Some(first) =
            group.first_partition().filter(|_| led.partitions.is_empty() && led.resolved.is_none())
        {
            let partition = first.0.into();
            let load = PartitionLoad { partition, bytes, reads_per_second, writes_per_second };
            self.partitions.insert(first, load);
        }
        let numbered =
            |load: &PartitionLoad| Some((PartitionId(load.partition.try_into().ok()?), *load));
        self.partitions.extend(led.partitions.iter().filter_map(numbered));
    }

    /// Sets the transfers of a group to those that `leader` reports.
    pub(super) fn set_transfers(&mut self, group: GroupId, leader: NodeId, led: &LedGroup) {
        if led.transfers.is_empty() {
            self.transfers.remove(&group);
        } else {
            let term = Term(led.term);
            let reports = led.transfers.clone();
            self.transfers.insert(group, ReportedTransfers { leader, term, reports });
        }
    }

    /// Forgets this node's own sizes of partitions that another node leads. If the leadership came
    /// back, they would be reported until the next sweep, however old they are.
    pub(super) fn forget_sizes(&mut self, led: &LedGroup) {
        let partitions = led.partitions.iter().filter_map(|load| load.partition.try_into().ok());
        for partition in partitions {
            self.bytes.remove(&PartitionId(partition));
        }
    }

    /// The group that owns each partition.
    pub(super) fn owners(&self, state: &ClusterState) -> Vec<GroupId> {
        let mut owners: Vec<_> =
            (0..state.partitions).map(|it| state.group_of(PartitionId(it))).collect();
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

    /// Sets the space of a node's volume; returns whether `is_short` changed.
    pub(super) fn set_disk(&mut self, node: NodeId, disk: DiskSpace) -> bool {
        let before = self.disks.insert(node, disk).unwrap_or_default();
        before.is_short != disk.is_short
    }

    /// Sets the members of a group; returns false if a later report is known already.
    pub(super) fn update_members(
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
