//! Tests a node under more load than it can serve. Its memory must stay bounded, rejected clients
//! must receive an error, all other clients must be served, and no acknowledged write may be lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use flin_resp::Value;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt;
use tokio::sync::Barrier;
use tokio::task::{JoinHandle, JoinSet};

use crate::processes::cluster::{Cluster, TIMEOUT};
use crate::resp::wire::{Wire, encode, shown};

const MIB: usize = 1 << 20;
/// The size of the largest value.
const LARGE: usize = 16 * MIB;
/// How long to wait before retrying a rejected request.
const PAUSE: Duration = Duration::from_millis(20);

/// Starts nodes that may each use `memory`, and returns the cluster and the first node's address.
pub(super) async fn start(nodes: usize, memory: &'static str) -> (Cluster, SocketAddr) {
    let cluster = Cluster::start(nodes, 4, &[("memory-bytes", memory)]).await;
    let address = cluster.resp_address(0).parse().expect("an address");
    (cluster, address)
}

/// Asserts that every node's peak memory usage is below `mebibytes`.
pub(super) async fn assert_peak(cluster: &Cluster, nodes: usize, mebibytes: f64) {
    for node in 0..nodes {
        let peak = cluster.metric(node, "flin_process_resident_peak_bytes").await / MIB as f64;
        eprintln!("node {node}: at most {peak:.0} of {mebibytes} MiB");
        assert!(peak < mebibytes, "node {node} used {peak:.0} MiB, but the limit is {mebibytes}");
    }
}

/// Encodes a request as an array of bulk strings.
fn request(parts: &[&[u8]]) -> Vec<u8> {
    encode(parts)
}

/// Returns a value that is distinct for each `number`.
fn value(number: usize, bytes: usize) -> Vec<u8> {
    format!("{number}|").bytes().cycle().take(bytes).collect()
}

/// Retries a request until it succeeds. Returns the reply and the number of `TRYAGAIN` errors. Any
/// error other than `TRYAGAIN` or `UNKNOWNOUTCOME` fails the test.
pub(super) async fn retry_request(wire: &mut Wire, request: &[u8]) -> (Value, usize) {
    let deadline = Instant::now() + 2 * TIMEOUT;
    let mut rejections = 0;
    let address = wire.stream.peer_addr().unwrap();
    loop {
        wire.send(request).await;
        match wire.reply().await.expect("the connection stays until there is an error") {
            Value::Error(message) if message.starts_with("TRYAGAIN ") => rejections += 1,
            Value::Error(message) if message.starts_with("UNKNOWNOUTCOME ") => {}
            Value::Error(message) => panic!("an error that does not say what to do: {message}"),
            value => return (value, rejections),
        }
        assert!(Instant::now() < deadline, "rejected {rejections} times and never completed");
        tokio::time::sleep(PAUSE).await;
        *wire = Wire::connect(address).await;
    }
}

/// A client that sends a light load while other clients overload the node.
pub(super) struct Bystander {
    stop: Arc<AtomicBool>,
    served: Arc<AtomicUsize>,
    work: JoinHandle<usize>,
}

impl Bystander {
    /// Starts a client that repeatedly writes one small key and reads it back.
    pub(super) async fn start(address: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let served = Arc::new(AtomicUsize::new(0));
        let mut wire = Wire::connect(address).await;

        let work = tokio::spawn({
            let stop = stop.clone();
            let served = served.clone();
            async move {
                let mut number = 0;
                while !stop.load(Ordering::Relaxed) {
                    number += 1;
                    let text = number.to_string();
                    retry_request(&mut wire, &request(&[b"SET", b"small", text.as_bytes()])).await;
                    let (found, _) = retry_request(&mut wire, &request(&[b"GET", b"small"])).await;
                    assert_eq!(found, Value::bulk(text));
                    served.store(number, Ordering::Relaxed);
                }
                number
            }
        });
        Bystander { stop, served, work }
    }

    /// Waits until the client has completed one more full round of writing and reading.
    async fn wait_for_next_round(&self) {
        let before = self.served.load(Ordering::Relaxed);
        let deadline = Instant::now() + TIMEOUT;
        while self.served.load(Ordering::Relaxed) < before + 2 {
            assert!(Instant::now() < deadline, "the bystander is not served");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Stops the client and checks that its last acknowledged write can be read from `address`.
    pub(super) async fn check(self, address: SocketAddr) {
        self.stop.store(true, Ordering::Relaxed);
        let number = self.work.await.expect("the bystander was served throughout");
        let mut wire = Wire::connect(address).await;
        let (found, _) = retry_request(&mut wire, &request(&[b"GET", b"small"])).await;
        assert_eq!(found, Value::bulk(number.to_string()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn largest_values_from_many_concurrent_clients_fit_into_node_memory() {
    const CLIENTS: usize = 12;
    let (cluster, address) = start(3, "1GiB").await;
    let bystander = Bystander::start(address).await;

    let together = Arc::new(Barrier::new(CLIENTS));
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let mut wire = Wire::connect(address).await;
        let together = together.clone();
        clients.spawn(async move {
            let key = format!("large-{client}");
            let write = request(&[b"SET", key.as_bytes(), &value(client, LARGE)]);
            together.wait().await;
            let (reply, writes_refused) = retry_request(&mut wire, &write).await;
            assert_eq!(reply, Value::OK);
            together.wait().await;
            let read = request(&[b"GET", key.as_bytes()]);
            let (found, reads_refused) = retry_request(&mut wire, &read).await;
            assert!(found == Value::bulk(value(client, LARGE)), "{key} is not what was written");
            writes_refused + reads_refused
        });
    }

    let refused: usize = clients.join_all().await.into_iter().sum();
    eprintln!("{refused} times told to try later");
    bystander.check(cluster.resp_address(1).parse().expect("an address")).await;
    assert_peak(&cluster, 3, 1024.0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clients_that_read_nothing_use_bounded_memory() {
    const CLIENTS: usize = 100;
    let (cluster, address) = start(1, "512MiB").await;
    let mut reader = Wire::connect(address).await;
    let write = request(&[b"SET", b"large", &value(7, LARGE)]);
    assert_eq!(retry_request(&mut reader, &write).await.0, Value::OK);
    let bystander = Bystander::start(address).await;

    let mut slow = Vec::with_capacity(CLIENTS);
    for _ in 0..CLIENTS {
        let mut wire = Wire::connect(address).await;
        wire.send("GET large\r\n".repeat(20)).await;
        slow.push(wire);
    }

    // Wait until the node is sending the value to some client, which only accepts the start of it.
    cluster.wait_for_metric(0, "flin_client_memory_bytes", LARGE as f64).await;
    bystander.wait_for_next_round().await;
    drop(slow);

    let (found, _) = retry_request(&mut reader, &request(&[b"GET", b"large"])).await;
    assert!(found == Value::bulk(value(7, LARGE)), "the value is not what was written");
    bystander.check(address).await;
    assert_peak(&cluster, 1, 512.0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn endless_pipelines_are_throttled_without_blocking_other_clients() {
    const CLIENTS: usize = 32;
    let (cluster, address) = start(1, "256MiB").await;
    let bystander = Bystander::start(address).await;
    let mut reader = Wire::connect(address).await;
    let write = request(&[b"SET", b"page", &value(7, 4 << 10)]);
    assert_eq!(retry_request(&mut reader, &write).await.0, Value::OK);

    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let mut wire = Wire::connect(address).await;
        clients.spawn(async move {
            // The client never reads a reply, so its writes must eventually block.
            let burst = request(&[b"GET", b"page"]).repeat(1_000);
            while wire.stream.write_all(&burst).await.is_ok() {}
        });
    }

    // The node has reached its limit once it accepts almost no more input.
    let mut before = f64::MIN;
    loop {
        bystander.wait_for_next_round().await;
        let received = cluster.metric(0, "flin_front_input_bytes_total").await;
        if received - before < MIB as f64 / 10.0 {
            break;
        }
        before = received;
    }

    clients.shutdown().await;
    let (found, _) = retry_request(&mut reader, &request(&[b"GET", b"page"])).await;
    assert_eq!(found, Value::bulk(value(7, 4 << 10)));
    bystander.check(address).await;
    assert_peak(&cluster, 1, 256.0).await;
}

/// Sends a 300 MiB transaction to a node that has the given `memory`, and returns the only
/// rejection among the replies to the queued commands.
async fn large_transaction_rejection(memory: &'static str) -> String {
    let (cluster, address) = start(1, memory).await;
    let bystander = Bystander::start(address).await;
    let mut wire = Wire::connect(address).await;
    assert_eq!(wire.query("MULTI").await, "OK");

    let large = value(7, MIB);
    let mut replies = Vec::new();
    for number in 1..=300 {
        let key = format!("large-{number}");
        wire.send(request(&[b"SET", key.as_bytes(), &large])).await;
        replies.push(shown(&wire.reply().await.expect("the connection stays")));
        if number % 60 == 0 {
            bystander.wait_for_next_round().await;
        }
    }

    let aborted = wire.query("EXEC").await;
    assert!(aborted.starts_with("-EXECABORT "), "{aborted}");
    assert_eq!(wire.query("EXISTS large-1").await, ":0");
    bystander.check(address).await;

    // The queued commands take up 256 MiB, but must not also keep alive the buffers that they
    // arrived in.
    assert_peak(&cluster, 1, 448.0).await;
    replies.retain(|reply| reply != "QUEUED");
    assert_eq!(replies.len(), 1, "{replies:?}");
    replies.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn transaction_of_300_mib_is_rejected_at_its_limit_while_others_continue() {
    const TOO_LARGE: &str = "-ERR the transaction is too large: its commands exceed 256 MiB";
    let refusal = large_transaction_rejection("2GiB").await;
    assert!(refusal.starts_with(TOO_LARGE), "{refusal}");

    // A smaller node runs out of client memory first, unless no other client happens to need any at
    // that moment.
    let refusal = large_transaction_rejection("1GiB").await;
    assert!(refusal.starts_with(TOO_LARGE) || refusal.contains("memory for clients"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn five_thousand_connections_are_served() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
        .expect("a process may raise its limit to the hard limit");
    // A node allots a little over a quarter of its open file limit to each client port.
    let allowed = limit.maximum.map_or(usize::MAX, |files| files as usize / 4);
    let connections = allowed.min(5_000);

    let (cluster, address) = start(1, "256MiB").await;
    let mut wires = Vec::with_capacity(connections);
    for _ in 0..connections {
        wires.push(Wire::connect(address).await);
    }

    // Every client sends its requests before any client reads a reply.
    for (number, wire) in wires.iter_mut().enumerate() {
        wire.send(format!("SET k{number} {number}\r\nGET k{number}\r\n")).await;
    }
    for (number, wire) in wires.iter_mut().enumerate() {
        assert_eq!(wire.reply().await, Some(Value::OK), "connection {number}");
        assert_eq!(wire.reply().await, Some(Value::bulk(number.to_string())));
    }
    assert_peak(&cluster, 1, 256.0).await;
}
