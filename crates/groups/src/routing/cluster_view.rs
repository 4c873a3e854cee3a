//! This node's view of the cluster: its members and the leader of each group. The view is shared by
//! all threads.
//!
//! It combines three sources: the meta state, the replicas on this node, and the reports that
//! leaders send to all peers. Reports can arrive late and contradict each other, so a leader with a
//! higher term replaces one with a lower term. The information that requests need is published as
//! an immutable [`Topology`], which readers can obtain without blocking each other.

mod nodes;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use flin_data::partitioner::Partitioner;
use flin_meta::{ClusterState, History, MemberState};
use flin_proto::peer::{Defects, GroupMember, LeaderReport, PartitionLoad};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, HandoverId, NodeId, PartitionId, ReplicaId, Term};
use tokio::sync::{Notify, watch};

use super::cluster_shard::ClusterShard;
use super::defects::{OwnDefects, is_unfit_to_lead};
pub use super::observed::{DiskSpace, LIVENESS_TIMEOUT_MS, Leadership};
use super::observed::{Observed, ReportedTransfers, set_member};
use super::roles::{RoleStatus, Roles};
use crate::membership::log_holds::{DOWNTIME_MS_MAX, LogHolds};
use crate::routing::requests::Topology;

/// A node's view of the cluster. Each node has one view for its entire lifetime.
pub struct ClusterView {
    /// The defects of this node.
    pub defects: OwnDefects,
    /// The roles of the partitions. [`ClusterView::role`] combines them.
    pub roles: Roles,
    /// The backups that need the logs of removed replicas.
    pub log_holds: LogHolds,
    /// The cluster's load over the last minute.
    pub(crate) history: Mutex<History>,
    node: NodeId,
    observed: RwLock<Observed>,
    topology: RwLock<Arc<Topology>>,
    topology_changed: Notify,
    /// Whether any node is low on disk space. It is updated together with `topology`, and is kept
    /// separately because the worker checks it for every write.
    space_is_short: AtomicBool,
    /// See [`ClusterView::has_served_level`]. The executors check it for every request.
    has_served_level: AtomicBool,
    cluster: watch::Sender<Option<Arc<ClusterState>>>,
    report: watch::Sender<LeaderReport>,
}

impl ClusterView {
    /// Creates the initial view of `node`, before it has received any information.
    pub fn new(node: NodeId) -> Arc<Self> {
        let topology = Topology {
            node,
            cluster: None,
            partitioner: Partitioner::new(1),
            groups: Vec::new(),
            leaders: Vec::new(),
            serving: Err(FORMING.into()),
            shard: ClusterShard::default(),
        };
        let observed = Observed { not_ready: Some("starting".into()), ..Observed::default() };
        Arc::new(ClusterView {
            defects: OwnDefects::default(),
            roles: Roles::default(),
            log_holds: LogHolds::default(),
            history: Mutex::default(),
            node,
            observed: RwLock::new(observed),
            topology: RwLock::new(Arc::new(topology)),
            topology_changed: Notify::new(),
            space_is_short: AtomicBool::new(false),
            has_served_level: AtomicBool::new(false),
            cluster: watch::Sender::new(None),
            report: watch::Sender::new(LeaderReport::default()),
        })
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns a node's name for use in messages, or its id if the node is not a member.
    pub fn name_of(&self, node: NodeId) -> String {
        let cluster = self.cluster.borrow();
        let member = cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
        member.map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// Subscribes to this node's reports, starting with the latest one, so that they can be sent to
    /// the peers.
    pub fn reports(&self) -> watch::Receiver<LeaderReport> {
        self.report.subscribe()
    }

    /// Applies this node's report locally and publishes it to the peers.
    pub fn report(&self, report: LeaderReport, now_ms: u64) {
        self.apply_report(&report, now_ms);
        self.report.send_replace(report);
    }

    /// Returns the current topology as known to this node. This call is cheap.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.read().expect(POISON).clone()
    }

    /// Returns whether the cluster is known to have reached [`FeatureLevel::OLDEST_SERVED`]. This
    /// call is cheap.
    pub(crate) fn has_served_level(&self) -> bool {
        self.has_served_level.load(Relaxed)
    }

    /// Returns a future that resolves once the topology changes after this call, even if the change
    /// happens before the first poll.
    pub(crate) fn topology_changed(&self) -> impl Future<Output = ()> {
        self.topology_changed.notified()
    }

    /// Subscribes to the meta state, starting with the current one.
    pub fn cluster(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.cluster.subscribe()
    }

    /// Publishes a meta state. Returns false and changes nothing if the same or a later revision is
    /// already known, or if the state belongs to a cluster that was founded separately.
    pub fn set_cluster(&self, state: Arc<ClusterState>) -> bool {
        let is_new = self.cluster.send_if_modified(|current| {
            let is_new = current.as_ref().is_none_or(|known| {
                known.founding_nonce == state.founding_nonce && known.revision < state.revision
            });
            if is_new {
                *current = Some(state.clone());
            }
            is_new
        });

        if is_new {
            let mut observed = self.observed_mut();
            observed.groups.retain(|group, _| !state.is_dissolved(*group));
            observed.members.retain(|group, _| !state.is_dissolved(*group));
            observed.transfers.retain(|group, _| !state.is_dissolved(*group));
            drop(observed);
            self.refresh_topology();
        }
        is_new
    }

    /// Updates a group's leader based on what the local replica knows.
    pub fn update_leader(&self, group: GroupId, term: Term, leader: Option<NodeId>) {
        let mut observed = self.observed_mut();
        let known = observed.groups.entry(group).or_default();
        if term < known.term || (known.term, known.leader) == (term, leader) {
            return;
        }
        // If the replica has lost contact with the leader, keep the leader's report for the same
        // term, which is more informative.
        if term == known.term && leader.is_none() && known.leader != Some(self.node) {
            return;
        }

        known.term = term;
        known.leader = leader;
        drop(observed);
        self.refresh_topology();
    }

    /// Forgets a leaderless term when this node's replica is removed. The replica may have
    /// campaigned in terms that its group will never reach, and those terms would mask the leader's
    /// reports.
    pub(crate) fn forget_leaderless_term(&self, group: GroupId) {
        let mut observed = self.observed_mut();
        if let Some(known) = observed.groups.get_mut(&group).filter(|entry| entry.leader.is_none())
        {
            known.term = known.as_of.term;
        }
    }

    /// Applies a node's report, which says which groups it leads, how much disk space it has, and
    /// whether it is shutting down.
    pub fn apply_report(&self, report: &LeaderReport, now_ms: u64) {
        self.log_holds.apply_report(&report.log_holds);
        let changed = self.observed_mut().apply_report(self.node, report, &self.roles, now_ms);
        if changed {
            self.refresh_topology();
        }
    }

    /// Returns whether `node` may have log entries that a backup has yet to store, and has not been
    /// down for longer than a restart takes.
    pub fn has_held_log(&self, node: NodeId, now_ms: u64) -> bool {
        let is_reported = self.observed().with_held_log.contains(&node);
        is_reported && self.unresponsive_ms(node, now_ms).is_some_and(|ms| ms <= DOWNTIME_MS_MAX)
    }

    /// Returns whether the cluster is a primary, a standby or demoted.
    pub fn role(&self) -> RoleStatus {
        self.roles.status(self.topology().partitions(), self.ready().is_ok())
    }

    /// Returns `Ok` if this node is ready, or otherwise the reason why it is not.
    pub fn ready(&self) -> Result<(), String> {
        self.observed().not_ready.clone().map_or(Ok(()), Err)
    }

    /// Publishes the reason why this node is not ready. `None` means that it is ready.
    pub(crate) fn set_ready(&self, not_ready: Option<String>) {
        self.observed_mut().not_ready = not_ready;
    }

    /// Returns the number of partitions on this node, plus one if it has a replica of the meta
    /// group.
    pub fn replicas(&self) -> usize {
        self.observed().replicas
    }

    pub(crate) fn set_replicas(&self, replicas: usize) {
        self.observed_mut().replicas = replicas;
    }

    /// Returns a group's leader and the contents of its last report.
    pub fn leadership(&self, group: GroupId) -> Leadership {
        self.observed().groups.get(&group).copied().unwrap_or_default()
    }

    /// Returns the transfers in the last report about a group, regardless of the report's age.
    /// Returns `None` if it listed no transfers.
    pub(crate) fn transfers(&self, group: GroupId) -> Option<ReportedTransfers> {
        self.observed().transfers.get(&group).cloned()
    }

    /// Returns whether the leader of `group` has reported that `node` is still missing part of its
    /// snapshot.
    pub(crate) fn awaits_snapshot(&self, group: GroupId, node: NodeId) -> bool {
        let bytes = self.leadership(group).bytes;
        let transfers = self.transfers(group);
        let mut reports = transfers.iter().flat_map(|transfers| &transfers.reports);
        reports.any(|report| report.node == node.0 && report.bytes_done < bytes)
    }

    /// Returns the leadership of a partition's group, but with the size and load of that partition
    /// only.
    pub fn partition_leadership(&self, partition: PartitionId) -> Leadership {
        let known = self.topology().group_of(partition).map(|group| self.leadership(group));
        let load = self.observed().partitions.get(&partition).copied();
        let PartitionLoad { bytes, reads_per_second, writes_per_second, .. } =
            load.unwrap_or_default();
        Leadership { bytes, reads_per_second, writes_per_second, ..known.unwrap_or_default() }
    }

    /// Returns the number of partitions that this node leads, plus one if it leads the meta group.
    pub fn leaderships(&self) -> usize {
        let topology = self.topology();
        let meta = self.leadership(GroupId::META).leader;
        topology.leaders.iter().chain([&meta]).filter(|leader| **leader == Some(self.node)).count()
    }

    /// Returns the replicas whose nodes have confirmed the freeze for a handover.
    pub(crate) fn confirmed(&self, id: HandoverId) -> BTreeSet<ReplicaId> {
        let observed = self.observed();
        let confirmations =
            observed.confirmations.values().flatten().filter(|freeze| freeze.handover == id.0);
        confirmations
            .flat_map(|freeze| [freeze.source_replica, freeze.target_replica])
            .map(ReplicaId)
            .collect()
    }

    /// Returns whether another node is up and not shutting down, and could therefore take over
    /// leaderships.
    pub fn has_available_peers(&self, now_ms: u64) -> bool {
        let observed = self.observed();
        observed.reported_ms.iter().any(|(node, at)| {
            *node != self.node
                && !observed.leaving.contains(node)
                && now_ms.saturating_sub(*at) <= LIVENESS_TIMEOUT_MS
        })
    }

    /// Returns the nodes that should be given a leadership only if no other node can take it.
    /// According to their last reports, they have a defect or still have old entries to apply.
    pub(crate) fn avoided_leaders(&self) -> BTreeSet<NodeId> {
        let unfit = self.unfit_to_lead();
        &unfit | &self.observed().behind
    }

    /// Returns the nodes whose last report says that they are replicating large entries.
    pub(crate) fn slow_nodes(&self) -> BTreeSet<NodeId> {
        self.observed().slow.clone()
    }

    /// Stops counting `node` as slow until its next report.
    pub(crate) fn forget_slowness(&self, node: NodeId) {
        self.observed_mut().slow.remove(&node);
    }

    /// Returns the defects in the last report from `node`.
    pub fn defects_of(&self, node: NodeId) -> Defects {
        self.observed().defects.get(&node).cloned().unwrap_or_default()
    }

    /// Returns the nodes that should not lead any group, according to their last reports.
    pub(crate) fn unfit_to_lead(&self) -> BTreeSet<NodeId> {
        let observed = self.observed();
        let unfit = observed.defects.iter().filter(|(_, defects)| is_unfit_to_lead(defects));
        unfit.map(|(node, _)| *node).collect()
    }

    /// Returns whether `node` has reported recently. This node always counts as alive.
    pub fn is_alive(&self, node: NodeId, now_ms: u64) -> bool {
        self.unresponsive_ms(node, now_ms).is_some_and(|ms| ms <= LIVENESS_TIMEOUT_MS)
    }

    /// Returns a group's members if its current leader has recently reported them as settled.
    pub fn members(&self, group: GroupId, now_ms: u64) -> Option<Arc<[GroupMember]>> {
        let observed = self.observed();
        let reported = observed.members.get(&group)?;
        let known = observed.groups.get(&group)?;
        (known.term == reported.as_of.term).then(|| reported.settled(now_ms))?
    }

    /// Works like [`ClusterView::members`], but accepts a report from any leader whose term is at
    /// least `term`. This node may know of a later term than that leader's, because a removed
    /// replica campaigns forever, in terms that no other member knows about.
    pub fn members_since(
        &self,
        group: GroupId,
        term: Term,
        now_ms: u64,
    ) -> Option<Arc<[GroupMember]>> {
        let observed = self.observed();
        observed.members.get(&group).filter(|reported| reported.as_of.term >= term)?.settled(now_ms)
    }

    /// Returns the estimated size of a partition's live data. Uses the local replica's estimate if
    /// there is one, and the leader's report otherwise.
    pub(crate) fn estimated_bytes(&self, partition: PartitionId) -> u64 {
        let observed = self.observed();
        let reported = || observed.partitions.get(&partition).map(|load| load.bytes);
        observed.bytes.get(&partition).copied().or_else(reported).unwrap_or_default()
    }

    /// Returns the size of the live data in the whole cluster, as of about a second ago.
    pub fn data_bytes(&self) -> u64 {
        (0..self.topology().partitions()).map(|id| self.estimated_bytes(PartitionId(id))).sum()
    }

    /// Returns whether `group`, which this node leads, has no key to evict. The value is included
    /// in this node's next report.
    pub(crate) fn cannot_evict(&self, group: GroupId) -> bool {
        self.observed().cannot_evict.contains(&group)
    }

    pub(crate) fn set_cannot_evict(&self, group: GroupId, cannot: bool) {
        set_member(&mut self.observed_mut().cannot_evict, group, cannot);
    }

    pub(crate) fn set_estimated_bytes(&self, partition: PartitionId, bytes: u64) {
        self.observed_mut().bytes.insert(partition, bytes);
    }

    fn observed(&self) -> RwLockReadGuard<'_, Observed> {
        self.observed.read().expect(POISON)
    }

    fn observed_mut(&self) -> RwLockWriteGuard<'_, Observed> {
        self.observed.write().expect(POISON)
    }

    fn refresh_topology(&self) {
        let cluster = self.cluster.borrow().clone();
        let serving = serving(cluster.as_deref());

        // Read the observations while holding the topology lock, so that the later of two
        // concurrent refreshes never publishes older data.
        let mut topology = self.topology.write().expect(POISON);
        let observed = self.observed();

        let groups = cluster.as_ref().map_or_else(Vec::new, |state| observed.owners(state));
        let leaders = groups.iter().map(|group| observed.groups.get(group)?.leader).collect();

        let is_gone = |node| cluster.as_ref().is_some_and(|state| has_left(state, node));
        let space_is_short =
            observed.disks.iter().any(|(node, disk)| disk.is_short && !is_gone(*node));
        self.space_is_short.store(space_is_short, Relaxed);

        if cluster.as_ref().is_some_and(|state| state.allows(FeatureLevel::OLDEST_SERVED)) {
            self.has_served_level.store(true, Relaxed);
        }

        let node = self.node;
        let partitioner = cluster.as_ref().map_or(Partitioner::new(1), |state| state.partitioner());
        let shard = ClusterShard::default();
        let mut next = Topology { node, cluster, partitioner, groups, leaders, serving, shard };
        next.shard = topology.shard.successor(&next);
        *topology = Arc::new(next);
        drop((observed, topology));
        self.topology_changed.notify_waiters();
    }
}

/// Returns `Ok` if a cluster in this `state` serves clients, or otherwise an explanation for the
/// clients.
fn serving(state: Option<&ClusterState>) -> Result<(), String> {
    match state.filter(|state| state.formed) {
        None => Err(FORMING.into()),
        Some(state) if !state.allows(FeatureLevel::OLDEST_SERVED) => Err(UPGRADING.into()),
        Some(_) => Ok(()),
    }
}

/// Returns whether `node` has been removed or replaced, in which case its last report is irrelevant
/// to the cluster.
fn has_left(state: &ClusterState, node: NodeId) -> bool {
    let member = state.members.get(&node);
    member.map_or(node < state.next_node_id, |member| member.state == MemberState::Replaced)
}

const FORMING: &str = "the cluster is still forming; try again in a moment";
/// The reason that clients are given when a cluster below [`FeatureLevel::OLDEST_SERVED`] rejects
/// them.
pub const UPGRADING: &str =
    "the cluster's feature level is being raised for this version, which needs all nodes to be up";
const POISON: &str = "no thread panics while it holds the cluster view";

#[cfg(test)]
mod tests {
    use flin_proto::peer::{LedGroup, PartitionLoad};

    use super::*;

    #[test]
    fn size_reported_by_a_new_leader_replaces_the_previous_leaders_size() {
        let view = ClusterView::new(NodeId(1));
        let partition = PartitionId(0);
        let report = |node_id, bytes| {
            let partitions = vec![PartitionLoad { bytes, ..Default::default() }];
            let led = LedGroup { group: 1, term: node_id, partitions, ..Default::default() };
            view.apply_report(
                &LeaderReport { node_id, groups: vec![led], ..Default::default() },
                0,
            );
        };

        view.set_estimated_bytes(partition, 10);
        report(1, 5);
        assert_eq!(view.estimated_bytes(partition), 10);
        report(2, 9_000);
        assert_eq!(view.estimated_bytes(partition), 9_000);
    }
}
