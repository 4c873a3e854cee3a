//! An in-process cluster that uses the production Raft store and router, with an in-memory log,
//! storage engine and network.
//!
//! Leaders only change when a test requests it. A new Raft group's preferred leader campaigns
//! immediately, and the election timeout is longer than any test. The test also stands in for the
//! meta group by applying changes to the cluster state and notifying all nodes.
//!
//! The nodes run on their own threads, so tests must not pause Tokio's clock. A paused clock would
//! jump to the next timeout while a test waits for the nodes.

mod clock;
mod layout;
mod messages;
mod network;
mod node;

use std::any::type_name_of_val;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::{Read, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::TransactionRead;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::Requests as _;
use flin_groups::{Input, Mailbox};
use flin_meta::{Change, ClusterState};
use flin_storage::ids::{NodeId, PartitionId, Term};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use clock::TestClock;
pub use layout::{CLUSTER_ID, Layout};
use layout::{Leaders, apply, prefer_leaders};
pub use network::ForwardOutcome;
use network::Network;
use node::TestNode;

pub const PARTITIONS: u16 = 8;

/// The timeout for any step of a test. It allows for a host that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(180);

/// An in-process cluster. Dropping it stops its nodes' threads.
pub struct TestCluster {
    /// The clock that all nodes share.
    pub clock: Arc<TestClock>,
    pub network: Arc<Network>,
    nodes: Vec<TestNode>,
    state: Mutex<ClusterState>,
    _reports: JoinSet<()>,
}

impl TestCluster {
    /// Starts a cluster and waits until every partition has the leader that `layout` specifies and
    /// all nodes know about it.
    pub async fn start(layout: Layout) -> Arc<TestCluster> {
        let state = Arc::new(layout.initial_state());
        let mailboxes: Vec<_> = state.members.keys().map(|id| (*id, Mailbox::new(1))).collect();
        // Have every node create its replicas before it receives any message for them, so that no
        // campaign has to wait for the next tick.
        for (_, mailbox) in &mailboxes {
            assert!(mailbox.groups.send(Input::Cluster(state.clone())));
        }

        let handles = mailboxes.iter().map(|(id, mailbox)| (*id, mailbox.groups.clone()));
        let network = Arc::new(Network::new(handles.collect()));
        let clock = Arc::new(TestClock::start());

        let mut nodes = Vec::new();
        for (id, mailbox) in mailboxes {
            let cluster_view = ClusterView::new(id);
            cluster_view.set_cluster(state.clone());
            nodes.push(TestNode::start(cluster_view, mailbox, clock.clone(), network.clone()));
        }

        let mut reports = JoinSet::new();
        for node in &nodes {
            let views = nodes.iter().map(|other| other.cluster_view.clone()).collect();
            reports.spawn(network::send_reports(node.cluster_view.clone(), views, clock.clone()));
        }

        let state = Mutex::new(ClusterState::clone(&state));
        let cluster = Arc::new(TestCluster { clock, network, nodes, state, _reports: reports });
        cluster.wait_for_leaders().await;
        cluster
    }

    /// Returns the node with the given ID. IDs start at 1.
    pub fn node(&self, id: u64) -> &TestNode {
        &self.nodes[id as usize - 1]
    }

    /// Applies a change to the cluster state on all nodes.
    pub fn change(&self, change: Change) {
        let mut state = self.state.lock().unwrap();
        apply(&mut state, change);
        let changed = Arc::new(state.clone());

        // A node that became a leader before it heard of the change would hand the leadership back.
        self.network.without_deliveries(|| {
            for node in &self.nodes {
                node.cluster_view.set_cluster(changed.clone());
                assert!(node.groups.send(Input::Cluster(changed.clone())));
            }
        });
    }

    /// Transfers leadership to `leaders`. This takes up to a second, because a leader only checks
    /// for a preferred successor on every tenth tick.
    pub async fn lead(&self, leaders: Leaders) {
        self.change(prefer_leaders(&self.state(), leaders));
        self.wait_for_leaders().await;
    }

    /// Makes `node` forget the leader of `partition`, as if it had learned of a later term but not
    /// of that term's leader.
    pub fn forget_leader(&self, node: u64, partition: PartitionId) {
        let group = self.state().group_of(partition);
        let view = &self.node(node).cluster_view;
        view.update_leader(group, Term(view.leadership(group).term.0 + 1), None);
    }

    /// Returns each partition's applied index, which increases with every entry that writes to the
    /// partition.
    pub async fn applied_indexes(&self) -> Vec<Reply> {
        let mut indexes = Vec::new();
        for partition in all_partitions() {
            let reads = vec![Read::Transaction(TransactionRead::Applied)];
            indexes.extend(self.node(1).router.read(partition, reads).await.unwrap());
        }
        indexes
    }

    fn state(&self) -> ClusterState {
        self.state.lock().unwrap().clone()
    }

    async fn wait_for_leaders(&self) {
        let state = self.state();
        for partition in all_partitions() {
            let leader: NodeId = state.preferred_leader(state.group_of(partition)).unwrap();
            let knows =
                |node: &TestNode| node.cluster_view.topology().leader_of(partition) == Some(leader);
            wait_until(async || self.nodes.iter().all(knows)).await;

            // A leader only answers reads once its executor has applied an entry from the current
            // term.
            let groups = &self.node(leader.0).groups;
            wait_until(async || groups.read(partition, vec![Read::Count]).await.is_ok()).await;
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.network.close();
    }
}

pub fn all_partitions() -> impl Iterator<Item = PartitionId> {
    (0..PARTITIONS).map(PartitionId)
}

pub fn partition(key: &str) -> PartitionId {
    Partitioner::new(PARTITIONS).partition_of(key.as_bytes())
}

/// Returns a key that belongs to partition `number`.
pub fn key_in(number: u16) -> String {
    (0..).map(|i| format!("k{i}")).find(|key| partition(key).0 == number).unwrap()
}

/// Polls until a condition holds, for conditions that have no notification to wait on.
pub async fn wait_until(mut holds: impl AsyncFnMut() -> bool) {
    // A closure's type name includes its enclosing function, which identifies the wait that timed
    // out.
    let condition = type_name_of_val(&holds);
    let polling = async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(TIMEOUT, polling).await.is_ok(), "timed out waiting for: {condition}");
}
