//! Real processes under faults: each node in a network namespace and on a small disk of its own,
//! every fault that can be made with a real system, and clients all the while.
//!
//! What the clients saw is judged after each fault. After a round of faults all processes are
//! killed at once; then everything that was ever written is read again, and the replicas are
//! compared on their disks.
//!
//! A seed chooses faults and victims. What the processes make of them is up to the machine.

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
/// Under every fault clients work on objects of their own, so that each history begins with
/// nothing.
const OBJECTS: u32 = 12;
/// How long is asked whether all is well before it is seen to nodes that ended.
const LOOK_TIME: Duration = Duration::from_secs(5);
/// How long a storm may last for each of its faults.
const LIMIT: Duration = Duration::from_secs(60);
/// Logs so small that they are cut, and the state written to tables, while the storm lasts.
const SETTINGS: [(&str, &str); 2] = [("log-segment-bytes", "1MiB"), ("log-budget-bytes", "4MiB")];

/// A cluster, its clients, and the faults.
struct Storm {
    clients: JoinSet<()>,
    /// Tells the clients to end.
    stop: Arc<AtomicBool>,
    cluster: Cluster,
    disks: Vec<Disk>,
    network: Network,
    recorder: Arc<HistoryRecorder>,
    rng: StdRng,
    /// What clients work on under this fault.
    objects: Range<u32>,
    /// The words with which nodes may end by themselves in this round.
    excuses: BTreeMap<usize, Vec<&'static str>>,
    /// How long the log of each node was when it was started last.
    logged: Vec<usize>,
}

impl Storm {
    async fn begin(network: Network, nodes: usize, seed: u64) -> Self {
        let disks: Vec<Disk> = (0..nodes).map(|_| Disk::make()).collect();
        let places = disks.iter().enumerate().map(|(node, disk)| Place {
            address: network::address(node),
            namespace: Some(network.namespace(node)),
            data: Some(disk.data()),
        });
        let cluster = Cluster::start_at(places.collect(), PARTITIONS, &SETTINGS).await;
        Storm {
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

    /// Goes through all rounds of faults, with a reckoning after each.
    async fn rage(&mut self, rounds: &[Vec<Fault>]) {
        for (number, faults) in rounds.iter().enumerate() {
            if number > 0 {
                (0..self.nodes()).for_each(|node| self.launch(node));
                self.healthy().await;
            }
            for fault in faults {
                self.endure(*fault).await;
            }
            self.reckon().await;
        }
    }

    /// One fault while clients work, and the verdict on what they saw.
    async fn endure(&mut self, fault: Fault) {
        let began = Instant::now();
        self.objects = self.objects.end..self.objects.end + OBJECTS;
        for number in 0..CLIENTS {
            let client = self.client(number);
            self.clients.spawn(client.work(self.objects.clone(), self.stop.clone()));
        }
        self.served().await;
        self.strike(fault).await;
        self.healthy().await;
        self.served().await;
        self.stop.store(true, Ordering::Relaxed);
        self.clients_end().await;
        self.stop.store(false, Ordering::Relaxed);
        let verdict = self.read_and_judge(self.objects.clone()).await;
        println!("{fault:?}: {:.1} s, {verdict}", began.elapsed().as_secs_f64());
    }

    /// Whatever was acknowledged is still there after the end of all processes at once, and all
    /// replicas hold the same. No process runs afterwards.
    async fn reckon(&mut self) {
        let began = Instant::now();
        (0..self.nodes()).for_each(|node| self.cluster.kill(node));
        self.excuses.clear();
        (0..self.nodes()).for_each(|node| self.launch(node));
        self.healthy().await;
        let verdict = self.read_and_judge(0..self.objects.end).await;
        // A node that is ready has applied all that was committed before it started, and no client
        // wrote since.
        let nodes = self.nodes();
        let records = replicas::stop_and_compare(&mut self.cluster, nodes, PARTITIONS).await;
        for node in 0..self.nodes() {
            let log = self.cluster.log(node);
            assert!(!log.contains("panicked at"), "a thread of node {node} panicked:\n{log}");
        }
        println!(
            "all in all: {:.1} s, {verdict}; {records} records alike",
            began.elapsed().as_secs_f64()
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

    /// Waits until something was answered about every object that was asked from now on.
    async fn served(&mut self) {
        let since_us = self.recorder.now_us();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let unserved = self.recorder.unserved(self.objects.clone(), since_us);
            if unserved.is_empty() {
                return;
            }
            if let Some(ended) = self.clients.try_join_next() {
                ended.expect("clients go on");
            }
            self.revive();
            assert!(
                Instant::now() < deadline,
                "nothing is answered about the objects {unserved:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn clients_end(&mut self) {
        let all = async {
            while let Some(ended) = self.clients.join_next().await {
                ended.expect("a client ends well");
            }
        };
        timeout(TIMEOUT, all).await.expect("the clients end");
    }

    /// Waits until every node is ready, every partition has all its replicas, and the load is
    /// spread evenly.
    async fn healthy(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            self.revive();
            if timeout(LOOK_TIME, self.all_well()).await.is_ok() {
                return;
            }
        }
        // It says what is missing, if it still is.
        self.all_well().await;
    }

    async fn all_well(&self) {
        self.cluster.ready().await;
        for node in 0..self.nodes() {
            self.cluster.ask(node, |answer| settled(answer, self.nodes())).await;
        }
    }

    fn launch(&mut self, node: usize) {
        self.logged[node] = self.cluster.log(node).len();
        self.cluster.launch(node);
    }

    /// From now on a node may end by itself, if it says one of these words.
    fn excuse(&mut self, node: usize, words: &[&'static str]) {
        self.excuses.entry(node).or_default().extend(words);
    }

    /// Starts nodes again that ended by themselves, as whoever looks after processes does.
    fn revive(&mut self) {
        for node in 0..self.nodes() {
            if let Some(status) = self.cluster.try_ended(node) {
                self.assert_excused(node, status);
                self.launch(node);
            }
        }
    }

    fn assert_excused(&self, node: usize, status: ExitStatus) {
        let log = self.cluster.log(node).split_off(self.logged[node]);
        let words = self.excuses.get(&node).map_or(&[][..], Vec::as_slice);
        let is_excused = !status.success() && words.iter().any(|words| log.contains(words));
        assert!(is_excused, "node {node} ended with {status} and none of {words:?}\n{log}");
    }

    async fn read_and_judge(&mut self, objects: Range<u32>) -> String {
        let reader = self.client(CLIENTS);
        self.clients.spawn(reader.read_all(objects.clone()));
        self.clients_end().await;
        self.recorder.judge(objects)
    }
}

/// Has real processes go through `rounds` of faults, with every kind of `faults` once before any
/// comes again.
fn storm(nodes: usize, seed: u64, faults: &[Fault], rounds: usize, faults_per_round: usize) {
    prerequisites::require();
    println!("the seed is {seed}");
    let rounds = forecast(seed, faults, rounds, faults_per_round);
    let limit = LIMIT * u32::try_from(rounds.len() * (faults_per_round + 1)).expect("a few");
    let network = Network::make(nodes);
    Disk::remove_leftovers();
    let runtime = network.runtime();
    let story = runtime.spawn(async move {
        let mut storm = Storm::begin(network, nodes, seed).await;
        timeout(limit, storm.rage(&rounds)).await.expect("the storm is over in time");
    });
    if let Err(error) = runtime.block_on(story) {
        std::panic::resume_unwind(error.into_panic());
    }
}

/// Which faults come in which round.
fn forecast(seed: u64, kinds: &[Fault], rounds: usize, length: usize) -> Vec<Vec<Fault>> {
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
fn three_processes_keep_their_word_in_a_short_storm() {
    let faults = [
        Fault::KillOfMajority,
        Fault::Suspension,
        Fault::Isolation,
        Fault::SlowDisk,
        Fault::FullDisk,
        Fault::Damage,
    ];
    storm(3, 1, &faults, 2, 3);
}

#[test]
#[ignore = "long: many rounds; STORM_ROUNDS and STORM_SEED choose how many rounds of faults, and \
            which"]
fn five_processes_keep_their_word_in_a_long_storm() {
    let seed = number("STORM_SEED").unwrap_or_else(rand::random);
    let rounds = number("STORM_ROUNDS").unwrap_or(12);
    storm(5, seed, &Fault::ALL, usize::try_from(rounds).expect("a few"), 6);
}
