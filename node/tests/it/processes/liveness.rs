//! Tests that a stalled row cache flush, a slow command and a wave of TLS handshakes neither cause
//! an election nor fail a probe (docs/internals/execution.md). The nodes have one event loop and
//! the default election timeout of 0.8 to 1.6 seconds.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io};

use flin_proto::admin::ListPartitionsRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_tls::{Connector, Mode, Stream};
use futures::future::join_all;
use redis::AsyncCommands;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clocks::compile_library;
use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::pubsub::connect;
use super::retry_until_ok;
use super::tls::certificate;
use super::version::Version;
use crate::resp::wire::{Wire, encode, shown};

const NODES: usize = 3;

/// The liveness and readiness probes, with their timeouts from `operator/src/desired/pod.rs`.
const PROBES: [(&str, Duration); 2] =
    [("/healthz", Duration::from_secs(5)), ("/readyz", Duration::from_secs(2))];
/// The interval between probes. Kubernetes probes less often, so it would miss most of the stalls
/// in these tests.
const PROBE_PERIOD: Duration = Duration::from_millis(200);

/// How long a write must be blocked before the row cache flush is considered stalled.
const STALL_TIME: Duration = Duration::from_secs(5);

/// The source of a library that blocks syncs of RocksDB's table files while `STALL_FILE` exists.
/// This keeps RocksDB's flushes from finishing, and a row cache flush waits for the preceding
/// RocksDB flush. The log is not affected.
const STALLED_FLUSHES: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_table(int file) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path);
    return length >= 4 && memcmp(path + length - 4, ".sst", 4) == 0;
}

static int stalled(long call, int file) {
    while (access(getenv("STALL_FILE"), F_OK) == 0 && is_table(file)) usleep(10000);
    return syscall(call, file);
}

int fdatasync(int file) { return stalled(SYS_fdatasync, file); }
int fsync(int file) { return stalled(SYS_fsync, file); }
"#;

/// Creates a cluster without starting its nodes.
fn new_cluster() -> Cluster {
    let places = (0..NODES).map(|_| Place::default()).collect();
    Cluster::new(Version::Current, places, 4, &[("event-loops", "1")])
}

/// Starts the nodes, waits until their only Raft group is led by its preferred leader, and returns
/// that leader.
async fn form(cluster: &mut Cluster) -> usize {
    cluster.form().await;
    cluster.regroup(1).await;
    cluster.leader(0).await
}

/// Returns the highest term that any node has seen for the Raft group. A leadership transfer also
/// raises the term.
async fn latest_term(cluster: &Cluster) -> u64 {
    let mut latest = 0;
    for node in 0..NODES {
        let mut admin = AdminClient::new(cluster.channel(node));
        let listed = admin.list_partitions(ListPartitionsRequest {}).await.expect("answered");
        latest = latest.max(listed.into_inner().partitions[0].term);
    }
    latest
}

/// Runs `work` while probing all nodes, and probes them once more a full period after it finishes.
async fn with_probes<T>(cluster: &Cluster, work: impl Future<Output = T>) -> T {
    let done = CancellationToken::new();
    let work = async {
        let output = work.await;
        done.cancel();
        output
    };
    let probes = async {
        let mut is_last = false;
        while !is_last {
            is_last = done.is_cancelled();
            sleep(PROBE_PERIOD).await;
            join_all((0..NODES).map(|node| probe(cluster, node))).await;
        }
    };

    let (output, ()) = tokio::join!(work, probes);
    output
}

/// Sends both probes concurrently, so that the probe with the longer timeout cannot hide a pause
/// from the other probe.
async fn probe(cluster: &Cluster, node: usize) {
    let probes = PROBES.map(|(path, limit)| async move {
        let answer = timeout(limit, cluster.http(node, path)).await;
        let answer = answer.unwrap_or_else(|_| format!("no answer within {limit:?}"));
        assert!(answer.starts_with("HTTP/1.1 200"), "{path} of node {node}: {answer}");
    });
    join_all(probes).await;
}

/// Stalls the row cache flushes of individual nodes.
struct FlushStaller(TempDir);

impl FlushStaller {
    /// Configures nodes that have not been started yet. They flush their row cache after about 1.5
    /// MiB of writes.
    fn of(cluster: &mut Cluster, nodes: usize) -> FlushStaller {
        let staller = FlushStaller(tempfile::tempdir().expect("a directory"));
        let library = compile_library(staller.0.path(), STALLED_FLUSHES);
        for node in 0..nodes {
            cluster.set(node, "write-buffer-bytes", "1MiB".to_owned());
            cluster.set_variable(node, "LD_PRELOAD", library.clone());
            cluster.set_variable(node, "STALL_FILE", staller.stall_file(node));
        }
        staller
    }

    fn stall(&self, node: usize) {
        fs::write(self.stall_file(node), "").expect("it is written");
    }

    fn resume(&self, node: usize) {
        fs::remove_file(self.stall_file(node)).expect("the node was stalled");
    }

    fn stall_file(&self, node: usize) -> PathBuf {
        self.0.path().join(node.to_string())
    }
}

/// Returns a 32 KiB value.
fn value(number: usize) -> String {
    format!("{number:08}").repeat(4 << 10)
}

/// Writes keys one at a time until a write has been blocked for [`STALL_TIME`]. Returns the number
/// of earlier writes, all of which were acknowledged.
async fn write_until_stalled(writer: &mut Wire) -> usize {
    for number in 0..1_000 {
        writer.send(encode(&["SET".to_owned(), format!("k{number}"), value(number)])).await;
        let Ok(reply) = timeout(STALL_TIME, writer.reply()).await else { return number };
        assert_eq!(shown(&reply.expect("the connection stays")), "OK");
    }
    panic!("the writes have filled the row cache many times, so its flush is not stalled");
}

/// Returns whether a request's outcome is unknown. A node gives up on a request after ten seconds,
/// which a busy host may exceed.
fn is_unknown(reply: &str) -> bool {
    reply.starts_with("-UNKNOWNOUTCOME ")
}

/// The only write is already in the executor, and no request is queued behind it. The executor
/// therefore does not count as stuck, no matter how long the stall lasts.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn stalled_flush_causes_no_election_and_fails_no_probe() {
    let mut cluster = new_cluster();
    let staller = FlushStaller::of(&mut cluster, NODES);
    let leader = form(&mut cluster).await;
    let mut writer = connect(&cluster, leader).await;
    assert_eq!(writer.query("SET cached here").await, "OK");
    let term = latest_term(&cluster).await;

    staller.stall(leader);
    let stall = async {
        let acknowledged = write_until_stalled(&mut writer).await;
        assert_eq!(connect(&cluster, leader).await.query("GET cached").await, r#""here""#);
        staller.resume(leader);

        let reply = shown(&writer.reply().await.expect("the connection stays"));
        assert!(reply == "OK" || is_unknown(&reply), "{reply}");
        acknowledged + usize::from(reply == "OK")
    };
    let acknowledged = with_probes(&cluster, stall).await;
    assert_eq!(latest_term(&cluster).await, term);

    let mut redis = cluster.redis(leader).await;
    for number in 0..acknowledged {
        let found: Option<String> = redis.get(format!("k{number}")).await.expect("answered");
        assert!(found == Some(value(number)), "k{number} is not what was written");
    }
}

/// The executor counts as stuck once a request has waited for two election timeouts.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn write_behind_a_stalled_flush_moves_the_leadership_and_fails_no_probe() {
    let mut cluster = new_cluster();
    let staller = FlushStaller::of(&mut cluster, NODES);
    let leader = form(&mut cluster).await;
    let mut writer = connect(&cluster, leader).await;
    let redis = cluster.redis(leader).await;
    let term = latest_term(&cluster).await;

    staller.stall(leader);
    let stall = async {
        write_until_stalled(&mut writer).await;
        retry_until_ok(|| async { redis.clone().set::<_, _, ()>("behind", 1).await }).await;
    };
    with_probes(&cluster, stall).await;

    cluster.wait_for_log(leader, "the engine is not accepting writes").await;
    assert!(latest_term(&cluster).await > term);
}

/// No other node could take over, so the write stays queued instead of looking for a new leader.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn write_behind_a_stalled_flush_waits_on_a_single_node() {
    let mut cluster = Cluster::new(Version::Current, vec![Place::default()], 4, &[]);
    let staller = FlushStaller::of(&mut cluster, 1);
    cluster.form().await;
    let mut writer = connect(&cluster, 0).await;
    let mut behind = connect(&cluster, 0).await;

    staller.stall(0);
    write_until_stalled(&mut writer).await;
    behind.send("SET behind 1\r\n").await;
    assert!(timeout(Duration::from_secs(3), behind.reply()).await.is_err());

    staller.resume(0);
    assert_eq!(shown(&behind.reply().await.expect("the connection stays")), "OK");
    assert!(!cluster.log(0).contains("the engine is not accepting writes"));
}

/// An `EXEC` of plain commands on a single key has no time slice. Unlike a bulk script, it is not
/// expected to be slow, so it occupies both the event loop and the executor.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn multi_second_command_causes_no_election_and_fails_no_probe() {
    const LIST_LENGTH: usize = 200_000;
    // This exceeds both the longest election timeout and the readiness probe's timeout.
    const DURATION_MIN: Duration = Duration::from_millis(2_500);
    const TARGET_DURATION: Duration = Duration::from_secs(3);

    let mut cluster = new_cluster();
    let leader = form(&mut cluster).await;
    let mut wire = connect(&cluster, leader).await;
    let push: Vec<&str> = [vec!["RPUSH", "list"], vec!["x"; LIST_LENGTH]].concat();
    wire.send(encode(&push)).await;
    assert_eq!(shown(&wire.reply().await.expect("a reply")), format!(":{LIST_LENGTH}"));
    let term = latest_term(&cluster).await;
    let runs = cluster.metric(leader, "flin_transaction_runs_total").await;

    let mut searches: usize = 50;
    loop {
        assert_eq!(wire.query("MULTI").await, "OK");
        for _ in 0..searches {
            assert_eq!(wire.query("LREM list 0 absent").await, "QUEUED");
        }

        // After a slow turn on its event loop, the executor stays off that loop for 100 ms. The
        // final probes continue past that period.
        let exec = async {
            let started = Instant::now();
            let reply = wire.query("EXEC").await;
            assert!(reply.starts_with("[:0 :0 ") || is_unknown(&reply), "{reply}");
            started.elapsed()
        };
        let took = with_probes(&cluster, exec).await;
        eprintln!("{searches} searches took {took:?}");
        if took >= DURATION_MIN {
            break;
        }
        searches = (searches as f64 * TARGET_DURATION.div_duration_f64(took).min(8.0)) as usize;
    }

    assert_eq!(latest_term(&cluster).await, term);
    let runs_after = cluster.metric(leader, "flin_transaction_runs_total").await;
    assert_eq!(runs_after, runs, "it ran as a transaction, which may leave the executor");
}

/// Connects, performs the TLS handshake, sends a `PING`, and returns the open connection.
async fn ping(connector: Connector, address: String) -> io::Result<Wire<Stream>> {
    let tcp = TcpStream::connect(&address).await.expect("the node listens");
    let mut wire = Wire::new(connector.upgrade(tcp, &address).await?);
    wire.stream.write_all(b"PING\r\n").await?;
    wire.stream.flush().await?;
    assert_eq!(shown(&wire.try_reply().await?), "PONG");
    Ok(wire)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a limit of 20,000 open files"]
async fn wave_of_tls_connections_causes_no_election_and_fails_no_probe() {
    const CONNECTIONS: usize = 5_000;

    // A node allots a little over a quarter of its open file limit to each client port.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let has_files = maximum.is_none_or(|files| files >= 4 * CONNECTIONS as u64);
    assert!(has_files, "the limit of open files is too low for {CONNECTIONS} clients");
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("it is allowed");

    // The test harness connects without TLS, so TLS must be optional.
    let pem = certificate();
    let files = tempfile::tempdir().expect("a directory");
    pem.write(files.path(), Mode::Optional).expect("files");
    let mut cluster = new_cluster();
    for node in 0..NODES {
        cluster.set(node, "tls-dir", files.path().display().to_string());
    }
    let leader = form(&mut cluster).await;
    let connector = Connector::from_ca_pem(&pem.ca).expect("a CA");
    let address = cluster.resp_address(leader);
    let term = latest_term(&cluster).await;

    let wave = async {
        let mut clients = JoinSet::new();
        for _ in 0..CONNECTIONS {
            clients.spawn(ping(connector.clone(), address.clone()));
        }
        timeout(TIMEOUT, clients.join_all()).await.expect("each client is served or rejected")
    };
    let clients = with_probes(&cluster, wave).await;
    assert_eq!(latest_term(&cluster).await, term);

    // A client may only be rejected because its handshake took ten seconds, which can happen on a
    // busy host.
    let errors: Vec<_> = clients.iter().filter_map(|client| client.as_ref().err()).collect();
    eprintln!("{} were refused, the first with {:?}", errors.len(), errors.first());
    assert!(errors.len() < CONNECTIONS, "none was served");
    if !errors.is_empty() {
        let timeouts = r#"flin_tls_refusals_total{port="resp",reason="timeout"}"#;
        cluster.wait_for_metric(leader, timeouts, errors.len() as f64).await;
    }
    let open = cluster.metric(leader, r#"flin_tls_connections{port="resp"}"#).await;
    assert_eq!(open as usize, CONNECTIONS - errors.len());
}
