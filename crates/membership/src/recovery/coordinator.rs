//! Coordinates a recovery by surveying the surviving nodes, deciding how to recover each Raft
//! group, and sending orders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::{Clock, with_timeout};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_meta::{Change, ClusterState, Member, MemberState, Sighting, Verdict, judge};
use flin_proto::admin::RecoverResponse;
use flin_proto::admin::recover_response::Meta;
use flin_proto::peer::SurveyResponse;
use flin_storage::ids::{GroupId, NodeId, PartitionId, Term};
use futures::future::join_all;
use tracing::info;

use super::{ForcedReplica, Order, survey};
use crate::answer::Refusal;

/// How long to wait for a node's survey response.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a response from a node that was declared lost. A response proves that the
/// node is not lost.
const LOST_NODE_PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for a node to write an order to disk.
const ORDER_TIMEOUT: Duration = Duration::from_secs(10);

/// The calls that a coordinator makes to the surviving nodes, including its own node.
pub trait Survivors {
    /// Asks `node` to list its replicas.
    fn survey(&self, node: NodeId) -> impl Future<Output = Result<SurveyResponse, String>>;

    /// Sends `order` to its node, which checks the order, stores it and restarts.
    fn send_order(&self, order: &Order) -> impl Future<Output = Result<(), String>>;

    /// Sends `change` to the meta group's leader, and waits until it is committed.
    fn commit(&self, change: Change) -> impl Future<Output = Result<(), RequestError>>;
}

/// The node that an administrator has asked to recover the cluster.
pub struct Coordinator<'a, S> {
    /// The node's view of the cluster.
    pub cluster_view: &'a ClusterView,
    /// The node's clock.
    pub clock: &'a dyn Clock,
    /// The client for calling the surviving nodes.
    pub survivors: &'a S,
}

/// The replicas of each Raft group that were found on the surviving nodes.
type ReplicasByGroup = BTreeMap<GroupId, Vec<Sighting>>;

impl<S: Survivors> Coordinator<'_, S> {
    /// Performs the next step of recovering from the loss of the nodes in `lost`. Unless `accept`
    /// is set, this is a dry run that only reports what would survive.
    ///
    /// # Errors
    /// Returns [`Refusal::Rejected`] if a node in `lost` responds, or if any other node does not.
    /// Returns [`Refusal::Unavailable`] while nodes are restarting or leaders are stepping down.
    pub async fn recover(
        &self,
        state: &ClusterState,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> Result<RecoverResponse, Refusal> {
        self.check_lost(state, &lost).await?;

        let is_gone = |(node, member): &(&NodeId, &Member)| {
            lost.contains(node) || member.state == MemberState::Replaced
        };
        let gone = state.members.iter().filter(is_gone).map(|(node, _)| *node).collect();
        let (seen, newest) = self.survey_all(state, &gone).await?;
        let verdicts = judge(&newest, &gone, &seen);
        let mut answer = answer(&newest, &verdicts);
        if !accept {
            return Ok(answer);
        }

        check_no_leader(&verdicts, &seen)?;

        // A recovery takes several calls. The nodes carry out their orders first, and the loss is
        // committed once no orders remain.
        let orders = self.orders(&verdicts, &newest);
        if orders.is_empty() {
            self.accept_loss(&newest, gone.clone(), &verdicts).await?;

            // Until the loss was committed, a split could still place a new group on the lost
            // nodes. The next call has to recover that group.
            let (_, latest) = self.survey_all(&newest, &gone).await?;
            let verdicts = judge(&latest, &gone, &seen);
            answer.done = verdicts.values().all(|verdict| *verdict == Verdict::Keeps);
        } else {
            self.send_orders(&newest, orders).await?;
        }
        Ok(answer)
    }

    /// Checks that every node in `lost` is a current or former member and does not respond. Former
    /// members are allowed because this call may be a retry of a recovery that already removed
    /// them.
    async fn check_lost(
        &self,
        state: &ClusterState,
        lost: &BTreeSet<NodeId>,
    ) -> Result<(), Refusal> {
        if lost.is_empty() {
            return Err(Refusal::Rejected("name the nodes that are lost for good".into()));
        }
        if let Some(unknown) = lost.iter().find(|node| **node >= state.next_node_id) {
            return Err(Refusal::Rejected(format!("node {unknown} is no member")));
        }

        let probes = lost.iter().map(|node| async move {
            let answers = *node == self.cluster_view.node()
                || self.call(LOST_NODE_PROBE_TIMEOUT, self.survivors.survey(*node)).await.is_ok();
            answers.then_some(*node)
        });
        match join_all(probes).await.into_iter().flatten().next() {
            Some(alive) => {
                let message = format!(
                    "{} answers: it is not lost. Drain it if it is to go",
                    label(state, alive)
                );
                Err(Refusal::Rejected(message))
            }
            None => Ok(()),
        }
    }

    /// Surveys all nodes except the ones in `gone`. Returns their replicas, and the newest cluster
    /// state that any of them has.
    async fn survey_all(
        &self,
        state: &ClusterState,
        gone: &BTreeSet<NodeId>,
    ) -> Result<(ReplicasByGroup, ClusterState), Refusal> {
        let survivors: Vec<NodeId> =
            state.members.keys().copied().filter(|node| !gone.contains(node)).collect();
        let surveys = survivors.iter().map(|node| async move {
            let answer = self.call(SURVEY_TIMEOUT, self.survivors.survey(*node)).await;
            let decode = |answer| survey::decode(*node, answer).map_err(|error| error.to_string());
            (*node, answer.and_then(decode))
        });

        let mut seen = ReplicasByGroup::new();
        let mut newest = state.clone();
        for (node, answer) in join_all(surveys).await {
            let (sightings, known) = answer.map_err(|reason| {
                Refusal::Rejected(format!(
                    "{} is not named as lost and does not answer ({reason}): bring it back first, \
                     or name it too",
                    label(state, node)
                ))
            })?;
            for (group, sighting) in sightings {
                seen.entry(group).or_default().push(sighting);
            }
            newest = known.filter(|known| known.revision > newest.revision).unwrap_or(newest);
        }

        if newest.members.keys().any(|node| !state.members.contains_key(node)) {
            self.cluster_view.set_cluster(Arc::new(newest));
            let message = "this node did not know every member; try again";
            return Err(Refusal::Unavailable(message.into()));
        }

        for (group, sightings) in &mut seen {
            sightings.retain(|sighting| !has_missed_handovers(&newest, *group, sighting));
        }
        Ok((seen, newest))
    }

    /// Builds the order for each node that has something to recover.
    fn orders(
        &self,
        verdicts: &BTreeMap<GroupId, Verdict>,
        newest: &ClusterState,
    ) -> BTreeMap<NodeId, Order> {
        let mut orders: BTreeMap<NodeId, Order> = BTreeMap::new();
        let blank = |node| Order {
            cluster_id: newest.cluster_id,
            node,
            replicas: BTreeMap::new(),
            meta: None,
        };

        for (group, verdict) in verdicts {
            if let Verdict::Alone { node, replica, last, term } = *verdict {
                let forced = ForcedReplica { replica, last, term: Term(term.0 + 1) };
                let order = orders.entry(node).or_insert_with(|| blank(node));
                order.replicas.insert(*group, forced);
            }
        }

        // If no replica of the meta group has survived, this node rebuilds the group.
        let meta = match verdicts.get(&GroupId::META) {
            Some(Verdict::Alone { node, .. }) => Some(*node),
            Some(Verdict::Empty) => Some(self.cluster_view.node()),
            Some(Verdict::Keeps | Verdict::Pending) | None => None,
        };
        if let Some(node) = meta {
            orders.entry(node).or_insert_with(|| blank(node)).meta = Some(newest.clone());
        }
        orders
    }

    /// Sends each node its order. This node's own order goes last, because it triggers a restart.
    async fn send_orders(
        &self,
        state: &ClusterState,
        mut orders: BTreeMap<NodeId, Order>,
    ) -> Result<(), Refusal> {
        let own = orders.remove(&self.cluster_view.node());
        let sends = orders.iter().map(|(node, order)| async move {
            let result = self.call(ORDER_TIMEOUT, self.survivors.send_order(order)).await;
            result.map_err(|reason| format!("{}: {reason}", label(state, *node)))
        });
        let failed: Vec<String> =
            join_all(sends).await.into_iter().filter_map(Result::err).collect();
        if !failed.is_empty() {
            return Err(Refusal::Unavailable(failed.join("; ")));
        }

        if let Some(own) = own {
            self.survivors.send_order(&own).await.map_err(Refusal::Unavailable)?;
        }
        Ok(())
    }

    /// Commits the loss to the cluster state. This only succeeds once the meta group has a leader.
    async fn accept_loss(
        &self,
        newest: &ClusterState,
        gone: BTreeSet<NodeId>,
        verdicts: &BTreeMap<GroupId, Verdict>,
    ) -> Result<(), Refusal> {
        let serving: Vec<NodeId> = (newest.members.keys().copied())
            .filter(|node| newest.serves(*node) && !gone.contains(node))
            .collect();
        let empty: Vec<GroupId> =
            verdicts.iter().filter(|(_, v)| **v == Verdict::Empty).map(|(g, _)| *g).collect();
        if serving.is_empty() && !empty.is_empty() {
            let message = "no node that is left serves: undo the draining of one first";
            return Err(Refusal::Rejected(message.into()));
        }

        // Assign the groups that lost all their replicas to the serving nodes, round-robin.
        let empty = empty.into_iter().zip(serving.into_iter().cycle()).collect();
        let names: Vec<String> = gone.iter().map(|node| label(newest, *node)).collect();
        info!(gone = ?names, ?empty, "accepted the data loss");

        let change = Change::AcceptLoss { gone, empty };
        let changed = self.survivors.commit(change).await;
        changed.map_err(|error| Refusal::from_change_error(error, newest))
    }

    async fn call<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        with_timeout(self.clock, timeout, call)
            .await
            .unwrap_or_else(|| Err("no answer in time".into()))
    }
}

/// Returns whether a replica was removed before its group gained or lost partitions. Such a replica
/// cannot take over the group.
fn has_missed_handovers(state: &ClusterState, group: GroupId, sighting: &Sighting) -> bool {
    let partitions = match sighting.state.is_separate {
        true => sighting.state.ownership.partitions.clone(),
        false => group.first_partition().into_iter().collect(),
    };
    !state.contains_replica(group, sighting.replica) && partitions != *state.partitions_of(group)
}

/// Fails if a group that needs recovery still has a leader. A leader takes a moment to notice that
/// its followers are gone, and may append entries until then.
fn check_no_leader(
    verdicts: &BTreeMap<GroupId, Verdict>,
    seen: &ReplicasByGroup,
) -> Result<(), Refusal> {
    let led = verdicts.iter().find(|(group, verdict)| {
        matches!(verdict, Verdict::Alone { .. })
            && seen.get(group).is_some_and(|seen| seen.iter().any(|sighting| sighting.leads))
    });
    match led {
        Some((group, _)) => Err(Refusal::Unavailable(format!(
            "the leader of group {group} has not noticed yet that its followers are gone; try again"
        ))),
        None => Ok(()),
    }
}

fn answer(state: &ClusterState, verdicts: &BTreeMap<GroupId, Verdict>) -> RecoverResponse {
    let partitions = |wanted: fn(&Verdict) -> bool| {
        let wanted = verdicts.iter().filter(move |(_, verdict)| wanted(verdict));
        let partitions = wanted.flat_map(|(group, _)| state.partitions_of(*group));
        partitions.map(|PartitionId(p)| u32::from(*p)).collect::<BTreeSet<_>>().into_iter()
    };

    let kept = partitions(|verdict| *verdict == Verdict::Keeps).count();
    let meta = match verdicts.get(&GroupId::META) {
        Some(Verdict::Alone { .. }) => Meta::Alone,
        Some(Verdict::Empty) => Meta::Rebuilt,
        Some(Verdict::Keeps | Verdict::Pending) | None => Meta::Kept,
    };

    RecoverResponse {
        kept: u32::try_from(kept).unwrap_or(u32::MAX),
        alone: partitions(|verdict| matches!(verdict, Verdict::Alone { .. })).collect(),
        empty: partitions(|verdict| *verdict == Verdict::Empty).collect(),
        meta: meta.into(),
        done: false,
    }
}

fn label(state: &ClusterState, node: NodeId) -> String {
    match state.members.get(&node) {
        Some(member) => format!("node {node} ({})", member.name),
        None => format!("node {node}"),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use flin_data::command::{Committed, Content};
    use flin_data::keys::GroupState;
    use flin_groups::clock::StoppedClock;
    use flin_meta::{PlannedHandover, apply_cluster};
    use flin_storage::engine::WriteBatch;
    use flin_storage::ids::LogIndex;
    use flin_storage::membership::Configuration;

    use super::*;
    use crate::test_network::{genesis_at, run_ready_future};

    const SURVIVOR: NodeId = NodeId(1);

    /// The only surviving node of three. It is already the only voter of the groups that it hosts.
    struct Survivor {
        state: RefCell<ClusterState>,
        replicas: RefCell<BTreeMap<GroupId, Sighting>>,
        /// A split that the balancer commits just before the next change.
        split: RefCell<Option<PlannedHandover>>,
        orders: RefCell<Vec<Order>>,
    }

    impl Survivor {
        fn new() -> Self {
            let state = genesis_at(&["n1:1", "n2:1", "n3:1"]).begin().unwrap();
            let survivor = Survivor {
                state: ClusterState { formed: true, ..state.clone() }.into(),
                replicas: RefCell::default(),
                split: RefCell::default(),
                orders: RefCell::default(),
            };

            for group in state.groups() {
                let replica = state.first_configuration(group).replica_on(SURVIVOR).unwrap();
                survivor.host(group, Configuration::from_voters([(replica, SURVIVOR)]));
            }
            survivor
        }

        fn host(&self, group: GroupId, configuration: Configuration) {
            let sighting = Sighting {
                node: SURVIVOR,
                replica: configuration.replica_on(SURVIVOR).unwrap(),
                state: GroupState::initial(configuration),
                term: Term(9),
                last: LogIndex(9),
                last_term: Term(9),
                leads: false,
            };
            self.replicas.borrow_mut().insert(group, sighting);
        }

        fn apply(&self, change: Change) {
            let content = Content::Command(change);
            let entries = [Committed { index: LogIndex(1), term: Term(1), content }];
            let mut cluster = Some(self.state.borrow().clone());
            let group = &mut GroupState::default();
            let batch = &mut WriteBatch::default();

            apply_cluster(group, &mut cluster, &entries, batch).remove(0).unwrap();
            self.state.replace(cluster.unwrap());
        }

        /// Runs one step of the recovery, and returns whether the recovery is complete.
        fn recover(&self) -> bool {
            let coordinator = Coordinator {
                cluster_view: &ClusterView::new(SURVIVOR),
                clock: &StoppedClock,
                survivors: self,
            };
            let state = self.state.borrow().clone();
            let lost = [2, 3].map(NodeId).into();
            run_ready_future(coordinator.recover(&state, lost, true)).unwrap().done
        }
    }

    impl Survivors for Survivor {
        async fn survey(&self, node: NodeId) -> Result<SurveyResponse, String> {
            if node != SURVIVOR {
                return Err("it is down".into());
            }
            Ok(survey::encode(self.replicas.borrow().clone(), Some(&self.state.borrow())))
        }

        async fn send_order(&self, order: &Order) -> Result<(), String> {
            self.orders.borrow_mut().push(order.clone());
            Ok(())
        }

        async fn commit(&self, change: Change) -> Result<(), RequestError> {
            if let Some(split) = self.split.take() {
                let based_on = self.state.borrow().revision;
                self.apply(Change::StartHandovers { based_on, handovers: vec![split] });
            }
            self.apply(change);
            Ok(())
        }
    }

    #[test]
    fn recovery_is_complete_once_every_group_has_a_majority() {
        let survivor = Survivor::new();
        assert!(survivor.recover());
        assert!(survivor.orders.borrow().is_empty());
    }

    #[test]
    fn recovery_includes_a_group_that_a_split_places_on_the_lost_nodes_meanwhile() {
        let survivor = Survivor::new();
        let source = survivor.state.borrow().group_of(PartitionId(1));
        let partitions = [PartitionId(1)].into();
        survivor.split.replace(Some(PlannedHandover { source, target: None, partitions }));

        // The recovery waits until the surviving node has created its replica of the new group.
        assert!(!survivor.recover());
        assert!(!survivor.recover());
        assert!(survivor.orders.borrow().is_empty());

        let target = survivor.state.borrow().handover_of(source).unwrap().1.target;
        survivor.host(target, survivor.state.borrow().first_configuration(target));
        assert!(!survivor.recover());

        let orders = survivor.orders.take();
        let recovered: Vec<_> = orders.iter().flat_map(|order| order.replicas.keys()).collect();
        assert_eq!(recovered, [&target]);
    }
}
