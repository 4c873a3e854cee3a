//! The simulated operator. It confirms that the cluster has formed, removes members, lets machines
//! with new disks join, and finalizes upgrades. It also stands in for the nodes' task that raises
//! an old cluster, which is part of `flin-node`.

use std::collections::BTreeSet;

use flin_data::partitioner::KeyFamilies;
use flin_groups::clock::Clock;
use flin_groups::membership::feature_level::{FeatureLevelRaise, next_raise};
use flin_groups::routing::requests::{RequestError, Requests};
use flin_meta::{Change, ClusterState, MemberState, Tie, TiePeriod};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId, PartitionId};
use tokio::sync::oneshot;

use crate::control_plane::ControlPlane;
use crate::endpoints::{Endpoint, Endpoints};
use crate::ids::MachineId;
use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Time};
use crate::upgrade::LAST_RELEASE;

/// The interval between reconciliations.
const RECONCILE_INTERVAL_US: u64 = 300_000;

/// The percentage of reconciliations that change the number of Raft groups, in runs that regroup.
const REGROUP_PERCENT: u64 = 30;

/// The percentage of those reconciliations that tie partitions instead of changing the number of
/// Raft groups.
const TIE_PERCENT: u64 = 30;

/// The operator of one cluster.
pub struct Operator {
    /// The cluster's id.
    pub cluster_id: ClusterId,
    /// See [`Plan::initial_level`](crate::plan::Plan::initial_level).
    pub initial_level: FeatureLevel,
    /// The key families that the operator forms the cluster with.
    pub key_families: KeyFamilies,
    /// The simulated time.
    pub time: Time,
    /// The nodes that the operator can connect to.
    pub endpoints: Endpoints,
    /// The desired members and the observed disks.
    pub control_plane: ControlPlane,
    /// The spawner that runs requests on the nodes.
    pub spawner: Spawner,
    /// The random number generator that picks which node receives each request.
    pub prng: Prng,
}

impl Operator {
    /// Reconciles the cluster until the simulation ends.
    pub async fn run(mut self) {
        loop {
            self.time.sleep(RECONCILE_INTERVAL_US).await;
            let endpoints = self.endpoints.all();
            let Some((machine_id, endpoint)) = self.prng.pick(&endpoints).cloned() else {
                continue;
            };
            let Some(state) = endpoint.router.topology().cluster.clone() else { continue };

            if !state.formed {
                self.form(machine_id, &endpoint, &state).await;
                continue;
            }

            // Read the level directly, because one of the mutants makes `allows` always return
            // true.
            self.request_joins();
            if state.feature_level < FeatureLevel::OLDEST_SERVED {
                self.raise_old_cluster(machine_id, &endpoint, &state).await;
                // A member that is gone blocks the raise until it has been removed.
                self.reconcile_members(machine_id, &endpoint, &state).await;
                continue;
            }

            if self.control_plane.may_finalize()
                && let Some(raise) = possible_raise(&endpoint, &state)
            {
                self.raise_level(machine_id, &endpoint, raise).await;
            }
            self.reconcile_members(machine_id, &endpoint, &state).await;
            if self.control_plane.regroups() && self.prng.percent(REGROUP_PERCENT) {
                let change = self.random_regrouping(&endpoint, &state);
                self.request(machine_id, &endpoint, change).await;
            }
        }
    }

    /// Takes the next step towards a formed cluster. The last release founds every cluster at
    /// level 1, and raises the level before the cluster is formed.
    async fn form(&self, machine_id: MachineId, endpoint: &Endpoint, state: &ClusterState) {
        if state.feature_level < self.initial_level {
            let members = state.members.keys().copied().collect();
            let raise = FeatureLevelRaise { level: self.initial_level, members };
            return self.raise_level(machine_id, endpoint, raise).await;
        }

        let change = if state.key_families == self.key_families {
            Change::ConfirmFormed { cluster_id: self.cluster_id }
        } else {
            Change::SetKeyFamilies { families: self.key_families.clone(), is_standby: false }
        };
        self.request(machine_id, endpoint, change).await;
    }

    /// Returns a change that either sets a new number of Raft groups or ties random partitions for
    /// a few seconds.
    fn random_regrouping(&mut self, endpoint: &Endpoint, state: &ClusterState) -> Change {
        if self.prng.percent(TIE_PERCENT) {
            let partitions =
                (0..state.partitions).filter(|_| self.prng.percent(60)).map(PartitionId);
            let now_s = endpoint.clock.now().0 / 1_000;
            let period =
                TiePeriod { since_s: now_s.saturating_sub(1), until_s: now_s, is_required: false };
            return Change::AddTie { tie: Tie { partitions: partitions.collect(), period } };
        }

        let counts = [None, Some(1), Some(state.partitions.div_ceil(2)), Some(state.partitions)];
        Change::SetRaftGroups { count: self.prng.pick(&counts).copied().flatten() }
    }

    /// Raises a cluster that is too old to be served, as any node of the current version does
    /// without being asked. The last release must still be able to run the cluster afterwards.
    async fn raise_old_cluster(
        &self,
        machine_id: MachineId,
        endpoint: &Endpoint,
        state: &ClusterState,
    ) {
        if endpoint.feature_level < FeatureLevel::NEWEST {
            return;
        }
        let Some(raise) = possible_raise(endpoint, state) else { return };

        if raise.level != LAST_RELEASE {
            let violation = format!("a node raises an old cluster to level {}", raise.level);
            return self.control_plane.report_violation(violation);
        }
        self.raise_level(machine_id, endpoint, raise).await;
    }

    /// Marks the members' disks, and then raises the feature level.
    async fn raise_level(
        &self,
        machine_id: MachineId,
        endpoint: &Endpoint,
        raise: FeatureLevelRaise,
    ) {
        let level = raise.level;
        let mut prepared = BTreeSet::new();
        for (machine_id, endpoint) in self.endpoints.all() {
            // A node may have been restarted with an older version since it last reported its
            // version.
            if endpoint.feature_level >= level && raise.members.contains(&endpoint.node) {
                self.control_plane.mark_disk(machine_id, level);
                prepared.insert(endpoint.node);
            }
        }

        if prepared == raise.members {
            self.request(machine_id, endpoint, Change::SetFeatureLevel { level, prepared }).await;
        }
    }

    fn request_joins(&self) {
        let desired = self.control_plane.desired_members();
        for disk in self.control_plane.disks() {
            if disk.node.is_none() && desired.contains(&disk.machine_id) {
                self.control_plane.request_join(disk.machine_id);
            }
        }
    }

    async fn reconcile_members(
        &mut self,
        machine_id: MachineId,
        endpoint: &Endpoint,
        state: &ClusterState,
    ) {
        let desired = self.control_plane.desired_members();
        let disks = self.control_plane.disks();

        let leaves = |node: &NodeId| {
            let has_its_name = |id: &MachineId| id.node_name() == state.members[node].name;
            let with_its_disk = disks.iter().find(|disk| disk.node == Some(*node));
            let machine = with_its_disk.map(|disk| disk.machine_id).filter(has_its_name);
            let machine =
                machine.or_else(|| disks.iter().map(|disk| disk.machine_id).find(has_its_name));
            machine.is_none_or(|id| !desired.contains(&id))
        };

        let member = |node: &NodeId| state.members[node].state;
        let stays = |node: &NodeId| member(node) != MemberState::Replaced;
        let leaving: BTreeSet<NodeId> =
            state.members.keys().copied().filter(stays).filter(leaves).collect();
        let is_draining = |node: &NodeId| member(node) == MemberState::Draining;
        let draining: BTreeSet<NodeId> =
            state.members.keys().copied().filter(is_draining).collect();

        if draining != leaving {
            // A cluster below level 4 accepts only the whole set, which the last release sends.
            let change = if state.feature_level >= FeatureLevel::FOURTH {
                Change::UpdateDraining { drain: &leaving - &draining, undo: &draining - &leaving }
            } else {
                Change::SetDraining { nodes: leaving }
            };
            self.request(machine_id, endpoint, change).await;
            return;
        }

        for node in leaving.into_iter().filter(|node| state.holds(*node) == 0) {
            self.request(machine_id, endpoint, Change::RemoveMember { node }).await;
        }
    }

    /// Sends a change through a node, which may stop before it replies.
    async fn request(&self, machine_id: MachineId, endpoint: &Endpoint, change: Change) {
        let (reply, outcome) = oneshot::channel();
        let router = endpoint.router.clone();
        let text = format!("{change:?}");
        self.spawner.spawn(Owner::Process(machine_id), async move {
            let _ = reply.send(router.change(change).await);
        });
        let outcome =
            outcome.await.unwrap_or(Err(RequestError::Unknown("the node stopped".into())));
        let outcome = outcome.map_or_else(|error| error.to_string(), |()| "done".to_owned());
        self.control_plane.log(format!("operator: {text}: {outcome}"));
    }
}

/// Returns the raise of the feature level that a node considers possible, if any.
fn possible_raise(endpoint: &Endpoint, state: &ClusterState) -> Option<FeatureLevelRaise> {
    next_raise(&endpoint.cluster_view, state, endpoint.clock.monotonic_ms()).ok()?
}
