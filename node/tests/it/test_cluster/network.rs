//! The network of a test cluster, which can hold Raft messages back, and hold back or fail
//! forwarded requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use flin_dispatch::Services;
use flin_dispatch::part::serve_part;
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::forward::{self, Forward, Forwarded, Lost, Run};
use flin_groups::snapshot::Transfer;
use flin_groups::{Groups, Input, Outbox};
pub use flin_proto::peer::forward_result::Result as Answer;
use flin_replica::Message;
use flin_storage::ids::{NodeId, PartitionId};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::clock::TestClock;
use super::wait_until;

/// Connects all nodes. It loses nothing unless a test asks for that.
pub struct Network {
    /// The runtime of the test, which serves forwarded requests.
    runtime: Handle,
    mailboxes: BTreeMap<NodeId, Groups>,
    servers: Mutex<BTreeMap<NodeId, Arc<Services>>>,
    /// The nodes that get no Raft messages now, each with those that wait.
    held_messages: Mutex<BTreeMap<NodeId, Vec<Message>>>,
    faults: watch::Sender<BTreeMap<PartitionId, Fault>>,
    forwarded_requests: AtomicUsize,
    held_requests: AtomicUsize,
}

/// What happens to the requests that are forwarded to the leader of a partition. A part has the
/// fault of the partition of its first key.
#[derive(Clone)]
enum Fault {
    Hold,
    Fail(Answer),
    LoseReply,
}

impl Network {
    pub(super) fn new(mailboxes: BTreeMap<NodeId, Groups>) -> Self {
        Network {
            runtime: Handle::current(),
            mailboxes,
            servers: Mutex::default(),
            held_messages: Mutex::default(),
            faults: watch::Sender::new(BTreeMap::new()),
            forwarded_requests: AtomicUsize::new(0),
            held_requests: AtomicUsize::new(0),
        }
    }

    /// Lets `node` serve forwarded requests.
    pub(super) fn attach(&self, node: NodeId, services: Arc<Services>) {
        self.servers.lock().unwrap().insert(node, services);
    }

    /// The routers hold the network, so neither would be freed without this.
    pub(super) fn close(&self) {
        self.servers.lock().unwrap().clear();
    }

    /// Until [`Network::heal`], forwarded requests of `partitions` get `answer`, and do not reach
    /// their leader.
    pub fn fail_requests(&self, partitions: impl IntoIterator<Item = PartitionId>, answer: Answer) {
        self.add_fault(partitions, Fault::Fail(answer));
    }

    /// Until [`Network::heal`], forwarded requests of `partitions` wait.
    pub fn hold_requests(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        self.add_fault(partitions, Fault::Hold);
    }

    /// Until [`Network::heal`], forwarded requests of `partitions` run, and their replies are lost.
    pub fn lose_replies(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        self.add_fault(partitions, Fault::LoseReply);
    }

    /// Until [`Network::heal`], Raft messages to `node` wait.
    pub fn hold_messages_to(&self, node: u64) {
        self.held_messages.lock().unwrap().entry(NodeId(node)).or_default();
    }

    /// Ends all faults, and delivers what has waited.
    pub fn heal(&self) {
        self.faults.send_replace(BTreeMap::new());
        // The lock is held meanwhile, so that no later message overtakes these.
        let mut held = self.held_messages.lock().unwrap();
        for (node, messages) in std::mem::take(&mut *held) {
            assert!(self.mailboxes[&node].tell(Input::Messages(messages)));
        }
    }

    /// How often a node has asked another one anything on behalf of a client.
    pub fn forwarded_requests(&self) -> usize {
        self.forwarded_requests.load(Ordering::SeqCst)
    }

    /// Returns once a forwarded request has had to wait.
    pub async fn wait_for_held_request(&self) {
        wait_until(async || self.held_requests.load(Ordering::SeqCst) > 0).await;
    }

    fn add_fault(&self, partitions: impl IntoIterator<Item = PartitionId>, fault: Fault) {
        let added = partitions.into_iter().map(|partition| (partition, fault.clone()));
        self.faults.send_modify(|faults| faults.extend(added));
    }

    fn fault_of(&self, request: &Forwarded) -> Option<Fault> {
        let faults = self.faults.borrow();
        // A follower that learns its leader's position answers a read itself, which would evade the
        // fault.
        if matches!(request.run, Run::Positions(_)) && !faults.is_empty() {
            return Some(Fault::Fail(Answer::TryLater("the network has a fault".into())));
        }
        faults.get(&request.group.first_partition()?).cloned()
    }
}

impl Forward for Network {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        let server = self.servers.lock().unwrap().get(&node).cloned();
        let Some(services) = server else { return Err(request) };
        self.forwarded_requests.fetch_add(1, Ordering::SeqCst);
        let fault = self.fault_of(&request);
        let is_reply_lost = matches!(fault, Some(Fault::LoseReply));
        let held_by = match fault {
            Some(Fault::Fail(answer)) => {
                let _ = request.answer.send(Ok(answer));
                return Ok(());
            }
            Some(Fault::Hold) => {
                self.held_requests.fetch_add(1, Ordering::SeqCst);
                Some(self.faults.subscribe())
            }
            Some(Fault::LoseReply) | None => None,
        };

        let groups = self.mailboxes[&node].clone();
        let Forwarded { group, run, answer } = request;
        // The task ends with the runtime of the test at the latest.
        self.runtime.spawn(async move {
            if let Some(mut faults) = held_by {
                let _ = faults.wait_for(|faults| faults.is_empty()).await;
            }
            let run_part = |message| Box::pin(serve_part(&services, message));
            let outcome = forward::serve(&groups, group.0.into(), Some(run), run_part).await;
            let _ = answer.send(if is_reply_lost { Err(Lost::Sent) } else { Ok(outcome) });
        });
        Ok(())
    }
}

/// The way of a node's Raft messages into the network.
pub(super) struct NetworkOutbox(pub(super) Arc<Network>);

impl Outbox for NetworkOutbox {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        let mut held = self.0.held_messages.lock().unwrap();
        match held.get_mut(&node) {
            Some(waiting) => {
                waiting.extend(messages);
                true
            }
            None => self.0.mailboxes[&node].tell(Input::Messages(messages)),
        }
    }

    fn send_snapshot(&self, _: Transfer) {
        unreachable!("no log is compacted and no replica moves, so nobody needs a snapshot");
    }
}

/// Brings each report of the node of `own` to the other nodes among `all`.
pub(super) async fn send_reports(
    own: Arc<ClusterView>,
    all: Vec<Arc<ClusterView>>,
    clock: Arc<TestClock>,
) {
    let mut reports = own.reports();
    reports.mark_changed();
    while reports.changed().await.is_ok() {
        let report = reports.borrow_and_update().clone();
        for peer in all.iter().filter(|peer| peer.node() != own.node()) {
            peer.apply_report(&report, clock.monotonic_ms());
        }
    }
}
