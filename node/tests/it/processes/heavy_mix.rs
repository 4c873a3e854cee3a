//! Tests that no mix of the heaviest commands gets a node killed or costs it its leadership, under
//! a memory limit that the kernel enforces.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flin_kit::Cgroup;
use flin_proto::admin::ListPartitionsRequest;
use flin_resp::Value;
use futures::future::join_all;
use tokio::io::AsyncReadExt as _;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::overload::{assert_peak, retry_request, start};
use super::working_memory::fill;
use crate::resp::wire::{Wire, encode};

const NODES: usize = 3;
const CLIENTS: usize = 100;
const DURATION: Duration = Duration::from_secs(600);
/// A command can wait a minute for working memory, and another for the memory of its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(300);

/// The commands of the mix. `OWN` stands for one of a few keys that the clients overwrite.
const COMMANDS: &[&str] = &[
    "SORT list LIMIT 0 10",
    "SORT list DESC LIMIT 0 10 STORE OWN",
    "LRANGE list 0 -1",
    "SINTERCARD 2 set other-set",
    "SUNIONSTORE OWN set other-set",
    "SMEMBERS set",
    "ZUNIONSTORE OWN 1 set",
    "COPY set OWN REPLACE",
    "BITOP NOT OWN bitmap",
    "BITCOUNT bitmap",
    "GET bitmap",
    "KEYS *",
    "EVAL \"return redis.call('GET', KEYS[1])\" 1 bitmap",
    "EVAL \"local t = {} for i = 1, 50 do t[i] = string.rep('x', 1e6 + i) end return #t\" 0",
];

/// The starts of the errors with which an overloaded node may answer.
const OVERLOAD_ERRORS: [&str; 2] = ["TRYAGAIN", "ERR Script exceeded the time limit"];

async fn load(address: SocketAddr) {
    let mut wire = Wire::connect(address).await;
    fill(&mut wire, "RPUSH", "list", 1_000_000, 8).await;
    fill(&mut wire, "SADD", "set", 200_000, 36).await;
    fill(&mut wire, "SADD", "other-set", 100_000, 36).await;
    retry_request(&mut wire, &encode(&["SET", "bitmap", &"x".repeat(16 << 20)])).await;

    for batch in 0..100 {
        let pairs = (0..1_000).flat_map(|number| [format!("{batch}:{number:0100}"), "1".into()]);
        let words: Vec<String> = ["MSET".into()].into_iter().chain(pairs).collect();
        retry_request(&mut wire, &encode(&words)).await;
    }
}

/// The results of all requests with one command.
#[derive(Default)]
struct Tally {
    served: usize,
    refused: usize,
    longest: Duration,
}

type Tallies = Arc<Mutex<BTreeMap<&'static str, Tally>>>;

/// Sends random commands until `end`, and adds their results to `tallies`.
async fn send_mix(address: SocketAddr, seed: u64, end: Instant, tallies: Tallies) {
    let mut random = fastrand::Rng::with_seed(seed);
    while Instant::now() < end {
        let command = *random.choice(COMMANDS).unwrap();
        let request = command.replace("OWN", &format!("own-{}", random.u8(..8)));

        // Decoding the large replies would cost more than producing them.
        let began = Instant::now();
        let mut wire = Wire::connect(address).await;
        wire.send(format!("{request}\r\nQUIT\r\n")).await;
        let mut reply = Vec::new();
        timeout(REPLY_TIMEOUT, wire.stream.read_to_end(&mut reply)).await.expect(command).unwrap();

        let mut tallies = tallies.lock().unwrap();
        let tally = tallies.entry(command).or_default();
        tally.longest = tally.longest.max(began.elapsed());

        let start = String::from_utf8_lossy(&reply[..reply.len().min(300)]);
        if let Some(error) = start.strip_prefix('-') {
            let is_expected = OVERLOAD_ERRORS.iter().any(|known| error.starts_with(known));
            assert!(is_expected, "{command}: {error}");
            tally.refused += 1;
        } else {
            assert!(reply.ends_with(b"\r\n+OK\r\n"), "{command} got part of a reply");
            tally.served += 1;
        }
    }
}

/// Repeats a plain `SET` until `end`, and returns the longest wait.
async fn send_small_writes(address: SocketAddr, end: Instant) -> Duration {
    let mut wire = Wire::connect(address).await;
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        let began = Instant::now();
        wire.send("SET small 1\r\n").await;
        assert_eq!(wire.reply().await, Some(Value::OK));
        longest = longest.max(began.elapsed());
        sleep(Duration::from_millis(20)).await;
    }
    longest
}

async fn term(cluster: &Cluster) -> u64 {
    let mut admin = cluster.wait_for(0, |status| status.leaderless == 0).await;
    let response = admin.list_partitions(ListPartitionsRequest {}).await.unwrap();
    response.into_inner().partitions[0].term
}

async fn run_mix(memory: &'static str, mebibytes: u64) {
    // The limits are declared first, so that they are dropped after the nodes.
    let mut limits = Vec::new();
    let (cluster, address) = start(NODES, memory).await;
    for node in 0..NODES {
        let process = cluster.pid(node).as_raw_nonzero().get().cast_unsigned();
        limits.push(Cgroup::limit_memory(process, mebibytes << 20).unwrap());
    }
    load(address).await;

    let first_term = term(&cluster).await;
    let end = Instant::now() + DURATION;
    let address_of = |client: usize| cluster.resp_address(client % NODES).parse().unwrap();
    let tallies = Tallies::default();
    let clients = (0..CLIENTS).map(|client| {
        tokio::spawn(send_mix(address_of(client), client as u64, end, tallies.clone()))
    });
    let writers = (0..NODES).map(|node| tokio::spawn(send_small_writes(address_of(node), end)));
    let (clients, waits) = tokio::join!(join_all(clients), join_all(writers));
    clients.into_iter().for_each(Result::unwrap);

    let tallies = std::mem::take(&mut *tallies.lock().unwrap());
    for (command, Tally { served, refused, longest }) in &tallies {
        eprintln!("{served:5} served, {refused:5} refused, within {longest:6.1?}: {command}");
    }
    let waits: Vec<_> = waits.into_iter().map(Result::unwrap).collect();
    eprintln!("the longest wait of a SET through each node: {waits:.1?}");

    assert!(tallies.values().all(|tally| tally.served > 0), "a command was never served");
    assert_eq!(term(&cluster).await, first_term, "there was an election");
    assert_peak(&cluster, NODES, mebibytes as f64).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: ten minutes of load; needs root"]
async fn heaviest_commands_cause_no_kill_and_no_election_with_512_mib() {
    run_mix("512MiB", 512).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: ten minutes of load; needs root"]
async fn heaviest_commands_cause_no_kill_and_no_election_with_1_gib() {
    run_mix("1GiB", 1_024).await;
}
