//! Chaos tests that run real processes under faults. Each node has its own network namespace and
//! its own small disk. The tests inject every fault that a real system can produce, while clients
//! keep sending requests.
//!
//! The clients' history is checked after each fault. After each round of faults, all processes are
//! killed at the same time. The test then reads back everything that was ever written and compares
//! the replicas on disk.
//!
//! A seed determines the faults and their victims, but how the processes react depends on the
//! host's timing.

pub(crate) mod clients;
mod damage;
mod disk;
mod fault;
mod network;
mod prerequisites;
pub(crate) mod recorder;
pub(crate) mod replicas;
mod shell;
mod space;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::processes::cluster::{Cluster, TIMEOUT};
use crate::processes::place::Place;
use crate::processes::settled;
use clients::Client;
use disk::Disk;
use fault::Fault;
use network::Network;
use recorder::HistoryRecorder;

const PARTITIONS: u16 = 8;
const CLIENTS: u32 = 6;
/// The number of objects for each fault. Clients use new objects for every fault, so that each
/// history starts from an empty state.
const OBJECTS: u32 = 12;
/// How long to wait for the cluster to become healthy before checking for nodes that have exited
/// and need a restart.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a chaos test, per fault.
const TIMEOUT_PER_FAULT: Duration = Duration::from_secs(60);
/// Settings that keep the logs small, so that they are truncated and the state is flushed to table
/// files during the test.
const SETTINGS: [(&str, &str); 2] = [("log-segment-bytes", "1MiB"), ("log-budget-bytes", "4MiB")];

/// A chaos test: a cluster, its clients, and the means to inject faults.
struct ChaosTest {
    clients: JoinSet<()>,
    /// A flag that tells the clients to stop.
    stop: Arc<AtomicBool>,
    cluster: Cluster,
    disks: Vec<Disk>,
    network: Network,
    recorder: Arc<HistoryRecorder>,
    rng: StdRng,
    /// The objects that clients use during the current fault.
    objects: Range<u32>,
    /// For each node, the log messages that justify an exit during this round.
    excuses: BTreeMap<usize, Vec<&'static str>>,
    /// The length of each node's log output when the node was last started.
    logged: Vec<usize>,
}

impl ChaosTest {
    async fn begin(network: Network, nodes: usize, seed: u64) -> Self {
        let disks: Vec<Disk> = (0..nodes).map(|_| Disk::make()).collect();
        let places = disks.iter().enumerate().map(|(node, disk)| Place {
            address: network::address(node),
            namespace: Some(network.namespace(node)),
            data: Some(disk.data()),
        });
        let cluster = Cluster::start_at(places.collect(), PARTITIONS, &SETTINGS).await;
        ChaosTest {
            clients: JoinSet::new(),
            stop: Arc::default(),
            cluster,
            disks,
            network,
            recorder: Arc::new(HistoryRecorder::new()),
            rng: StdRng::seed_from_u64(seed),
            objects: 0..0,
            excuses: BTreeMap::new(),
            logged: vec![0; nodes],
        }
    }

    fn nodes(&self) -> usize {
        self.disks.len()
    }

    /// Runs all rounds of faults, with a full check after each round.
    async fn run_rounds(&mut self, rounds: &[Vec<Fault>]) {
        for (number, faults) in rounds.iter().enumerate() {
            if number > 0 {
                (0..self.nodes()).for_each(|node| self.launch(node));
                self.wait_until_healthy().await;
            }
            for fault in faults {
                self.run_fault(*fault).await;
            }
            self.check_after_round().await;
        }
    }

    /// Injects one fault while clients are active, and then checks their history.
    async fn run_fault(&mut self, fault: Fault) {
        let started = Instant::now();
        self.objects = self.objects.end..self.objects.end + OBJECTS;
        for number in 0..CLIENTS {
            let client = self.client(number);
            self.clients.spawn(client.work(self.objects.clone(), self.stop.clone()));
        }

        self.served().await;
        self.strike(fault).await;
        self.wait_until_healthy().await;
        self.served().await;

        self.stop.store(true, Ordering::Relaxed);
        self.join_clients().await;
        self.stop.store(false, Ordering::Relaxed);

        let verdict = self.read_and_check_history(self.objects.clone()).await;
        println!("{fault:?}: {:.1} s, {verdict}", started.elapsed().as_secs_f64());
    }

    /// Checks that every acknowledged write survives killing all processes at the same time, and
    /// that all replicas contain the same data. No process is running afterwards.
    async fn check_after_round(&mut self) {
        let started = Instant::now();
        (0..self.nodes()).for_each(|node| self.cluster.kill(node));
        self.excuses.clear();
        (0..self.nodes()).for_each(|node| self.launch(node));
        self.wait_until_healthy().await;
        let verdict = self.read_and_check_history(0..self.objects.end).await;

        // The replicas must be identical, because a ready node has applied everything that was
        // committed before it started, and no client has written since.
        let nodes = self.nodes();
        let records = replicas::stop_and_compare(&mut self.cluster, nodes, PARTITIONS).await;

        for node in 0..self.nodes() {
            let log = self.cluster.log(node);
            assert!(!log.contains("panicked at"), "a thread of node {node} panicked:\n{log}");
        }

        println!(
            "all in all: {:.1} s, {verdict}; {records} records alike",
            started.elapsed().as_secs_f64()
        );
    }

    fn client(&mut self, number: u32) -> Client {
        let addresses = (0..self.nodes()).flat_map(|node| {
            [self.cluster.resp_address(node), self.cluster.cluster_resp_address(node)]
        });
        Client {
            number,
            addresses: Arc::new(addresses.collect()),
            rng: StdRng::from_rng(&mut self.rng),
            recorder: self.recorder.clone(),
            connection: None,
        }
    }

    /// Waits until every object has had a reply to a request that was sent after this call.
    async fn served(&mut self) {
        let since_us = self.recorder.now_us();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let unserved = self.recorder.unserved(self.objects.clone(), since_us);
            if unserved.is_empty() {
                return;
            }
            if let Some(ended) = self.clients.try_join_next() {
                ended.expect("the clients keep running");
            }
            self.restart_exited_nodes();
            assert!(Instant::now() < deadline, "no requests succeed for the objects {unserved:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn join_clients(&mut self) {
        let all = async {
            while let Some(ended) = self.clients.join_next().await {
                ended.expect("a client finishes without an error");
            }
        };
        timeout(TIMEOUT, all).await.expect("the clients finish");
    }

    /// Waits until every node is ready, every partition has all its replicas, and the load is
    /// spread evenly.
    async fn wait_until_healthy(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            self.restart_exited_nodes();
            if timeout(HEALTH_CHECK_TIMEOUT, self.wait_until_settled()).await.is_ok() {
                return;
            }
        }
        // Check once more without the short timeout, so that a failure reports what is wrong.
        self.wait_until_settled().await;
    }

    async fn wait_until_settled(&self) {
        self.cluster.ready().await;
        for node in 0..self.nodes() {
            self.cluster.poll_status(node, |answer| settled(answer, self.nodes())).await;
        }
    }

    fn launch(&mut self, node: usize) {
        self.logged[node] = self.cluster.log(node).len();
        self.cluster.launch(node);
    }

    /// Allows a node to exit on its own from now on, provided that its log contains one of `words`.
    fn allow_exit(&mut self, node: usize, words: &[&'static str]) {
        self.excuses.entry(node).or_default().extend(words);
    }

    /// Restarts nodes that have exited on their own, as a process supervisor would.
    fn restart_exited_nodes(&mut self) {
        for node in 0..self.nodes() {
            if let Some(status) = self.cluster.try_ended(node) {
                self.assert_exit_is_allowed(node, status);
                self.launch(node);
            }
        }
    }

    fn assert_exit_is_allowed(&self, node: usize, status: ExitStatus) {
        let log = self.cluster.log(node).split_off(self.logged[node]);
        let words = self.excuses.get(&node).map_or(&[][..], Vec::as_slice);
        let is_excused = !status.success() && words.iter().any(|words| log.contains(words));
        assert!(is_excused, "node {node} exited with {status} and logged none of {words:?}\n{log}");
    }

    async fn read_and_check_history(&mut self, objects: Range<u32>) -> String {
        let reader = self.client(CLIENTS);
        self.clients.spawn(reader.read_all(objects.clone()));
        self.join_clients().await;
        self.recorder.judge(objects)
    }
}

/// Runs real processes through `rounds` rounds of faults. Every kind in `faults` occurs once before
/// any kind repeats.
fn run_chaos_test(
    nodes: usize,
    seed: u64,
    faults: &[Fault],
    rounds: usize,
    faults_per_round: usize,
) {
    prerequisites::require();
    println!("the seed is {seed}");
    let rounds = plan_rounds(seed, faults, rounds, faults_per_round);
    let limit =
        TIMEOUT_PER_FAULT * u32::try_from(rounds.len() * (faults_per_round + 1)).expect("a few");

    let network = Network::make(nodes);
    Disk::remove_leftovers();
    let runtime = network.runtime();

    let test = runtime.spawn(async move {
        let mut chaos = ChaosTest::begin(network, nodes, seed).await;
        timeout(limit, chaos.run_rounds(&rounds)).await.expect("the chaos test ends in time");
    });
    if let Err(error) = runtime.block_on(test) {
        std::panic::resume_unwind(error.into_panic());
    }
}

/// Returns the faults for each round.
fn plan_rounds(seed: u64, kinds: &[Fault], rounds: usize, length: usize) -> Vec<Vec<Fault>> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut all = Vec::new();
    while all.len() < rounds * length {
        let mut kinds = kinds.to_vec();
        kinds.shuffle(&mut rng);
        all.extend(kinds);
    }
    all.chunks(length).take(rounds).map(<[Fault]>::to_vec).collect()
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|number| number.parse().expect("a number"))
}

#[test]
#[ignore = "needs root"]
fn three_processes_keep_their_word_in_a_short_chaos_test() {
    let faults = [
        Fault::KillOfMajority,
        Fault::Suspension,
        Fault::Isolation,
        Fault::SlowDisk,
        Fault::FullDisk,
        Fault::Damage,
    ];
    run_chaos_test(3, 1, &faults, 2, 3);
}

#[test]
#[ignore = "long: many rounds; CHAOS_ROUNDS and CHAOS_SEED choose how many rounds of faults, and \
            which"]
fn five_processes_keep_their_word_in_a_long_chaos_test() {
    let seed = number("CHAOS_SEED").unwrap_or_else(rand::random);
    let rounds = number("CHAOS_ROUNDS").unwrap_or(12);
    run_chaos_test(5, seed, &Fault::ALL, usize::try_from(rounds).expect("a few"), 6);
}
