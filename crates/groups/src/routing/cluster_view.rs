//! What this node knows of the cluster: its members, and who leads which group. Shared by all threads.
//!
//! There are three sources: the meta state, the replicas on this node, and the reports that leaders send to all
//! peers. Reports may be late and contradict each other, so a leader of a higher term replaces one of a lower.
//! What requests need is published as an immutable [`Topology`], which readers take without waiting for each
//! other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, RwLock};

use flin_meta::{ClusterState, Position};
use flin_proto::peer::{GroupMember, JobReport, LeaderReport, NodeLoad};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, LogIndex, NodeId, Term};
use tokio::sync::watch;

use crate::membership::build::Build;
use crate::routing::requests::Topology;

/// A node that has not reported for this long counts as down, in reports and for health checks. Nothing is
/// moved because of it.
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
}

/// What a node knows of the cluster. There is one for each node, which lives as long as it.
pub struct ClusterView {
    node: NodeId,
    observed: RwLock<Observed>,
    topology: RwLock<Arc<Topology>>,
    /// The same as in `topology`, for the worker, which asks for every write.
    space_is_short: AtomicBool,
    cluster: watch::Sender<Option<Arc<ClusterState>>>,
    report: watch::Sender<LeaderReport>,
}

#[derive(Default)]
struct Observed {
    groups: BTreeMap<GroupId, Leadership>,
    /// When each peer reported last, by the monotonic clock.
    reported_ms: BTreeMap<NodeId, u64>,
    /// Peers that shut down and transfer their leaderships away.
    leaving: BTreeSet<NodeId>,
    /// Why this node is not ready; `None` if it is.
    not_ready: Option<String>,
    /// The number of replicas on this node.
    replicas: usize,
    disks: BTreeMap<NodeId, DiskSpace>,
    /// The members of each group, by the latest report.
    members: BTreeMap<GroupId, ReportedMembers>,
    /// The estimated live data of groups that have a replica here.
    bytes: BTreeMap<GroupId, u64>,
    builds: BTreeMap<NodeId, Build>,
    loads: BTreeMap<NodeId, NodeLoad>,
    /// The longest lease that each node allows.
    lease_us: BTreeMap<NodeId, u64>,
}

/// The members of a group, as its leader reported them.
struct ReportedMembers {
    as_of: Position,
    reported_ms: u64,
    /// Empty while a configuration change was not settled.
    members: Arc<[GroupMember]>,
}

impl ReportedMembers {
    /// The members, if they were settled and the report is recent.
    fn settled(&self, now_ms: u64) -> Option<Arc<[GroupMember]>> {
        let is_recent = now_ms.saturating_sub(self.reported_ms) <= LIVENESS_TIMEOUT_MS;
        (is_recent && !self.members.is_empty()).then(|| self.members.clone())
    }
}

impl Observed {
    /// Sets the space of a node's volume; returns whether `is_short` changed.
    fn set_disk(&mut self, node: NodeId, disk: DiskSpace) -> bool {
        let before = self.disks.insert(node, disk).unwrap_or_default();
        before.is_short != disk.is_short
    }

    /// Sets the members of a group; returns false if a later report is known already.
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

impl ClusterView {
    /// What `node` knows before it has heard anything.
    pub fn new(node: NodeId) -> Arc<Self> {
        let topology = Topology {
            node,
            cluster: None,
            leaders: Vec::new(),
            serving: Err(FORMING.into()),
            space_is_short: false,
        };
        Arc::new(ClusterView {
            node,
            observed: RwLock::new(Observed {
                not_ready: Some("starting".into()),
                ..Observed::default()
            }),
            topology: RwLock::new(Arc::new(topology)),
            space_is_short: AtomicBool::new(false),
            cluster: watch::Sender::new(None),
            report: watch::Sender::new(LeaderReport::default()),
        })
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The name of a node, for messages; its id if it is not a member.
    pub fn name_of(&self, node: NodeId) -> String {
        let cluster = self.cluster.borrow();
        let member = cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
        member.map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// This node's reports, the last one and all that follow, to be sent to the peers.
    pub fn reports(&self) -> watch::Receiver<LeaderReport> {
        self.report.subscribe()
    }

    /// Publishes this node's report, here and to the peers.
    pub fn report(&self, report: LeaderReport, now_ms: u64) {
        self.apply_report(&report, now_ms);
        self.report.send_replace(report);
    }

    /// The cluster as this node knows it now. Cheap.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.read().expect(POISON).clone()
    }

    /// The meta state, the current one and all that follow.
    pub fn cluster(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.cluster.subscribe()
    }

    /// Publishes a meta state; returns false, and changes nothing, if one of the same or a later revision is
    /// known.
    pub fn set_cluster(&self, state: Arc<ClusterState>) -> bool {
        let is_new = self.cluster.send_if_modified(|current| {
            let is_new = current.as_ref().is_none_or(|known| known.revision < state.revision);
            if is_new {
                *current = Some(state);
            }
            is_new
        });
        if is_new {
            self.refresh_topology();
        }
        is_new
    }

    /// Updates a group's leader with what the replica on this node knows.
    pub fn update_leader(&self, group: GroupId, term: Term, leader: Option<NodeId>) {
        let mut observed = self.observed.write().expect(POISON);
        let known = observed.groups.entry(group).or_default();
        if term < known.term || (known.term, known.leader) == (term, leader) {
            return;
        }
        // A replica that has lost contact to the leader knows less than the leader's report of the same term.
        if term == known.term && leader.is_none() && known.leader != Some(self.node) {
            return;
        }
        (known.term, known.leader) = (term, leader);
        drop(observed);
        self.refresh_topology();
    }

    /// Applies the report of a node: what it leads, how much space it has, and whether it shuts down.
    pub fn apply_report(&self, report: &LeaderReport, now_ms: u64) {
        let node = NodeId(report.node_id);
        let mut changed = false;
        let mut observed = self.observed.write().expect(POISON);
        observed.reported_ms.insert(node, now_ms);
        if report.disk_total_bytes > 0 {
            let disk = DiskSpace {
                total: report.disk_total_bytes,
                free: report.disk_free_bytes,
                is_short: report.disk_is_short,
            };
            changed |= observed.set_disk(node, disk);
        }
        // The first release reports neither.
        let feature_level = FeatureLevel(report.feature_level).max(FeatureLevel::FIRST);
        let version = match report.version.as_str() {
            "" => feature_level.version().unwrap_or_default(),
            version => version,
        };
        let build = Build { version: version.to_owned(), feature_level };
        if observed.builds.get(&node) != Some(&build) {
            observed.builds.insert(node, build);
        }
        observed.loads.extend(report.load.map(|load| (node, load)));
        if report.lease_us > 0 {
            observed.lease_us.insert(node, report.lease_us);
        }
        if report.leaving {
            observed.leaving.insert(node);
        } else {
            observed.leaving.remove(&node);
        }
        for led in &report.groups {
            let Ok(group) = u16::try_from(led.group) else { continue };
            let as_of = Position { term: Term(led.term), index: LogIndex(led.applied) };
            let latest = observed.update_members(GroupId(group), as_of, &led.members, now_ms);
            let known = observed.groups.entry(GroupId(group)).or_default();
            if !latest || as_of.term < known.term {
                continue;
            }
            changed |= known.leader != Some(node);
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
            };
        }
        drop(observed);
        if changed {
            self.refresh_topology();
        }
    }

    /// Whether this node is ready, else why not.
    pub fn ready(&self) -> Result<(), String> {
        match &self.observed.read().expect(POISON).not_ready {
            None => Ok(()),
            Some(reason) => Err(reason.clone()),
        }
    }

    /// Publishes why this node is not ready, or that it is.
    pub(crate) fn set_ready(&self, not_ready: Option<String>) {
        self.observed.write().expect(POISON).not_ready = not_ready;
    }

    /// The number of replicas on this node, that of the meta group included.
    pub fn replicas(&self) -> usize {
        self.observed.read().expect(POISON).replicas
    }

    pub(crate) fn set_replicas(&self, replicas: usize) {
        self.observed.write().expect(POISON).replicas = replicas;
    }

    /// The leader of a group, and what it last reported.
    pub fn leadership(&self, group: GroupId) -> Leadership {
        self.observed.read().expect(POISON).groups.get(&group).copied().unwrap_or_default()
    }

    /// The number of groups that this node leads.
    pub fn led_groups(&self) -> usize {
        let observed = self.observed.read().expect(POISON);
        observed.groups.values().filter(|known| known.leader == Some(self.node)).count()
    }

    /// Whether there is another node that is up and does not shut down, so that it could take leaderships over.
    pub fn has_available_peers(&self, now_ms: u64) -> bool {
        let observed = self.observed.read().expect(POISON);
        observed.reported_ms.iter().any(|(node, at)| {
            *node != self.node
                && !observed.leaving.contains(node)
                && now_ms.saturating_sub(*at) <= LIVENESS_TIMEOUT_MS
        })
    }

    /// Whether `node` has reported recently. This node always counts as alive.
    pub fn is_alive(&self, node: NodeId, now_ms: u64) -> bool {
        let observed = self.observed.read().expect(POISON);
        node == self.node
            || observed
                .reported_ms
                .get(&node)
                .is_some_and(|at| now_ms.saturating_sub(*at) <= LIVENESS_TIMEOUT_MS)
    }

    /// The members of a group, if its current leader has recently reported them as settled.
    pub fn members(&self, group: GroupId, now_ms: u64) -> Option<Arc<[GroupMember]>> {
        let observed = self.observed.read().expect(POISON);
        let reported = observed.members.get(&group)?;
        let known = observed.groups.get(&group)?;
        (known.term == reported.as_of.term).then(|| reported.settled(now_ms))?
    }

    /// As [`ClusterView::members`], by a leader of `term` or later. A later term than that leader's may be
    /// known: a replica that was removed campaigns for ever, in terms that no other member knows of.
    pub fn members_since(
        &self,
        group: GroupId,
        term: Term,
        now_ms: u64,
    ) -> Option<Arc<[GroupMember]>> {
        let observed = self.observed.read().expect(POISON);
        observed.members.get(&group).filter(|reported| reported.as_of.term >= term)?.settled(now_ms)
    }

    /// How long ago `node` reported last; `None` if it has not since this node started, and 0 for this node.
    pub fn unresponsive_ms(&self, node: NodeId, now_ms: u64) -> Option<u64> {
        if node == self.node {
            return Some(0);
        }
        let observed = self.observed.read().expect(POISON);
        observed.reported_ms.get(&node).map(|at| now_ms.saturating_sub(*at))
    }

    /// The shortest of the leases that nodes allow, by their last reports.
    pub(crate) fn shortest_lease_us(&self) -> Option<u64> {
        self.observed.read().expect(POISON).lease_us.values().copied().min()
    }

    /// The program of a node, by its last report; `None` if there was none since this node started.
    pub fn build(&self, node: NodeId) -> Option<Build> {
        self.observed.read().expect(POISON).builds.get(&node).cloned()
    }

    /// What the clients of a node do, by its last report.
    pub fn load(&self, node: NodeId) -> Option<NodeLoad> {
        self.observed.read().expect(POISON).loads.get(&node).copied()
    }

    /// Sets what this node's next report says of its clients.
    pub fn set_own_load(&self, load: NodeLoad) {
        self.observed.write().expect(POISON).loads.insert(self.node, load);
    }

    /// The space of a node's data volume, by its last report.
    pub fn disk(&self, node: NodeId) -> DiskSpace {
        self.observed.read().expect(POISON).disks.get(&node).copied().unwrap_or_default()
    }

    /// Publishes the space of this node's data volume.
    pub fn set_own_disk(&self, disk: DiskSpace) {
        if self.observed.write().expect(POISON).set_disk(self.node, disk) {
            self.refresh_topology();
        }
    }

    /// Whether the disk of any node was nearly full by its last report. Cheap.
    pub fn space_is_short(&self) -> bool {
        self.space_is_short.load(Relaxed)
    }

    /// The first of `nodes` that is alive and has a nearly full disk.
    pub fn short_of_space(
        &self,
        mut nodes: impl Iterator<Item = NodeId>,
        now_ms: u64,
    ) -> Option<NodeId> {
        nodes.find(|node| self.disk(*node).is_short && self.is_alive(*node, now_ms))
    }

    /// The estimated live data of a group: by this node's replica, or else as its leader reported.
    pub fn estimated_bytes(&self, group: GroupId) -> u64 {
        let observed = self.observed.read().expect(POISON);
        let reported = || observed.groups.get(&group).map(|known| known.bytes);
        observed.bytes.get(&group).copied().or_else(reported).unwrap_or_default()
    }

    pub(crate) fn set_estimated_bytes(&self, group: GroupId, bytes: u64) {
        self.observed.write().expect(POISON).bytes.insert(group, bytes);
    }

    fn refresh_topology(&self) {
        let cluster = self.cluster.borrow().clone();
        let partitions = cluster.as_ref().map_or(0, |state| state.partitions);
        let serving = match &cluster {
            Some(state) if state.formed => Ok(()),
            _ => Err(FORMING.to_owned()),
        };
        // What was observed is read under the topology's lock, so that of two concurrent refreshes the later
        // one never publishes older data.
        let mut topology = self.topology.write().expect(POISON);
        let observed = self.observed.read().expect(POISON);
        let leader =
            |partition: u16| observed.groups.get(&GroupId(partition + 1)).and_then(|f| f.leader);
        let leaders = (0..partitions).map(leader).collect();
        let space_is_short = observed.disks.values().any(|disk| disk.is_short);
        self.space_is_short.store(space_is_short, Relaxed);
        *topology =
            Arc::new(Topology { node: self.node, cluster, leaders, serving, space_is_short });
    }
}

const FORMING: &str = "the cluster is still forming; try again in a moment";
const POISON: &str = "no thread panics while it holds the cluster view";
