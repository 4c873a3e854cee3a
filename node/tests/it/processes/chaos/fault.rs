//! The faults that a chaos test injects, and how it heals each of them.

use std::fs;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom as _;
use redis::AsyncCommands as _;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::ChaosTest;
use super::damage::{Extent, damage};
use super::disk::stall;
use crate::processes::cluster::TIMEOUT;
use crate::processes::damage::REPAIR_MESSAGE;

/// How long a fault lasts. This exceeds the duration of a lease and an election, so that a node
/// that is cut off loses its leadership.
const FAULT_DURATION: Duration = Duration::from_secs(2);
/// How long the cluster stays without a quorum.
const QUORUM_LOSS_DURATION: Duration = Duration::from_millis(500);
/// The data that is written to a full disk. It is several times the log's budget and repeatedly
/// overwrites a few keys.
const BULK_VALUES: usize = 256;
const BULK_VALUE_BYTES: usize = 64 << 10;
const BULK_KEYS: usize = 16;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node is killed, and restarted after the other nodes have continued without it.
    Kill,
    /// More than half of the nodes are killed at the same time and then restarted.
    KillOfMajority,
    /// All nodes are killed at the same time and then restarted.
    KillOfAll,
    /// A node is suspended until other nodes take over leadership, and then resumes as if nothing
    /// had happened.
    Suspension,
    /// A node is cut off from the other nodes in both directions. Clients can still reach every
    /// node.
    Isolation,
    /// A node receives nothing from the other nodes, but they still receive its packets.
    Deafness,
    /// The other nodes receive nothing from a node, but it still receives their packets.
    Muteness,
    /// Two halves of the cluster are cut off from each other, but both can reach one node between
    /// them.
    Bridge,
    /// A disk only lets writes through intermittently.
    SlowDisk,
    /// A disk runs out of space, and later has free space again.
    FullDisk,
    /// A node's files are corrupted throughout while the node is down.
    Damage,
    /// One bit in a node's files is flipped while the node is down.
    BitRot,
}

impl Fault {
    /// All kinds of faults.
    pub const ALL: [Fault; 12] = [
        Fault::Kill,
        Fault::KillOfMajority,
        Fault::KillOfAll,
        Fault::Suspension,
        Fault::Isolation,
        Fault::Deafness,
        Fault::Muteness,
        Fault::Bridge,
        Fault::SlowDisk,
        Fault::FullDisk,
        Fault::Damage,
        Fault::BitRot,
    ];
}

impl ChaosTest {
    /// Injects a fault, checks that the cluster keeps serving if it can, and heals the fault.
    pub(super) async fn strike(&mut self, fault: Fault) {
        let mut nodes: Vec<usize> = (0..self.nodes()).collect();
        nodes.shuffle(&mut self.rng);
        let (node, others) = nodes.split_first().expect("there are nodes");
        match fault {
            Fault::Kill => {
                self.cluster.kill(*node);
                self.let_fault_persist().await;
                self.launch(*node);
            }
            Fault::KillOfMajority => self.kill_and_restart(&nodes[..nodes.len() / 2 + 1]).await,
            Fault::KillOfAll => self.kill_and_restart(&nodes).await,
            Fault::Suspension => {
                self.cluster.suspend(*node);
                self.let_fault_persist().await;
                self.cluster.resume(*node);
            }
            Fault::Isolation => self.partition_network(&[*node], others, [true, true]).await,
            Fault::Deafness => self.partition_network(&[*node], others, [false, true]).await,
            Fault::Muteness => self.partition_network(&[*node], others, [true, false]).await,
            Fault::Bridge => {
                let (left, right) = others.split_at(others.len() / 2);
                self.partition_network(left, right, [true, true]).await;
            }
            Fault::SlowDisk => self.slow_disk(*node).await,
            Fault::FullDisk => self.full_disk(*node).await,
            Fault::Damage => self.damage(*node, Extent::AllOver).await,
            Fault::BitRot => self.damage(*node, Extent::OneBit).await,
        }
    }

    /// Lets the fault persist for a fixed time, then waits until every object is being served. The
    /// sleep only sets the fault's duration, so there is no condition to wait for instead.
    async fn let_fault_persist(&mut self) {
        tokio::time::sleep(FAULT_DURATION).await;
        self.served().await;
    }

    /// Kills enough nodes to break the quorum, and restarts them after a pause.
    async fn kill_and_restart(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.kill(*node));
        tokio::time::sleep(QUORUM_LOSS_DURATION).await;
        nodes.iter().for_each(|node| self.launch(*node));
    }

    /// Temporarily partitions the network between two sets of nodes. `cut` selects whether to drop
    /// the packets from `one` to `other`, and from `other` to `one`.
    async fn partition_network(&mut self, one: &[usize], other: &[usize], cut: [bool; 2]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            let ways = [(a, b), (b, a)].into_iter().zip(cut).filter(|(_, cut)| *cut);
            ways.for_each(|((from, to), _)| self.network.cut(from, to));
        }
        self.let_fault_persist().await;
        self.network.heal();
    }

    async fn slow_disk(&mut self, node: usize) {
        let root = self.disks[node].root();
        let stop = CancellationToken::new();
        let mut stalls = JoinSet::new();
        let stop_requested = stop.clone();
        stalls.spawn_blocking(move || {
            while !stop_requested.is_cancelled() {
                stall(&root);
            }
        });
        let stop = stop.drop_guard();
        self.let_fault_persist().await;
        drop(stop);
        stalls.join_all().await;
    }

    /// Temporarily fills a node's disk. The node may exit, and may keep exiting whenever it needs
    /// space until the space is freed.
    async fn full_disk(&mut self, node: usize) {
        self.allow_exit(node, &["No space left on device"]);
        self.disks[node].fill();
        self.write_bulk_data(node).await;
        self.let_fault_persist().await;
        self.disks[node].make_room();
    }

    /// Writes more data than a full disk can hold.
    async fn write_bulk_data(&self, node: usize) {
        let mut redis = self.cluster.redis((node + 1) % self.nodes()).await;
        let value = vec![b'x'; BULK_VALUE_BYTES];
        for number in 0..BULK_VALUES {
            // The outcome does not matter, because only the other clients' operations are checked.
            let _ = redis.set::<_, _, ()>(format!("bulk-{}", number % BULK_KEYS), &value).await;
        }
    }

    /// Stops a node and corrupts its files. The node must either notice and repair itself, or work
    /// without the corrupted data.
    async fn damage(&mut self, node: usize, extent: Extent) {
        // A clean shutdown flushes the state to table files. By the time all objects are served
        // again, the other nodes have all of this node's data.
        self.cluster.terminate(node).await;
        self.served().await;

        let what = damage(&self.cluster.data(node), extent, &mut self.rng);
        println!("damaged {what}");

        let logged = self.cluster.log(node).len();
        self.launch(node);
        assert_eq!(self.wait_for_exit_or_ready(node).await, None, "{what}: node {node} has exited");
        if self.cluster.log(node)[logged..].contains(REPAIR_MESSAGE) {
            return;
        }

        // The node has not noticed the flipped bit. Replace its data anyway, because the replicas
        // are compared on disk later.
        assert_eq!(extent, Extent::OneBit, "{what}: node {node} is still serving");
        self.let_fault_persist().await;
        self.cluster.kill(node);
        fs::remove_dir_all(self.cluster.data(node)).expect("the data directory");
        self.launch(node);
    }

    async fn wait_for_exit_or_ready(&mut self, node: usize) -> Option<ExitStatus> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.cluster.try_ended(node) {
                return Some(status);
            }
            let answer = self.cluster.http(node, "/readyz").await;
            if answer.starts_with("HTTP/1.1 200") {
                return None;
            }
            assert!(Instant::now() < deadline, "node {node} neither exits nor serves: {answer}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
