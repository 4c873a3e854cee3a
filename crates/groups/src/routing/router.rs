//! Brings every request to the node that leads its partition, and tells honestly how that ended.
//!
//! A request is retried here only while it was surely not done: nobody led, the leader moved on,
//! the connection was not there. Reads are retried whatever happened. A write that may have been
//! proposed and whose outcome is lost ends in [`RequestError::Unknown`], once, and is never sent
//! again.

mod follower_reads;
mod jobs;
mod reads;
mod search;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::{Read, Reply, Write};
use flin_data::transaction::TransactionTable;
use flin_meta::Change;
use flin_mutant::{Bug, is_active};
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use tokio::sync::oneshot;

use self::follower_reads::FollowerReads;
pub use self::search::LeaderSearch;
use crate::clock::{Clock, within};
use crate::mailbox::Groups;
use crate::routing::cluster_view::ClusterView;
use crate::routing::forward::{self, Forward, Forwarded, Lost, Run};
use crate::routing::requests::{BatchResult, Operations, RequestError, Requests, Route, Topology};

/// How long a request may take once a leader has taken it.
const OUTCOME_TIME: Duration = Duration::from_secs(10);
/// How long a read waits for a follower to learn how far the leader is; then the read is forwarded.
const REPLICA_TIME: Duration = Duration::from_millis(500);

/// The way from a protocol to the leader of a partition. Cheap to clone.
#[derive(Clone)]
pub struct Router {
    groups: Groups,
    cluster_view: Arc<ClusterView>,
    peers: Arc<dyn Forward>,
    clock: Arc<dyn Clock>,
    follower_reads: Arc<Mutex<FollowerReads>>,
}

/// How an attempt to reach a leader has ended.
pub enum Attempt<T = Vec<Reply>> {
    /// With the result of the request.
    Done(Result<T, RequestError>),
    /// Surely not done, for this reason. The leader may be another node.
    Retry(String),
}

/// Whose leader executes a request.
#[derive(Clone, Copy, derive_more::Display)]
enum Destination {
    #[display("the meta group")]
    Meta,
    #[display("partition {_0}")]
    Partition(PartitionId),
}

/// A request on its way to another node.
struct Encoded {
    to: Destination,
    run: Run,
    /// Whether executing it twice does no harm.
    is_idempotent: bool,
}

/// A request that a leader executes, here or on another node.
trait Execute: Clone + Send + Sync + 'static {
    /// Whether executing it twice does no harm.
    fn is_idempotent(&self) -> bool;

    /// As it is sent to another node.
    fn encode(&self) -> Run;

    /// Executes it if this node leads the group.
    fn execute(self, groups: &Groups, to: Destination) -> impl Future<Output = BatchResult> + Send;
}

impl Execute for Operations {
    fn is_idempotent(&self) -> bool {
        !self.are_writes()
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

/// A change of the meta state: proposing it again is refused or changes nothing.
impl Execute for Change {
    fn is_idempotent(&self) -> bool {
        true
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
    /// A router beside the groups of `cluster_view`'s node.
    pub fn new(
        groups: Groups,
        cluster_view: Arc<ClusterView>,
        peers: Arc<dyn Forward>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Router { groups, cluster_view, peers, clock, follower_reads: Arc::default() }
    }

    /// Brings a change of the meta state to the meta group's leader.
    ///
    /// # Errors
    /// [`RequestError::Refused`] with the reason; everything else is worth another try.
    pub async fn change(&self, change: Change) -> Result<(), RequestError> {
        self.execute(Destination::Meta, change, Route::LEADER).await.map(|_| ())
    }

    /// The transactions of the partitions that this node leads, as far as it has applied them.
    pub(crate) fn transactions(&self) -> Vec<(PartitionId, TransactionTable)> {
        let topology = self.cluster_view.topology();
        let led = (0..topology.partitions()).map(PartitionId).filter(|it| topology.leads(*it));
        led.filter_map(|it| Some((it, self.groups.partitions.transactions(it)?))).collect()
    }

    fn leader_of(&self, destination: Destination) -> Option<NodeId> {
        match destination {
            Destination::Partition(partition) => self.cluster_view.topology().leader_of(partition),
            Destination::Meta => self.cluster_view.leadership(GroupId::META).leader,
        }
    }

    /// Brings a request to the leader of its group, and looks for another one while it was surely
    /// not executed.
    async fn execute(&self, to: Destination, request: impl Execute, route: Route) -> BatchResult {
        let mut search = LeaderSearch::new(self, route.forward);
        loop {
            let topology = self.cluster_view.topology();
            let leader = self.leader_of(to);
            let attempt = match leader {
                Some(leader) if leader == self.cluster_view.node() => {
                    self.settle(self.on_this_node(to, request.clone()).await)
                }
                leader @ Some(_) if !route.forward => {
                    return Err(RequestError::NotLeader { leader });
                }
                Some(leader) => {
                    let run = request.encode();
                    let is_idempotent = request.is_idempotent();
                    self.forward(leader, Encoded { to, run, is_idempotent }).await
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
        let is_idempotent = request.is_idempotent();
        let work = request.execute(&self.groups, to);
        within(&*self.clock, OUTCOME_TIME, work)
            .await
            .unwrap_or_else(|| Err(lost(is_idempotent, TOO_LATE)))
    }

    /// A leader that has frozen answers nothing, so a read leaves it as soon as there is another
    /// one. A write has to wait: only that leader knows what became of it.
    async fn forward(&self, leader: NodeId, request: Encoded) -> Attempt {
        let to = request.to;
        let is_read = request.is_idempotent && matches!(to, Destination::Partition(_));
        let is_replaced = async {
            loop {
                let changed = self.cluster_view.topology_changed();
                if self.leader_of(to).is_some_and(|now| now != leader) {
                    break;
                }
                changed.await;
            }
        };
        tokio::select! {
            biased;
            attempt = self.on_peer(leader, request) => attempt,
            () = is_replaced, if is_read => Attempt::Retry("its leadership moved".into()),
        }
    }

    async fn on_peer(&self, leader: NodeId, request: Encoded) -> Attempt {
        let Encoded { to, run, is_idempotent } = request;
        let group = match to {
            Destination::Meta => GroupId::META,
            Destination::Partition(partition) => partition.first_group(),
        };
        let (answer, outcome) = oneshot::channel();
        let retry =
            |why| Attempt::Retry(format!("node {} {why}", self.cluster_view.name_of(leader)));
        if self.peers.forward(leader, Forwarded { group, run, answer }).is_err() {
            return retry("takes no more requests");
        }
        let outcome = match within(&*self.clock, OUTCOME_TIME, outcome).await {
            Some(Ok(Ok(outcome))) => outcome,
            // A request whose answer was dropped never left its queue.
            Some(Err(_) | Ok(Err(Lost::NotSent))) => return retry("cannot be reached"),
            Some(Ok(Err(Lost::Sent))) => {
                return broken(is_idempotent, "the connection to the leader broke");
            }
            None => return broken(is_idempotent, TOO_LATE),
        };
        self.settle(forward::result_of(outcome).unwrap_or_else(|error| {
            Err(lost(is_idempotent, &format!("the reply is malformed: {error}")))
        }))
    }

    fn settle<T>(&self, result: Result<T, RequestError>) -> Attempt<T> {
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

const TOO_LATE: &str = "no majority confirmed it within 10 s";

/// What becomes of an attempt that may have been executed.
fn broken(is_idempotent: bool, reason: &str) -> Attempt {
    if is_idempotent || is_active(Bug::RetryWrites) {
        Attempt::Retry(reason.to_owned())
    } else {
        Attempt::Done(Err(lost(is_idempotent, reason)))
    }
}

fn lost(is_idempotent: bool, reason: &str) -> RequestError {
    if is_idempotent || is_active(Bug::ReportUnknownAsFailed) {
        RequestError::TryLater(reason.to_owned())
    } else {
        RequestError::Unknown(reason.to_owned())
    }
}
