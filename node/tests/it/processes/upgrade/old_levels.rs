//! Tests rolling upgrades of clusters that run the last release at each level that it serves.

use flin_proto::admin::FinalizeUpgradeRequest;
use flin_storage::feature_level::FeatureLevel;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::stored_nodes::{
    NODES, StoredNodes, address, admin, is_ready, query, wait_for_cluster, wait_until_all_are_ready,
};
use crate::processes::settled;
use crate::processes::stored_data::{extract, format_of};
use crate::processes::version::{Release, Version};
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

/// The number of counters per client, which is enough to reach every Raft group.
const COUNTERS: u64 = 16;

/// A client that increments its counters through one node. Every request must succeed, and take
/// effect exactly once.
struct Counting {
    stop: CancellationToken,
    rounds: watch::Receiver<u64>,
    task: JoinHandle<()>,
}

impl Counting {
    /// Starts a client on the node `node`, whose counters have the value `rounds`.
    fn start(node: usize, rounds: u64) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let (finished, receiver) = watch::channel(rounds);

        let task = tokio::spawn(async move {
            let mut wire = Wire::connect(address(node, 0).parse().unwrap()).await;
            for round in rounds + 1.. {
                for counter in 0..COUNTERS {
                    let reply = wire.query(&format!("INCR count:{node}:{counter}")).await;
                    assert_eq!(reply, format!(":{round}"), "through node {node}");
                }

                finished.send_replace(round);
                if stopped.is_cancelled() {
                    return;
                }
            }
        });
        Counting { stop, rounds: receiver, task }
    }

    async fn await_round(&mut self) {
        let wanted = *self.rounds.borrow() + 2;
        self.rounds.wait_for(|rounds| *rounds >= wanted).await.expect("no request fails");
    }

    /// Stops the client, and returns the value of its counters.
    async fn stop(&mut self) -> u64 {
        self.stop.cancel();
        (&mut self.task).await.expect("no request fails");
        *self.rounds.borrow()
    }
}

async fn wait_until_settled_at(level: FeatureLevel) {
    wait_until_all_are_ready().await;
    wait_for_cluster(|status| settled(status, NODES) && status.feature_level == level.0).await;
}

async fn upgrade_node_by_node(level: FeatureLevel) {
    let directory = extract(level.0, false);
    let release = Release::last();
    let released = Version::Released(release);
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..NODES).for_each(|node| nodes.launch(node, released));
    wait_until_settled_at(level).await;

    // The first node is rolled back once. Each client pauses while its own node restarts.
    let mut clients: Vec<_> = (0..NODES).map(|node| Counting::start(node, 0)).collect();
    let current = Version::Current;
    for (node, version) in [(0, current), (1, current), (0, released), (2, current), (0, current)] {
        let rounds = clients[node].stop().await;
        nodes.stop(node).await;
        nodes.launch(node, version);
        wait_until_settled_at(release.level()).await;

        clients[node] = Counting::start(node, rounds);
        for client in &mut clients {
            client.await_round().await;
        }
    }

    // All nodes support a newer level now, but only a finalization reaches it.
    assert_eq!(format_of(&nodes.data), release.level().0);
    let request = FinalizeUpgradeRequest { cluster_id: nodes.cluster_id() };
    admin(1).finalize_upgrade(request).await.expect("all nodes run this version");
    wait_until_settled_at(FeatureLevel::NEWEST).await;
    assert_eq!(format_of(&nodes.data), FeatureLevel::NEWEST.0);

    for client in &mut clients {
        client.await_round().await;
        client.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn release_at_any_level_is_upgraded_node_by_node_and_loses_no_request() {
    for level in [FeatureLevel::THIRD, FeatureLevel::FOURTH, FeatureLevel::FIFTH] {
        upgrade_node_by_node(level).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn release_keeps_serving_while_a_missing_member_delays_the_raise() {
    let directory = extract(3, false);
    let released = Version::Released(Release::last());
    let mut nodes = StoredNodes::new(directory.path()).await;
    nodes.launch(0, Version::Current);
    nodes.launch(1, released);

    wait_until(async || is_ready(1).await).await;
    let reason = "node-2 does not respond; bring it back, or remove it from the cluster";
    wait_until(async || nodes.log(0).contains(reason)).await;
    let mut client = Counting::start(1, 0);
    client.await_round().await;

    let reply = query(0, "SET early 1").await;
    assert!(reply.starts_with("-LOADING"), "{reply}");
    assert_eq!(format_of(&nodes.data), 3);

    nodes.launch(2, released);
    wait_until_settled_at(FeatureLevel::OLDEST_SERVED).await;
    assert_eq!(query(0, "SET late 1").await, "OK");
    client.await_round().await;
    client.stop().await;
}
