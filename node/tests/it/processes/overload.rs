//! More than a node can serve: its memory stays within bounds, whoever is refused is told so,
//! everybody else is served, and nothing acknowledged is lost.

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
/// The largest value.
const LARGE: usize = 16 * MIB;
/// How long to wait before trying again what was refused.
const PAUSE: Duration = Duration::from_millis(20);

/// Nodes that may take `memory` each, and the address of the first.
async fn start(nodes: usize, memory: &'static str) -> (Cluster, SocketAddr) {
    let cluster = Cluster::start(nodes, 4, &[("memory-bytes", memory)]).await;
    let address = cluster.resp_address(0).parse().expect("an address");
    (cluster, address)
}

/// Asserts that no node ever had more memory in use than `mebibytes`.
async fn assert_peak(cluster: &Cluster, nodes: usize, mebibytes: f64) {
    for node in 0..nodes {
        let peak = cluster.metric(node, "flin_process_resident_peak_bytes").await / MIB as f64;
        eprintln!("node {node}: at most {peak:.0} of {mebibytes} MiB");
        assert!(peak < mebibytes, "node {node} had {peak:.0} MiB in use, {mebibytes} at most");
    }
}

/// A request as bulk strings.
fn request(parts: &[&[u8]]) -> Vec<u8> {
    encode(parts)
}

/// A value that cannot be taken for that of another `number`.
fn value(number: usize, bytes: usize) -> Vec<u8> {
    format!("{number}|").bytes().cycle().take(bytes).collect()
}

/// Sends a request until it is done; answers with the reply and how often it was told to try later.
/// An error that does not say what happened fails the test.
async fn insist(wire: &mut Wire, request: &[u8]) -> (Value, usize) {
    let deadline = Instant::now() + 2 * TIMEOUT;
    let mut refused = 0;
    loop {
        wire.send(request).await;
        match wire.reply().await.expect("the connection stays") {
            Value::Error(words) if words.starts_with("TRYAGAIN ") => refused += 1,
            Value::Error(words) if words.starts_with("UNKNOWNOUTCOME ") => {}
            Value::Error(words) => panic!("an error that does not say what to do: {words}"),
            value => return (value, refused),
        }
        assert!(Instant::now() < deadline, "refused {refused} times and never done");
        tokio::time::sleep(PAUSE).await;
    }
}

/// A client that asks for little while others ask for too much.
struct Bystander {
    stop: Arc<AtomicBool>,
    served: Arc<AtomicUsize>,
    work: JoinHandle<usize>,
}

impl Bystander {
    /// Writes one small key and reads it back, again and again.
    async fn start(address: SocketAddr) -> Self {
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
                    insist(&mut wire, &request(&[b"SET", b"small", text.as_bytes()])).await;
                    let (found, _) = insist(&mut wire, &request(&[b"GET", b"small"])).await;
                    assert_eq!(found, Value::bulk(text));
                    served.store(number, Ordering::Relaxed);
                }
                number
            }
        });
        Bystander { stop, served, work }
    }

    /// Waits until it was served once more, from beginning to end.
    async fn served_again(&self) {
        let before = self.served.load(Ordering::Relaxed);
        let deadline = Instant::now() + TIMEOUT;
        while self.served.load(Ordering::Relaxed) < before + 2 {
            assert!(Instant::now() < deadline, "the bystander is not served");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Ends it, and finds on `address` what was acknowledged last.
    async fn check(self, address: SocketAddr) {
        self.stop.store(true, Ordering::Relaxed);
        let number = self.work.await.expect("the bystander was served throughout");
        let mut wire = Wire::connect(address).await;
        let (found, _) = insist(&mut wire, &request(&[b"GET", b"small"])).await;
        assert_eq!(found, Value::bulk(number.to_string()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn largest_values_of_many_clients_at_once_fit_into_the_memory_of_a_node() {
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
            let (reply, writes_refused) = insist(&mut wire, &write).await;
            assert_eq!(reply, Value::OK);
            together.wait().await;
            let read = request(&[b"GET", key.as_bytes()]);
            let (found, reads_refused) = insist(&mut wire, &read).await;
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
async fn clients_that_read_nothing_take_a_bounded_part_of_the_memory() {
    const CLIENTS: usize = 100;
    let (cluster, address) = start(1, "512MiB").await;
    let mut reader = Wire::connect(address).await;
    let write = request(&[b"SET", b"large", &value(7, LARGE)]);
    assert_eq!(insist(&mut reader, &write).await.0, Value::OK);
    let bystander = Bystander::start(address).await;
    let mut slow = Vec::with_capacity(CLIENTS);
    for _ in 0..CLIENTS {
        let mut wire = Wire::connect(address).await;
        wire.send("GET large\r\n".repeat(20)).await;
        slow.push(wire);
    }
    // Somebody is being sent a value, and takes the beginning of it.
    cluster.wait_for_metric(0, "flin_client_memory_bytes", LARGE as f64).await;
    bystander.served_again().await;
    drop(slow);
    let (found, _) = insist(&mut reader, &request(&[b"GET", b"large"])).await;
    assert!(found == Value::bulk(value(7, LARGE)), "the value is not what was written");
    bystander.check(address).await;
    assert_peak(&cluster, 1, 512.0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn endless_pipelines_are_slowed_and_nobody_else_is_stopped() {
    const CLIENTS: usize = 32;
    let (cluster, address) = start(1, "256MiB").await;
    let bystander = Bystander::start(address).await;
    let mut reader = Wire::connect(address).await;
    let write = request(&[b"SET", b"page", &value(7, 4 << 10)]);
    assert_eq!(insist(&mut reader, &write).await.0, Value::OK);
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let mut wire = Wire::connect(address).await;
        clients.spawn(async move {
            // It reads nothing, and so has to stop before it has sent everything.
            let burst = request(&[b"GET", b"page"]).repeat(1_000);
            while wire.stream.write_all(&burst).await.is_ok() {}
        });
    }
    // The node has as much as it takes once it takes next to no more.
    let mut before = f64::MIN;
    loop {
        bystander.served_again().await;
        let received = cluster.metric(0, "flin_front_input_bytes_total").await;
        if received - before < MIB as f64 / 10.0 {
            break;
        }
        before = received;
    }
    clients.shutdown().await;
    let (found, _) = insist(&mut reader, &request(&[b"GET", b"page"])).await;
    assert_eq!(found, Value::bulk(value(7, 4 << 10)));
    bystander.check(address).await;
    assert_peak(&cluster, 1, 256.0).await;
}

/// Sends a transaction of 300 MiB to a node with so much `memory`, and returns the one refusal
/// among the replies to its commands.
async fn refusal_of_large_transaction(memory: &'static str) -> String {
    let (cluster, address) = start(1, memory).await;
    let bystander = Bystander::start(address).await;
    let mut wire = Wire::connect(address).await;
    assert_eq!(wire.ask("MULTI").await, "OK");

    let large = value(7, MIB);
    let mut replies = Vec::new();
    for number in 1..=300 {
        let key = format!("large-{number}");
        wire.send(request(&[b"SET", key.as_bytes(), &large])).await;
        replies.push(shown(&wire.reply().await.expect("the connection stays")));
        if number % 60 == 0 {
            bystander.served_again().await;
        }
    }

    let aborted = wire.ask("EXEC").await;
    assert!(aborted.starts_with("-EXECABORT "), "{aborted}");
    assert_eq!(wire.ask("EXISTS large-1").await, ":0");
    bystander.check(address).await;
    // The queued commands take their 256 MiB, and do not keep the buffers that they arrived in.
    assert_peak(&cluster, 1, 448.0).await;
    replies.retain(|reply| reply != "QUEUED");
    assert_eq!(replies.len(), 1, "{replies:?}");
    replies.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn transaction_of_300_mib_is_refused_at_its_limit_while_others_go_on() {
    const TOO_LARGE: &str = "-ERR the transaction is too large: its commands exceed 256 MiB";
    let refusal = refusal_of_large_transaction("2GiB").await;
    assert!(refusal.starts_with(TOO_LARGE), "{refusal}");

    // A small node runs out of memory for clients before, unless no other client needs any just
    // then.
    let refusal = refusal_of_large_transaction("1GiB").await;
    assert!(refusal.starts_with(TOO_LARGE) || refusal.contains("memory for clients"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn five_thousand_connections_are_served() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
        .expect("a process may use what it is allowed");
    // A node leaves a third of its files to each of its ports.
    let allowed = limit.maximum.map_or(usize::MAX, |files| files as usize / 4);
    let connections = allowed.min(5_000);
    let (cluster, address) = start(1, "256MiB").await;
    let mut wires = Vec::with_capacity(connections);
    for _ in 0..connections {
        wires.push(Wire::connect(address).await);
    }
    // All have asked before the first reads its answer.
    for (number, wire) in wires.iter_mut().enumerate() {
        wire.send(format!("SET k{number} {number}\r\nGET k{number}\r\n")).await;
    }
    for (number, wire) in wires.iter_mut().enumerate() {
        assert_eq!(wire.reply().await, Some(Value::OK), "connection {number}");
        assert_eq!(wire.reply().await, Some(Value::bulk(number.to_string())));
    }
    assert_peak(&cluster, 1, 256.0).await;
}
