//! Coordinates a recovery: surveys the nodes that are left, judges each group, and sends orders.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, Member, MemberState, Sighting, Verdict, judge};
use flin_proto::admin::RecoverResponse;
use flin_proto::admin::recover_response::Meta;
use flin_proto::peer::{ForceRecoverRequest, SurveyRequest, SurveyResponse};
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId, PartitionId, Term};
use flin_storage::log::Log;
use futures::future::join_all;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::{info, warn};

use super::{ForcedReplica, Order, store, survey};
use crate::grpc::admin::{AdminError, AdminResult};
use crate::transport::peers::Peers;

/// How long a node may take to answer a survey.
const SURVEY_TIME: Duration = Duration::from_secs(10);
/// How long a node that is named as lost may take to answer, which proves that it is not.
const PROOF_TIME: Duration = Duration::from_secs(3);
/// How long a node may take to write an order to disk.
const ORDER_TIME: Duration = Duration::from_secs(10);

/// Coordinates recoveries, and answers the surveys and orders of other nodes.
pub(crate) struct RecoveryCoordinator {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) router: Router,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) log: Arc<dyn Log>,
    /// The node's data directory.
    pub(crate) directory: PathBuf,
    /// Restarts the node.
    pub(crate) restart: CancellationToken,
}

/// The replicas of each group on all nodes that are left.
type Seen = BTreeMap<GroupId, Vec<Sighting>>;

impl RecoveryCoordinator {
    /// Answers the survey of a peer.
    pub(crate) async fn survey(&self) -> Result<SurveyResponse, Status> {
        let seen = self.replicas().await?;
        Ok(survey::encode(seen, self.cluster_view.topology().cluster.as_deref()))
    }

    /// Accepts an order from a peer. The node restarts soon after this returns.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for one that cannot be read, `FAILED_PRECONDITION` when a replica has changed since the survey.
    pub(crate) async fn take_order(&self, json: &[u8]) -> Result<(), Status> {
        let order: Order = serde_json::from_slice(json)
            .map_err(|error| Status::invalid_argument(format!("not a recovery order: {error}")))?;
        self.check(&order).await?;
        let (directory, written) = (self.directory.clone(), order.clone());
        let writing = tokio::task::spawn_blocking(move || store(&directory, &written));
        let written = writing.await.map_err(|error| Status::internal(error.to_string()))?;
        written.map_err(|error| Status::internal(format!("write the recovery order: {error}")))?;
        warn!(groups = order.replicas.len(), "restarting to recover groups that lost their quorum");
        self.restart.cancel();
        Ok(())
    }

    /// Does the next step of a recovery from the loss of `lost`. Without `accept` it only returns what would be left.
    ///
    /// # Errors
    /// [`AdminError::Refused`] when a node named as lost answers, or one that is not named does not;
    /// [`AdminError::TryLater`] while nodes restart or leaders step down.
    pub(crate) async fn recover(
        &self,
        state: &ClusterState,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> AdminResult<RecoverResponse> {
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
        refuse_led(&verdicts, &seen)?;
        let orders = self.orders(&verdicts, &newest);
        if orders.is_empty() {
            self.accept_loss(&newest, gone, &verdicts).await?;
            answer.done = true;
        } else {
            self.send_orders(&newest, orders).await?;
        }
        Ok(answer)
    }

    /// Checks that every node in `lost` is or was a member, and does not answer. One that is not a member any more was removed,
    /// perhaps by a recovery that this call repeats.
    async fn check_lost(&self, state: &ClusterState, lost: &BTreeSet<NodeId>) -> AdminResult<()> {
        if lost.is_empty() {
            return Err(AdminError::Refused("name the nodes that are lost for good".into()));
        }
        if let Some(unknown) = lost.iter().find(|node| **node >= state.next_node_id) {
            return Err(AdminError::Refused(format!("node {unknown} is no member")));
        }
        let asked = lost.iter().map(|node| async move {
            let answers = *node == self.cluster_view.node()
                || matches!(
                    tokio::time::timeout(PROOF_TIME, self.survey_peer(*node)).await,
                    Ok(Ok(_))
                );
            answers.then_some(*node)
        });
        match join_all(asked).await.into_iter().flatten().next() {
            Some(alive) => {
                let words = format!(
                    "{} answers: it is not lost. Drain it if it is to go",
                    label(state, alive)
                );
                Err(AdminError::Refused(words))
            }
            None => Ok(()),
        }
    }

    /// The replicas of every node but those in `gone`, and the newest cluster state that any of them has.
    async fn survey_all(
        &self,
        state: &ClusterState,
        gone: &BTreeSet<NodeId>,
    ) -> AdminResult<(Seen, ClusterState)> {
        let left: Vec<NodeId> =
            state.members.keys().copied().filter(|node| !gone.contains(node)).collect();
        let asked = left.iter().map(|node| async move {
            let asking = async {
                if *node == self.cluster_view.node() {
                    return Ok((self.replicas().await?, Some(state.clone())));
                }
                let answer = self.survey_peer(*node).await?;
                survey::decode(*node, answer).map_err(|error| Status::data_loss(error.to_string()))
            };
            let answer = tokio::time::timeout(SURVEY_TIME, asking).await;
            (*node, answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time"))))
        });
        let (mut seen, mut newest) = (Seen::new(), state.clone());
        for (node, answer) in join_all(asked).await {
            let (sightings, known) = answer.map_err(|status| {
                AdminError::Refused(format!(
                    "{} is not named as lost and does not answer ({}): bring it back first, or name it too",
                    label(state, node),
                    status.message()
                ))
            })?;
            for (group, sighting) in sightings {
                seen.entry(group).or_default().push(sighting);
            }
            newest = known.filter(|known| known.revision > newest.revision).unwrap_or(newest);
        }
        if newest.members.keys().any(|node| !state.members.contains_key(node)) {
            self.cluster_view.set_cluster(Arc::new(newest));
            let words = "this node did not know every member; try again";
            return Err(AdminError::TryLater(words.into()));
        }
        for (group, sightings) in &mut seen {
            sightings.retain(|one| !has_missed_handovers(&newest, *group, one));
        }
        Ok((seen, newest))
    }

    /// The orders, by node.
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
        let meta = match verdicts.get(&GroupId::META) {
            Some(Verdict::Alone { node, .. }) => Some(*node),
            Some(Verdict::Empty) => Some(self.cluster_view.node()),
            Some(Verdict::Keeps) | None => None,
        };
        if let Some(node) = meta {
            orders.entry(node).or_insert_with(|| blank(node)).meta = Some(newest.clone());
        }
        orders
    }

    /// Sends every node its order; this node is the last to restart.
    async fn send_orders(
        &self,
        state: &ClusterState,
        mut orders: BTreeMap<NodeId, Order>,
    ) -> AdminResult<()> {
        let own = orders.remove(&self.cluster_view.node());
        let given = orders.iter().map(|(node, order)| async move {
            let giving = async {
                let order = serde_json::to_vec(order).expect("an order is always JSON");
                let request = ForceRecoverRequest { order: order.into() };
                let request = self.peers.credentials.request(*node, request);
                self.peers.client(*node).await?.go_on_alone(request).await.map(drop)
            };
            let given = tokio::time::timeout(ORDER_TIME, giving).await;
            let given =
                given.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
            given.map_err(|status| format!("{}: {}", label(state, *node), status.message()))
        });
        let failed: Vec<String> =
            join_all(given).await.into_iter().filter_map(Result::err).collect();
        if !failed.is_empty() {
            return Err(AdminError::TryLater(failed.join("; ")));
        }
        if let Some(own) = own {
            let json = serde_json::to_vec(&own).expect("an order is always JSON");
            let taken = self.take_order(&json).await;
            taken.map_err(|status| AdminError::TryLater(status.message().to_owned()))?;
        }
        Ok(())
    }

    /// Commits the loss to the cluster state, once the meta group has a leader.
    async fn accept_loss(
        &self,
        newest: &ClusterState,
        gone: BTreeSet<NodeId>,
        verdicts: &BTreeMap<GroupId, Verdict>,
    ) -> AdminResult<()> {
        let serving: Vec<NodeId> = (newest.members.keys().copied())
            .filter(|node| newest.serves(*node) && !gone.contains(node))
            .collect();
        let empty: Vec<GroupId> =
            verdicts.iter().filter(|(_, v)| **v == Verdict::Empty).map(|(g, _)| *g).collect();
        if serving.is_empty() && !empty.is_empty() {
            let words = "no node that is left serves: undo the draining of one first";
            return Err(AdminError::Refused(words.into()));
        }
        let empty = empty.into_iter().zip(serving.into_iter().cycle()).collect();
        let names: Vec<String> = gone.iter().map(|node| label(newest, *node)).collect();
        info!(gone = ?names, ?empty, "the loss is accepted");
        let change = Change::AcceptLoss { gone, empty };
        let changed = self.router.change(change).await;
        changed.map_err(|error| AdminError::from(error).with_node_names(newest))
    }

    /// Checks that `order` is for this node, and that no log has grown since the survey.
    async fn check(&self, order: &Order) -> Result<(), Status> {
        let (own, cluster) = (self.cluster_view.node(), self.peers.credentials.cluster);
        if (order.node, order.cluster_id) != (own, cluster) {
            let words = format!("the order is for node {} of {}", order.node, order.cluster_id);
            return Err(Status::failed_precondition(words));
        }
        let seen = self.replicas().await?;
        let other = order.replicas.iter().find(|(group, forced)| {
            let is_same = |one: &Sighting| (one.replica, one.last) == (forced.replica, forced.last);
            !seen.get(group).is_some_and(is_same)
        });
        match other {
            Some((group, _)) => Err(Status::failed_precondition(format!(
                "group {group} has changed since the survey; try again"
            ))),
            None => Ok(()),
        }
    }

    async fn replicas(&self) -> Result<BTreeMap<GroupId, Sighting>, Status> {
        let (engine, log, cluster_view) =
            (self.engine.clone(), self.log.clone(), self.cluster_view.clone());
        let reading =
            tokio::task::spawn_blocking(move || survey::replicas(&*engine, &*log, &cluster_view));
        let seen = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        seen.map_err(|error| Status::internal(error.to_string()))
    }

    async fn survey_peer(&self, node: NodeId) -> Result<SurveyResponse, Status> {
        let request = self.peers.credentials.request(node, SurveyRequest {});
        Ok(self.peers.client(node).await?.survey(request).await?.into_inner())
    }
}

/// Whether a replica was removed before its group gave or got partitions. It cannot continue the group.
fn has_missed_handovers(state: &ClusterState, group: GroupId, one: &Sighting) -> bool {
    let partitions = match one.state.is_separate {
        true => one.state.ownership.partitions.clone(),
        false => group.first_partition().into_iter().collect(),
    };
    !state.names_replica(group, one.replica) && partitions != *state.partitions_of(group)
}

/// Refuses while a group to be recovered has a leader: it takes a moment to notice the loss of its followers, and may append
/// until then.
fn refuse_led(verdicts: &BTreeMap<GroupId, Verdict>, seen: &Seen) -> AdminResult<()> {
    let led = verdicts.iter().find(|(group, verdict)| {
        matches!(verdict, Verdict::Alone { .. })
            && seen.get(group).is_some_and(|seen| seen.iter().any(|one| one.leads))
    });
    match led {
        Some((group, _)) => Err(AdminError::TryLater(format!(
            "the leader of group {group} has not noticed yet that its followers are gone; try again"
        ))),
        None => Ok(()),
    }
}

fn answer(state: &ClusterState, verdicts: &BTreeMap<GroupId, Verdict>) -> RecoverResponse {
    let partitions = |wanted: fn(&Verdict) -> bool| {
        let wanted = verdicts.iter().filter(move |(_, verdict)| wanted(verdict));
        let partitions = wanted.flat_map(|(group, _)| state.partitions_of(*group));
        BTreeSet::from_iter(partitions.map(|PartitionId(p)| u32::from(*p))).into_iter()
    };
    let kept = partitions(|verdict| *verdict == Verdict::Keeps).count();
    let meta = match verdicts.get(&GroupId::META) {
        Some(Verdict::Alone { .. }) => Meta::Alone,
        Some(Verdict::Empty) => Meta::Rebuilt,
        Some(Verdict::Keeps) | None => Meta::Kept,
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
