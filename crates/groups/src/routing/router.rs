//! Delivers each request to the node that leads its partition, and reports the exact outcome.
//!
//! The router retries a write only if it was definitely not executed, for example because there was
//! no leader, the leadership had moved, or there was no connection. Reads are retried whatever
//! happened. If a write may have been proposed and its outcome is lost, it fails with
//! [`RequestError::Unknown`] and is never sent again. The caller can then [settle](Router::settle)
//! the write's ticket, if it has one.

mod batches;
mod follower_reads;
mod reads;
mod search;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::{Read, Reply, Write};
use flin_data::receipt::ReceiptWrite;
use flin_data::transaction::TransactionTable;
use flin_meta::Change;
use flin_proto::peer::ReplicaTerm;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use flin_storage::mutant::{Bug, is_active};
use tokio::sync::oneshot;

use self::follower_reads::FollowerReads;
pub use self::search::LeaderSearch;
use crate::clock::{Clock, with_timeout};
use crate::mailbox::Groups;
use crate::routing::cluster_view::ClusterView;
use crate::routing::forward::{self, Forward, Forwarded, Lost, Run};
use crate::routing::requests::{BatchResult, Operations, RequestError, Requests, Route, Topology};
use crate::routing::roles::RoleStatus;

/// The timeout for a request once a leader has accepted it.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read waits for a follower to learn the leader's position before the read is
/// forwarded.
const FOLLOWER_READ_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a change that has been forwarded checks whether the meta group has a new leader.
const META_LEADER_POLL: Duration = Duration::from_millis(100);

/// Routes requests from the protocol handlers to partition leaders. Cloning is cheap.
#[derive(Clone)]
pub struct Router {
    groups: Groups,
    cluster_view: Arc<ClusterView>,
    peers: Arc<dyn Forward>,
    clock: Arc<dyn Clock>,
    follower_reads: Arc<Mutex<FollowerReads>>,
}

/// The outcome of one attempt to reach a leader.
pub enum Attempt<T = Vec<Reply>> {
    /// The request finished with this result.
    Done(Result<T, RequestError>),
    /// The request was definitely not executed, for the given reason. Another node may be the
    /// leader.
    Retry(String),
}

/// The meta group or partition whose leader executes a request.
#[derive(Clone, Copy, derive_more::Display)]
enum Destination {
    #[display("the meta group")]
    Meta,
    #[display("partition {_0}")]
    Partition(PartitionId),
}

/// A request that is encoded for sending to another node.
struct Encoded {
    to: Destination,
    run: Run,
    recovery: Recovery,
}

/// What the sender of a request can do if the reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// The request can safely be executed twice, so the sender sends it again.
    Resend,
    /// The sender finds out what has happened from the next leader, for example by
    /// [settling](Router::settle) a ticket.
    Settle,
    /// Only the node that has received the request knows its outcome.
    None,
}

/// A request that a leader executes, either on this node or on another.
trait Execute: Clone + Send + Sync + 'static {
    /// Returns what the sender can do if the reply is lost.
    fn recovery(&self) -> Recovery;

    /// Encodes the request for sending to another node.
    fn encode(&self) -> Run;

    /// Executes the request if this node leads the group.
    fn execute(self, groups: &Groups, to: Destination) -> impl Future<Output = BatchResult> + Send;
}

impl Execute for Operations {
    fn recovery(&self) -> Recovery {
        let settles =
            |write: &Write| matches!(write, Write::Receipt { write: ReceiptWrite::Settle, .. });
        // A coordinator repeats a lost step of the commit protocol, or inquires about it.
        let is_step = |write: &Write| matches!(write, Write::Transaction { .. });

        match self {
            Operations::Reads(_) => Recovery::Resend,
            Operations::Writes(writes) if writes.iter().all(settles) => Recovery::Resend,
            Operations::Writes(writes) if writes.iter().all(is_step) => Recovery::Settle,
            Operations::Writes(_) => Recovery::None,
        }
    }

    fn encode(&self) -> Run {
        match self {
            Operations::Writes(writes) => Run::Write(Write::encode_all(writes)),
            Operations::Reads(reads) => Run::Read(Read::encode_all(reads)),
        }
    }

    async fn execute(self, groups: &Groups, to: Destination) -> BatchResult {
        let Destination::Partition(partition) = to else {
            unreachable!("operations have a partition")
        };
        match self {
            Operations::Writes(writes) => groups.write(partition, writes).await,
            Operations::Reads(reads) => groups.read(partition, reads).await,
        }
    }
}

/// A meta state change is idempotent, because proposing it again is either rejected or has no
/// effect. The sender of a change to a user also has to know whether an attempt was lost.
impl Execute for Change {
    fn recovery(&self) -> Recovery {
        if matches!(self, Change::SetUser { .. }) { Recovery::Settle } else { Recovery::Resend }
    }

    fn encode(&self) -> Run {
        let json = serde_json::to_vec(self).expect("a change is plain data with string keys");
        Run::Change(json.into())
    }

    async fn execute(self, groups: &Groups, _: Destination) -> BatchResult {
        groups.change(self).await.map(|()| vec![Reply::Ok])
    }
}

impl Requests for Router {
    async fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> BatchResult {
        self.topology().serving.clone().map_err(RequestError::TryLater)?;
        if let Operations::Reads(reads) = &operations
            && let Some(result) = self.read_operations(partition, reads, route).await
        {
            return result;
        }
        self.execute(Destination::Partition(partition), operations, route).await
    }

    fn topology(&self) -> Arc<Topology> {
        self.cluster_view.topology()
    }
}

impl Router {
    /// Creates a router for the node that `groups` and `cluster_view` belong to.
    pub fn new(
        groups: Groups,
        cluster_view: Arc<ClusterView>,
        peers: Arc<dyn Forward>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        groups.partitions.set_peers(&peers);
        Router { groups, cluster_view, peers, clock, follower_reads: Arc::default() }
    }

    /// Returns whether the cluster is a primary, a standby or demoted.
    pub fn role(&self) -> RoleStatus {
        self.cluster_view.role()
    }

    /// Returns a future that resolves once the [role](Router::role) may have changed after this
    /// call.
    pub fn role_updated(&self) -> impl Future<Output = ()> {
        self.cluster_view.roles.updated()
    }

    /// Returns a future that resolves once the topology changes after this call.
    pub fn topology_changed(&self) -> impl Future<Output = ()> {
        self.cluster_view.topology_changed()
    }

    /// Returns whether `node` has reported recently. This node always counts as alive.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.cluster_view.is_alive(node, self.clock.monotonic_ms())
    }

    /// Returns whether this node's replicas have caught up since it started.
    pub fn is_ready(&self) -> bool {
        self.cluster_view.ready().is_ok()
    }

    /// Sends a meta state change to the meta group's leader.
    ///
    /// # Errors
    /// Returns [`RequestError::Refused`] with the reason if the change is rejected. All other
    /// errors are worth retrying.
    pub async fn change(&self, change: Change) -> Result<(), RequestError> {
        let attempt = || self.execute(Destination::Meta, change.clone(), Route::LEADER);
        let result = match attempt().await {
            // Only an answer from a leader tells whether the lost attempt has taken effect.
            Err(lost @ RequestError::Unknown(_)) if change.recovery() == Recovery::Settle => {
                match attempt().await {
                    result @ (Ok(_) | Err(RequestError::Refused(_))) => result,
                    Err(_) => Err(lost),
                }
            }
            result => result,
        };
        result.map(|_| ())
    }

    /// Returns the transactions in the applied state of each partition that this node leads.
    pub(crate) fn transactions(&self) -> Vec<(PartitionId, TransactionTable)> {
        let topology = self.cluster_view.topology();
        let led = (0..topology.partitions()).map(PartitionId).filter(|id| topology.leads(*id));
        led.filter_map(|id| Some((id, self.groups.partitions.transactions(id)?))).collect()
    }

    fn leader_of(&self, destination: Destination) -> Option<NodeId> {
        match destination {
            Destination::Partition(partition) => self.cluster_view.topology().leader_of(partition),
            Destination::Meta => self.cluster_view.leadership(GroupId::META).leader,
        }
    }

    /// Sends a request to its group's leader, and keeps looking for another leader as long as the
    /// request has definitely not been executed.
    async fn execute(&self, to: Destination, request: impl Execute, route: Route) -> BatchResult {
        let mut search = LeaderSearch::new(self, route.forward);
        loop {
            let topology = self.cluster_view.topology();
            let leader = self.leader_of(to);
            let attempt = match leader {
                Some(leader) if leader == self.cluster_view.node() => {
                    self.to_attempt(self.on_this_node(to, request.clone()).await)
                }
                leader @ Some(_) if !route.forward => {
                    return Err(RequestError::NotLeader { leader });
                }
                Some(leader) => {
                    let run = request.encode();
                    let recovery = request.recovery();
                    self.forward(leader, Encoded { to, run, recovery }).await
                }
                None => Attempt::Retry("no leader is known".into()),
            };

            match attempt {
                Attempt::Done(result) => return result,
                Attempt::Retry(reason) => {
                    search.pause_for(to, &topology, leader.is_some(), &reason).await?
                }
            }
        }
    }

    async fn on_this_node(&self, to: Destination, request: impl Execute) -> BatchResult {
        let is_idempotent = request.recovery() == Recovery::Resend;
        let work = request.execute(&self.groups, to);
        with_timeout(&*self.clock, OUTCOME_TIMEOUT, work)
            .await
            .unwrap_or_else(|| Err(lost_outcome_error(is_idempotent, OUTCOME_TIMEOUT_MESSAGE)))
    }

    /// Forwards a request to `leader`. A frozen leader never responds, so the request abandons it
    /// as soon as there is a new leader, unless only the original leader can know its outcome.
    async fn forward(&self, leader: NodeId, request: Encoded) -> Attempt {
        let Encoded { to, recovery, .. } = request;
        let is_meta = matches!(to, Destination::Meta);
        let may_abandon =
            recovery == Recovery::Settle || (recovery == Recovery::Resend && !is_meta);
        let is_replaced = async {
            loop {
                let changed = self.cluster_view.topology_changed();
                if self.leader_of(to).is_some_and(|current| current != leader) {
                    break;
                }

                // The topology does not include the meta group's leader.
                match is_meta {
                    true => self.clock.sleep(META_LEADER_POLL).await,
                    false => changed.await,
                }
            }
        };

        tokio::select! {
            biased;
            attempt = self.on_peer(leader, request) => attempt,
            () = is_replaced, if may_abandon => {
                retry_or_fail(recovery == Recovery::Resend, "its leadership moved")
            }
        }
    }

    async fn on_peer(&self, leader: NodeId, request: Encoded) -> Attempt {
        let Encoded { to, run, recovery } = request;
        let is_idempotent = recovery == Recovery::Resend;
        let group = match to {
            Destination::Meta => GroupId::META,
            Destination::Partition(partition) => partition.first_group(),
        };

        let terms = self.terms_for(to, &run, is_idempotent);
        let (answer, outcome) = oneshot::channel();
        let retry =
            |why| Attempt::Retry(format!("node {} {why}", self.cluster_view.name_of(leader)));
        if self.peers.forward(leader, Forwarded { group, run, terms, answer }).is_err() {
            return retry("takes no more requests");
        }

        let outcome = match with_timeout(&*self.clock, OUTCOME_TIMEOUT, outcome).await {
            Some(Ok(Ok(outcome))) => outcome,
            // If the reply channel was dropped, the request never left its queue.
            Some(Err(_) | Ok(Err(Lost::NotSent))) => return retry("cannot be reached"),
            Some(Ok(Err(Lost::Sent))) => {
                return retry_or_fail(is_idempotent, "the connection to the leader broke");
            }
            None => return retry_or_fail(is_idempotent, OUTCOME_TIMEOUT_MESSAGE),
        };

        self.to_attempt(forward::decode_outcome(outcome).unwrap_or_else(|error| {
            Err(lost_outcome_error(is_idempotent, &format!("the reply is malformed: {error}")))
        }))
    }

    /// Returns the terms that accompany a request, so that the leader can confirm its reads without
    /// asking another node. All these reads have arrived by now.
    fn terms_for(&self, to: Destination, run: &Run, only_reads: bool) -> Vec<ReplicaTerm> {
        let Destination::Partition(partition) = to else { return Vec::new() };
        if !only_reads || !self.cluster_view.topology().allows(FeatureLevel::SIXTH) {
            return Vec::new();
        }

        let partitions = &self.groups.partitions;
        match run {
            Run::Positions(question) => {
                let asked = question.partitions.iter().filter_map(|id| u16::try_from(*id).ok());
                partitions.terms(asked.map(PartitionId))
            }
            _ => partitions.terms([partition].into_iter()),
        }
    }

    fn to_attempt<T>(&self, result: Result<T, RequestError>) -> Attempt<T> {
        match result {
            Err(RequestError::NotLeader { leader }) => Attempt::Retry(match leader {
                Some(node) => {
                    format!("its leadership moved to node {}", self.cluster_view.name_of(node))
                }
                None => "it has no leader".into(),
            }),
            result => Attempt::Done(result),
        }
    }
}

const OUTCOME_TIMEOUT_MESSAGE: &str = "no majority confirmed it within 10 s";

/// Returns the outcome of an attempt that may have been executed: a retry if that is safe, and an
/// error otherwise.
fn retry_or_fail(is_idempotent: bool, reason: &str) -> Attempt {
    if is_idempotent || is_active(Bug::RetryWrites) {
        Attempt::Retry(reason.to_owned())
    } else {
        Attempt::Done(Err(lost_outcome_error(is_idempotent, reason)))
    }
}

fn lost_outcome_error(is_idempotent: bool, reason: &str) -> RequestError {
    if is_idempotent || is_active(Bug::ReportUnknownAsFailed) {
        RequestError::TryLater(reason.to_owned())
    } else {
        RequestError::Unknown(reason.to_owned())
    }
}
