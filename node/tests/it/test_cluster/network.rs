//! The in-memory network of a test cluster. It can delay Raft messages, and delay or fail forwarded
//! requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use flin_dispatch::Services;
use flin_dispatch::batch::serve_batch;
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::forward::{self, Forward, Forwarded, Lost, Run};
use flin_groups::snapshot::Transfer;
use flin_groups::{Groups, Input, Outbox};
pub use flin_proto::peer::forward_result::Result as ForwardOutcome;
use flin_replica::Message;
use flin_storage::ids::{NodeId, PartitionId};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::clock::TestClock;
use super::wait_until;

/// The network that connects all nodes. It is reliable unless a test injects a fault.
pub struct Network {
    /// The test's runtime, which serves forwarded requests.
    runtime: Handle,
    mailboxes: BTreeMap<NodeId, Groups>,
    servers: Mutex<BTreeMap<NodeId, Arc<Services>>>,
    /// The nodes whose incoming Raft messages are being held back, each with its queued messages.
    held_messages: Mutex<BTreeMap<NodeId, Vec<Message>>>,
    faults: watch::Sender<BTreeMap<PartitionId, Fault>>,
    forwarded_requests: AtomicUsize,
    held_requests: AtomicUsize,
    late_requests: Arc<AtomicUsize>,
    raft_bytes: AtomicUsize,
}

/// A fault that affects the requests forwarded to a partition's leader. For a request batch, the
/// partition of its first key determines the fault.
#[derive(Clone)]
enum Fault {
    Hold,
    Fail(ForwardOutcome),
    /// A request batch runs, but its reply is lost.
    LoseReply,
    /// The connection breaks, and a request batch still arrives once the network has healed.
    DeliverLate,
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
            late_requests: Arc::default(),
            raft_bytes: AtomicUsize::new(0),
        }
    }

    /// Lets `node` serve forwarded requests.
    pub(super) fn attach(&self, node: NodeId, services: Arc<Services>) {
        self.servers.lock().unwrap().insert(node, services);
    }

    /// Detaches all nodes. Their routers hold a reference to the network, so this breaks a
    /// reference cycle that would leak both.
    pub(super) fn close(&self) {
        self.servers.lock().unwrap().clear();
    }

    /// Makes forwarded requests for `partitions` fail with `answer` without reaching their leader,
    /// until [`Network::heal`] is called.
    pub fn fail_requests(
        &self,
        partitions: impl IntoIterator<Item = PartitionId>,
        answer: ForwardOutcome,
    ) {
        self.add_fault(partitions, Fault::Fail(answer));
    }

    /// Holds back forwarded requests for `partitions` until [`Network::heal`] is called.
    pub fn hold_requests(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        self.add_fault(partitions, Fault::Hold);
    }

    /// Breaks the connection of each request batch for `partitions`, and delivers the batch when
    /// [`Network::heal`] is called.
    pub fn deliver_late(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        self.add_fault(partitions, Fault::DeliverLate);
    }

    /// Waits until the leaders have dealt with all requests that were delivered late.
    pub async fn wait_for_late_requests(&self) {
        wait_until(async || self.late_requests.load(Ordering::SeqCst) == 0).await;
    }

    /// Lets request batches for `partitions` execute but drops their replies, until
    /// [`Network::heal`] is called.
    pub fn lose_replies(&self, partitions: impl IntoIterator<Item = PartitionId>) {
        self.add_fault(partitions, Fault::LoseReply);
    }

    /// Holds back Raft messages to `node` until [`Network::heal`] is called.
    pub fn hold_messages_to(&self, node: u64) {
        self.held_messages.lock().unwrap().entry(NodeId(node)).or_default();
    }

    /// Runs `action`, during which no Raft message is delivered.
    pub(super) fn without_deliveries(&self, action: impl FnOnce()) {
        let _held = self.held_messages.lock().unwrap();
        action();
    }

    /// Clears all faults and delivers everything that was held back.
    pub fn heal(&self) {
        self.faults.send_replace(BTreeMap::new());
        // Hold the lock while delivering, so that newer messages cannot overtake the queued ones.
        let mut held = self.held_messages.lock().unwrap();
        for (node, messages) in std::mem::take(&mut *held) {
            assert!(self.mailboxes[&node].send(Input::Messages(messages)));
        }
    }

    /// Returns the number of requests that nodes have sent to each other on behalf of clients.
    pub fn forwarded_requests(&self) -> usize {
        self.forwarded_requests.load(Ordering::SeqCst)
    }

    /// Returns the total size of the Raft messages that nodes have sent.
    pub fn raft_bytes(&self) -> usize {
        self.raft_bytes.load(Ordering::SeqCst)
    }

    /// Waits until at least one forwarded request has been held back.
    pub async fn wait_for_held_request(&self) {
        wait_until(async || self.held_requests.load(Ordering::SeqCst) > 0).await;
    }

    fn add_fault(&self, partitions: impl IntoIterator<Item = PartitionId>, fault: Fault) {
        let added = partitions.into_iter().map(|partition| (partition, fault.clone()));
        self.faults.send_modify(|faults| faults.extend(added));
    }

    fn fault_of(&self, request: &Forwarded) -> Option<Fault> {
        let faults = self.faults.borrow();
        // A follower that learns its leader's log position serves the read locally, which would
        // bypass the fault.
        if matches!(request.run, Run::Positions(_)) && !faults.is_empty() {
            return Some(Fault::Fail(ForwardOutcome::TryLater("the network has a fault".into())));
        }

        match faults.get(&request.group.first_partition()?)? {
            Fault::LoseReply | Fault::DeliverLate if !matches!(request.run, Run::Part(_)) => None,
            fault => Some(fault.clone()),
        }
    }
}

impl Forward for Network {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        let server = self.servers.lock().unwrap().get(&node).cloned();
        let Some(services) = server else { return Err(request) };

        // A leader's term queries are not the requests of a client.
        let mut fault = None;
        if !matches!(request.run, Run::Term(_)) {
            self.forwarded_requests.fetch_add(1, Ordering::SeqCst);
            fault = self.fault_of(&request);
        }

        let is_reply_lost = matches!(fault, Some(Fault::LoseReply));
        let is_late = matches!(fault, Some(Fault::DeliverLate));
        let held_by = match fault {
            Some(Fault::Fail(answer)) => {
                let _ = request.answer.send(Ok(answer));
                return Ok(());
            }
            Some(Fault::Hold | Fault::DeliverLate) => {
                self.held_requests.fetch_add(1, Ordering::SeqCst);
                Some(self.faults.subscribe())
            }
            Some(Fault::LoseReply) | None => None,
        };

        let groups = self.mailboxes[&node].clone();
        let (request, mut answer) = request.into_message(0);
        let late_requests = self.late_requests.clone();
        if is_late {
            late_requests.fetch_add(1, Ordering::SeqCst);
            let _ = std::mem::replace(&mut answer, oneshot::channel().0).send(Err(Lost::Sent));
        }

        // The task cannot outlive the test's runtime.
        self.runtime.spawn(async move {
            if let Some(mut faults) = held_by {
                let _ = faults.wait_for(|faults| faults.is_empty()).await;
            }
            let run_batch = |message, proof| Box::pin(serve_batch(&services, message, proof));
            let outcome = forward::serve(&groups, request, run_batch).await;
            let _ = answer.send(if is_reply_lost { Err(Lost::Sent) } else { Ok(outcome) });
            late_requests.fetch_sub(usize::from(is_late), Ordering::SeqCst);
        });
        Ok(())
    }
}

/// The outbox through which a node sends its Raft messages into the network.
pub(super) struct NetworkOutbox(pub(super) Arc<Network>);

impl Outbox for NetworkOutbox {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        let bytes = messages.iter().map(|message| message.bytes.len()).sum();
        self.0.raft_bytes.fetch_add(bytes, Ordering::SeqCst);

        let mut held = self.0.held_messages.lock().unwrap();
        match held.get_mut(&node) {
            Some(waiting) => {
                waiting.extend(messages);
                true
            }
            None => self.0.mailboxes[&node].send(Input::Messages(messages)),
        }
    }

    fn send_snapshot(&self, _: Transfer) {
        unreachable!("no log is compacted and no replica moves, so no snapshot is needed");
    }
}

/// Delivers each report that `own` publishes to the other nodes in `all`.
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
