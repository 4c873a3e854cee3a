//! Coordinates a recovery: surveys the nodes that are left, judges each group, and sends orders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::{Clock, within};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, Member, MemberState, Sighting, Verdict, judge};
use flin_proto::admin::RecoverResponse;
use flin_proto::admin::recover_response::Meta;
use flin_proto::peer::SurveyResponse;
use flin_storage::ids::{GroupId, NodeId, PartitionId, Term};
use futures::future::join_all;
use tracing::info;

use super::{ForcedReplica, Order, survey};
use crate::answer::Refusal;

/// How long a node may take to answer a survey.
const SURVEY_TIME: Duration = Duration::from_secs(10);
/// How long a node that is named as lost may take to answer, which proves that it is not.
const PROOF_TIME: Duration = Duration::from_secs(3);
/// How long a node may take to write an order to disk.
const ORDER_TIME: Duration = Duration::from_secs(10);

/// The calls of a coordinator to the remaining nodes, including its own.
pub trait Survivors {
    /// Asks `node` for its replicas.
    fn survey(&self, node: NodeId) -> impl Future<Output = Result<SurveyResponse, String>>;

    /// Asks the node of `order` to check it, store it and restart.
    fn send_order(&self, order: &Order) -> impl Future<Output = Result<(), String>>;
}

/// The node that a person has asked to recover the cluster.
pub struct Coordinator<'a, S> {
    /// What it knows of the cluster.
    pub cluster_view: &'a ClusterView,
    /// Its way to the leader of the meta group.
    pub router: &'a Router,
    /// Its clock.
    pub clock: &'a dyn Clock,
    /// Its way to the other nodes.
    pub survivors: &'a S,
}

/// The replicas of each group on all nodes that are left.
type Seen = BTreeMap<GroupId, Vec<Sighting>>;

impl<S: Survivors> Coordinator<'_, S> {
    /// Does the next step of a recovery from the loss of `lost`. Without `accept` it only returns
    /// what would be left.
    ///
    /// # Errors
    /// [`Refusal::Rejected`] when a node named as lost answers, or one that is not named does not;
    /// [`Refusal::Unavailable`] while nodes restart or leaders step down.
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

    /// Checks that every node in `lost` is or was a member, and does not answer. One that is not a
    /// member any more was removed, perhaps by a recovery that this call repeats.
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
        let asked = lost.iter().map(|node| async move {
            let answers = *node == self.cluster_view.node()
                || self.call(PROOF_TIME, self.survivors.survey(*node)).await.is_ok();
            answers.then_some(*node)
        });
        match join_all(asked).await.into_iter().flatten().next() {
            Some(alive) => {
                let words = format!(
                    "{} answers: it is not lost. Drain it if it is to go",
                    label(state, alive)
                );
                Err(Refusal::Rejected(words))
            }
            None => Ok(()),
        }
    }

    /// The replicas of every node but those in `gone`, and the newest cluster state that any of
    /// them has.
    async fn survey_all(
        &self,
        state: &ClusterState,
        gone: &BTreeSet<NodeId>,
    ) -> Result<(Seen, ClusterState), Refusal> {
        let left: Vec<NodeId> =
            state.members.keys().copied().filter(|node| !gone.contains(node)).collect();
        let asked = left.iter().map(|node| async move {
            let answer = self.call(SURVEY_TIME, self.survivors.survey(*node)).await;
            let decode = |answer| survey::decode(*node, answer).map_err(|error| error.to_string());
            (*node, answer.and_then(decode))
        });
        let mut seen = Seen::new();
        let mut newest = state.clone();
        for (node, answer) in join_all(asked).await {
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
            let words = "this node did not know every member; try again";
            return Err(Refusal::Unavailable(words.into()));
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
    ) -> Result<(), Refusal> {
        let own = orders.remove(&self.cluster_view.node());
        let given = orders.iter().map(|(node, order)| async move {
            let given = self.call(ORDER_TIME, self.survivors.send_order(order)).await;
            given.map_err(|reason| format!("{}: {reason}", label(state, *node)))
        });
        let failed: Vec<String> =
            join_all(given).await.into_iter().filter_map(Result::err).collect();
        if !failed.is_empty() {
            return Err(Refusal::Unavailable(failed.join("; ")));
        }
        if let Some(own) = own {
            self.survivors.send_order(&own).await.map_err(Refusal::Unavailable)?;
        }
        Ok(())
    }

    /// Commits the loss to the cluster state, once the meta group has a leader.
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
            let words = "no node that is left serves: undo the draining of one first";
            return Err(Refusal::Rejected(words.into()));
        }
        let empty = empty.into_iter().zip(serving.into_iter().cycle()).collect();
        let names: Vec<String> = gone.iter().map(|node| label(newest, *node)).collect();
        info!(gone = ?names, ?empty, "the loss is accepted");
        let change = Change::AcceptLoss { gone, empty };
        let changed = self.router.change(change).await;
        changed.map_err(|error| Refusal::of_change(error, newest))
    }

    async fn call<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        within(self.clock, timeout, call).await.unwrap_or_else(|| Err("no answer in time".into()))
    }
}

/// Whether a replica was removed before its group gave or got partitions. It cannot continue the
/// group.
fn has_missed_handovers(state: &ClusterState, group: GroupId, one: &Sighting) -> bool {
    let partitions = match one.state.is_separate {
        true => one.state.ownership.partitions.clone(),
        false => group.first_partition().into_iter().collect(),
    };
    !state.names_replica(group, one.replica) && partitions != *state.partitions_of(group)
}

/// Refuses while a group to be recovered has a leader: it takes a moment to notice the loss of its
/// followers, and may append until then.
fn refuse_led(verdicts: &BTreeMap<GroupId, Verdict>, seen: &Seen) -> Result<(), Refusal> {
    let led = verdicts.iter().find(|(group, verdict)| {
        matches!(verdict, Verdict::Alone { .. })
            && seen.get(group).is_some_and(|seen| seen.iter().any(|one| one.leads))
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
