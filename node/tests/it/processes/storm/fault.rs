//! What goes wrong in a round, and how it ends.

use std::fs;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom as _;
use redis::AsyncCommands as _;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::Storm;
use super::damage::{Extent, damage};
use super::disk::stall;
use crate::processes::cluster::TIMEOUT;
use crate::processes::damage::REPAIRS;

/// Longer than leases last and elections take, so that whoever is cut off is led no more.
const OUTLAST: Duration = Duration::from_secs(2);
/// How long nobody can serve.
const DARKNESS: Duration = Duration::from_millis(500);
/// What is written to a full disk: several times the budget of the log, over and over into few
/// keys.
const BULK_VALUES: usize = 256;
const BULK_VALUE_BYTES: usize = 64 << 10;
const BULK_KEYS: usize = 16;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node is killed, and started again after the others have gone on.
    Kill,
    /// So are more than half of the nodes at once.
    KillOfMajority,
    /// So are all.
    KillOfAll,
    /// A node stands still until others lead, and then goes on as if nothing had been.
    Suspension,
    /// A node and the others do not hear each other. Clients reach everybody.
    Isolation,
    /// A node hears none of the others, who hear it.
    Deafness,
    /// None of the others hears a node, which hears them.
    Muteness,
    /// Two halves hear only the node between them.
    Bridge,
    /// A disk lets writes through only now and then.
    SlowDisk,
    /// A disk has no space left, and then again.
    FullDisk,
    /// Files of a node are damaged all over while it is down.
    Damage,
    /// One bit of a node's files flips while it is down.
    BitRot,
}

impl Fault {
    /// Every kind.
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

impl Storm {
    /// Has something go wrong, sees that all is served that can be, and ends it.
    pub(super) async fn strike(&mut self, fault: Fault) {
        let mut nodes: Vec<usize> = (0..self.nodes()).collect();
        nodes.shuffle(&mut self.rng);
        let (node, others) = nodes.split_first().expect("there are nodes");
        match fault {
            Fault::Kill => {
                self.cluster.kill(*node);
                self.outlast().await;
                self.launch(*node);
            }
            Fault::KillOfMajority => self.darken(&nodes[..nodes.len() / 2 + 1]).await,
            Fault::KillOfAll => self.darken(&nodes).await,
            Fault::Suspension => {
                self.cluster.suspend(*node);
                self.outlast().await;
                self.cluster.resume(*node);
            }
            Fault::Isolation => self.part(&[*node], others, [true, true]).await,
            Fault::Deafness => self.part(&[*node], others, [false, true]).await,
            Fault::Muteness => self.part(&[*node], others, [true, false]).await,
            Fault::Bridge => {
                let (left, right) = others.split_at(others.len() / 2);
                self.part(left, right, [true, true]).await;
            }
            Fault::SlowDisk => self.slow_disk(*node).await,
            Fault::FullDisk => self.full_disk(*node).await,
            Fault::Damage => self.damage(*node, Extent::AllOver).await,
            Fault::BitRot => self.damage(*node, Extent::OneBit).await,
        }
    }

    /// Lets time pass, then waits until everything is served. The time is tried, not waited for.
    async fn outlast(&mut self) {
        tokio::time::sleep(OUTLAST).await;
        self.served().await;
    }

    /// Kills more nodes than the others can do without.
    async fn darken(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.kill(*node));
        tokio::time::sleep(DARKNESS).await;
        nodes.iter().for_each(|node| self.launch(*node));
    }

    /// Takes from the one side what the other says, and the other way round.
    async fn part(&mut self, one: &[usize], other: &[usize], cut: [bool; 2]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            let ways = [(a, b), (b, a)].into_iter().zip(cut).filter(|(_, cut)| *cut);
            ways.for_each(|((from, to), _)| self.network.cut(from, to));
        }
        self.outlast().await;
        self.network.heal();
    }

    async fn slow_disk(&mut self, node: usize) {
        let root = self.disks[node].root();
        let stop = CancellationToken::new();
        let mut stalls = JoinSet::new();
        let told = stop.clone();
        stalls.spawn_blocking(move || {
            while !told.is_cancelled() {
                stall(&root);
            }
        });
        let stop = stop.drop_guard();
        self.outlast().await;
        drop(stop);
        stalls.join_all().await;
    }

    /// The node may end, and ends again wherever it needs space before there is some.
    async fn full_disk(&mut self, node: usize) {
        self.excuse(node, &["No space left on device"]);
        self.disks[node].fill();
        self.press(node).await;
        self.outlast().await;
        self.disks[node].make_room();
    }

    /// Writes more than a full disk can take.
    async fn press(&self, node: usize) {
        let mut redis = self.cluster.redis((node + 1) % self.nodes()).await;
        let value = vec![b'x'; BULK_VALUE_BYTES];
        for number in 0..BULK_VALUES {
            // What becomes of it does not matter: others keep the count.
            let _ = redis.set::<_, _, ()>(format!("bulk-{}", number % BULK_KEYS), &value).await;
        }
    }

    /// Damages what a node left behind. It must notice and repair itself, or do without.
    async fn damage(&mut self, node: usize, extent: Extent) {
        // An orderly end writes the state to tables, and what it held the others have by now.
        self.cluster.terminate(node).await;
        self.served().await;
        let what = damage(&self.cluster.data(node), extent, &mut self.rng);
        println!("damaged {what}");
        let logged = self.cluster.log(node).len();
        self.launch(node);
        assert_eq!(self.ended_or_ready(node).await, None, "{what}: node {node} has ended");
        if self.cluster.log(node)[logged..].contains(REPAIRS) {
            return;
        }

        // The replicas are compared on disk later, so a bit that nobody has read must not stay.
        assert_eq!(extent, Extent::OneBit, "{what}: node {node} serves all the same");
        self.outlast().await;
        self.cluster.kill(node);
        fs::remove_dir_all(self.cluster.data(node)).expect("the data directory");
        self.launch(node);
    }

    async fn ended_or_ready(&mut self, node: usize) -> Option<ExitStatus> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.cluster.try_ended(node) {
                return Some(status);
            }
            let answer = self.cluster.http(node, "/readyz").await;
            if answer.starts_with("HTTP/1.1 200") {
                return None;
            }
            assert!(Instant::now() < deadline, "node {node} neither ends nor serves: {answer}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
