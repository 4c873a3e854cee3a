//! Tests that a corrupted file on one node causes no data loss, and that the node repairs itself.

use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use flin_proto::admin::member::State;
use flin_proto::admin::{Cluster as ClusterStatus, Member};
use futures::{StreamExt as _, stream};
use redis::AsyncCommands as _;
use tokio::time::sleep;

use super::cluster::{Cluster, TIMEOUT};
use super::{EXIT_UNUSABLE_DATA, settled};

/// The message that a node logs when it discards its data.
pub(super) const REPAIR_MESSAGE: &str = "emptying the data directory";

/// The timeout for a repair. The first scrub starts after 30 seconds, and the repair follows it.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(180);
/// Enough time for two nodes to elect a leader, if they are able to.
const ELECTION_TIME: Duration = Duration::from_millis(2_500);
const SETTINGS: [(&str, &str); 2] = [("log-segment-bytes", "1MiB"), ("memory-bytes", "256MiB")];
const KEYS: usize = 300;

/// The three nodes, named after their roles in the test.
const DAMAGED: usize = 0;
const BEHIND: usize = 1;
const INTACT: usize = 2;
const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [1, 0, 2], [0, 2, 1], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

/// A kind of file, identified by its directory and a part of its name. The tests corrupt the
/// matching file whose name sorts last.
type FileKind = (&'static str, &'static str);
const IDENTITY: FileKind = ("", "identity");
const SEGMENT: FileKind = ("log", ".log");
const END_MARKER: FileKind = ("log", "synced-");
const CURRENT: FileKind = ("state/db", "CURRENT");
const MANIFEST: FileKind = ("state/db", "MANIFEST-");
const TABLE: FileKind = ("state/db", ".sst");
const BLOBS: FileKind = ("state/db", ".blob");
const WITH_DATA: [FileKind; 3] = [SEGMENT, TABLE, BLOBS];
const KINDS: [FileKind; 10] = [
    IDENTITY,
    ("", "cluster.json"),
    SEGMENT,
    END_MARKER,
    CURRENT,
    MANIFEST,
    TABLE,
    BLOBS,
    ("state/db", "OPTIONS-"),
    ("state/db", "IDENTITY"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Cut,
    Deleted,
    Older,
    Flipped,
}

/// Returns whether the newest file of this kind may be the output of a compaction that a shutdown
/// has interrupted. RocksDB deletes such a file without reading it.
fn may_be_unused(kind: FileKind) -> bool {
    kind == TABLE || kind == BLOBS
}

/// Returns the newest file of a kind. It is only empty if all are, because a compaction that a
/// shutdown interrupts leaves an empty table behind.
fn last_file(data: &Path, (dir, part): FileKind) -> PathBuf {
    let entries = fs::read_dir(data.join(dir)).expect("a folder");
    let names = entries.map(|entry| entry.expect("an entry").file_name());
    let paths = names.filter(|name| name.to_string_lossy().contains(part));
    let paths = paths.map(|name| data.join(dir).join(name));

    let has_bytes = |path: &Path| fs::metadata(path).expect("a file").len() > 0;
    let last = paths.max_by_key(|path| (has_bytes(path), path.clone()));
    last.unwrap_or_else(|| panic!("no {part} in {dir}"))
}

/// Corrupts a file in the directory `data`. `older` is an earlier copy of that directory.
fn damage(data: &Path, older: &Path, kind: FileKind, how: Damage) {
    let file = last_file(data, kind);
    let mut bytes = fs::read(&file).expect("a file");
    // A log segment is padded with zeros, so find the middle of the bytes that are in use.
    let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
    match how {
        Damage::Cut => bytes.truncate(middle),
        Damage::Flipped => bytes[middle] ^= 1,
        Damage::Deleted => return fs::remove_file(file).expect("it is removed"),
        // An end marker stores its content in its file name.
        Damage::Older if kind == END_MARKER => {
            let name = last_file(older, kind).file_name().expect("a name").to_owned();
            return fs::rename(&file, file.with_file_name(name)).expect("it is renamed");
        }
        Damage::Older => {
            let earlier = fs::read(last_file(older, kind)).expect("a file");
            assert!(earlier != bytes || !WITH_DATA.contains(&kind), "{file:?} has no new data");
            bytes = earlier;
        }
    }
    fs::write(file, bytes).expect("it is written");
}

/// Returns key/value pairs whose values compress poorly. Every hundredth value is large enough to
/// be stored in a blob file.
fn pairs(prefix: &str) -> Vec<(String, Vec<u8>)> {
    let pair = |number: usize| {
        let key = format!("{prefix}{number}");
        let words = if number.is_multiple_of(100) { 2_500 } else { 25 };
        let word = |at: u32| {
            BuildHasherDefault::<DefaultHasher>::default().hash_one((at, &key)).to_le_bytes()
        };
        let value = (0..words).flat_map(word).collect();
        (key, value)
    };
    (0..KEYS).map(pair).collect()
}

/// Retries `request` until it succeeds. Each attempt uses a new connection, because the node may
/// restart.
async fn retry_on_new_connections<T: redis::FromRedisValue>(
    cluster: &Cluster,
    node: usize,
    request: &redis::Cmd,
) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match request.query_async(&mut cluster.redis(node).await).await {
            Ok(reply) => return reply,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn write(cluster: &Cluster, node: usize, prefix: &str) {
    retry_on_new_connections::<()>(cluster, node, redis::cmd("MSET").arg(pairs(prefix))).await;
}

/// Writes the keys again, which needs an acknowledgement from the node that will be corrupted. That
/// node thereby learns that the earlier writes are committed, and its clean shutdown flushes them
/// to table files. A read through the node would prove nothing, because the leader might answer it.
async fn write_again(cluster: &Cluster, prefix: &str) {
    write(cluster, DAMAGED, prefix).await;
}

async fn assert_all(cluster: &Cluster, node: usize, prefix: &str) {
    let (keys, values): (Vec<_>, Vec<_>) = pairs(prefix).into_iter().unzip();
    let found: Vec<Option<Vec<u8>>> =
        retry_on_new_connections(cluster, node, redis::cmd("MGET").arg(keys)).await;
    let matching = found.iter().zip(&values).filter(|(found, value)| found.as_ref() == Some(value));
    assert_eq!(matching.count(), KEYS, "keys {prefix}* through node {node}");
}

pub(super) fn is_whole(answer: &ClusterStatus) -> bool {
    settled(answer, 3)
        && answer.members.iter().all(|member| member.alive && member.defects.is_empty())
}

/// Waits until a node has either discarded its data or scrubbed all of it without finding
/// corruption. Returns whether the node discarded its data.
async fn until_repaired_or_scrubbed(cluster: &Cluster, node: usize) -> bool {
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    while !cluster.log(node).contains(REPAIR_MESSAGE) {
        if cluster.http(node, "/metrics").await.contains("flin_scrubs_total 1") {
            return false;
        }
        assert!(Instant::now() < deadline, "neither repaired nor scrubbed");
        sleep(Duration::from_millis(500)).await;
    }
    true
}

/// Corrupts a file on one of the two nodes that have the latest writes, then starts all nodes in
/// the given `order`. Returns whether the corrupted node repaired itself.
async fn survives(kind: FileKind, how: Damage, order: [usize; 3]) -> bool {
    let mut cluster = Cluster::start(3, 1, &SETTINGS).await;
    let data = cluster.data(DAMAGED);
    let older = cluster.data(DAMAGED).with_extension("older");
    write(&cluster, INTACT, "old").await;
    cluster.kill(BEHIND);
    write_again(&cluster, "old").await;
    cluster.terminate(DAMAGED).await;
    assert!(Command::new("cp").arg("-r").args([&data, &older]).status().expect("cp").success());

    cluster.launch(DAMAGED);
    write(&cluster, DAMAGED, "new").await;
    write_again(&cluster, "new").await;
    assert_all(&cluster, DAMAGED, "new").await;
    cluster.kill(INTACT);
    cluster.terminate(DAMAGED).await;
    let file = last_file(&data, kind);
    damage(&data, &older, kind, how);

    for node in order {
        cluster.launch(node);
        sleep(ELECTION_TIME).await;
    }
    let is_repaired = until_repaired_or_scrubbed(&cluster, DAMAGED).await;
    assert!(is_repaired || !may_be_unused(kind) || !file.exists(), "{file:?} is still in use");
    let is_new = |answer: &ClusterStatus| answer.members.iter().any(|member| member.node_id > 3);
    cluster
        .poll_status_within(REPAIR_TIMEOUT, INTACT, |answer| {
            is_whole(answer) && is_new(answer) == is_repaired
        })
        .await;

    // By this point, the other two nodes have all the data.
    cluster.kill(INTACT);
    for (node, prefix) in [(DAMAGED, "old"), (DAMAGED, "new"), (BEHIND, "new")] {
        assert_all(&cluster, node, prefix).await;
    }
    is_repaired
}

/// The number of trials that run concurrently.
const TRIAL_CONCURRENCY: usize = 6;

/// Runs trials concurrently, since they spend most of their time waiting. Returns the trials in
/// which the node did not repair itself.
async fn run_trials(trials: Vec<(FileKind, Damage, [usize; 3])>) -> Vec<(FileKind, Damage)> {
    let run = |(number, (kind, how, order))| async move {
        // Stagger the starts, because clusters that form at the same time would starve each other.
        sleep(Duration::from_secs(if number < TRIAL_CONCURRENCY as u64 { 2 * number } else { 0 }))
            .await;
        let trial = move || survives(kind, how, order);
        let repeated = async move { trial().await || (may_be_unused(kind) && trial().await) };
        let outcome = tokio::spawn(repeated).await;
        let is_repaired = outcome.unwrap_or_else(|_| panic!("{kind:?} {how:?} {order:?} failed"));
        println!("{kind:?} {how:?} {order:?}: repaired: {is_repaired}");
        (!is_repaired).then_some((kind, how))
    };
    let outcomes = stream::iter((0_u64..).zip(trials)).map(run).buffer_unordered(TRIAL_CONCURRENCY);
    outcomes.collect::<Vec<_>>().await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_with_a_corrupted_file_loses_no_write_and_repairs_itself() {
    let damages = [
        (SEGMENT, Damage::Older),
        (SEGMENT, Damage::Cut),
        (IDENTITY, Damage::Deleted),
        (CURRENT, Damage::Deleted),
        (MANIFEST, Damage::Older),
        (BLOBS, Damage::Flipped),
    ];
    let trials = damages.into_iter().zip(ORDERS).map(|((kind, how), order)| (kind, how, order));
    assert_eq!(run_trials(trials.collect()).await, []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: every kind of file, with every damage, in every order"]
async fn corruption_of_any_one_file_loses_no_write_in_any_start_order() {
    let mut trials = Vec::new();
    for order in ORDERS {
        for how in [Damage::Cut, Damage::Deleted, Damage::Older, Damage::Flipped] {
            let has_bytes = |kind: &FileKind| *kind != END_MARKER;
            let is_possible =
                |kind: &FileKind| has_bytes(kind) || matches!(how, Damage::Deleted | Damage::Older);
            trials.extend(KINDS.into_iter().filter(is_possible).map(|kind| (kind, how, order)));
        }
    }
    let unrepaired = run_trials(trials).await;
    let has_data = |(kind, _): &&(FileKind, Damage)| WITH_DATA.contains(kind);
    assert_eq!(unrepaired.iter().find(has_data), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn leader_with_an_unreadable_snapshot_lets_another_node_send_it_and_is_repaired() {
    let mut cluster = Cluster::start(3, 1, &SETTINGS).await;
    cluster.regroup(1).await;
    let leader = cluster.leader(0).await;
    let intact = (leader + 1) % 3;
    let replaced = (leader + 2) % 3;

    write(&cluster, leader, "old").await;
    cluster.terminate(leader).await;
    damage(&cluster.data(leader), Path::new(""), BLOBS, Damage::Flipped);
    // The snapshot, not the scrub, must find the corruption. At this rate, the scrub does its first
    // read after 17 minutes.
    cluster.set(leader, "scrub-bytes-per-second", "1KiB".into());
    cluster.launch(leader);
    cluster.poll_status(intact, |answer| answer.raft_groups[0].leader == leader as u64 + 1).await;

    cluster.kill(replaced);
    fs::remove_dir_all(cluster.data(replaced)).expect("the data directory");
    cluster.launch(replaced);
    let has_defect = |answer: &ClusterStatus| {
        answer
            .members
            .iter()
            .flat_map(|member| &member.defects)
            .any(|defect| defect.reason == "DataDamaged")
    };
    cluster.poll_status(intact, has_defect).await;
    assert!(cluster.log(leader).contains("read the state"), "{}", cluster.log(leader));

    let are_new = |answer: &ClusterStatus| {
        answer.members.iter().filter(|member| member.node_id > 3).count() == 2
    };
    cluster
        .poll_status_within(REPAIR_TIMEOUT, intact, |answer| is_whole(answer) && are_new(answer))
        .await;
    cluster.kill(intact);
    assert_all(&cluster, leader, "old").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_whose_log_is_marked_as_lost_does_not_vote_and_joins_as_a_new_node() {
    let mut cluster = Cluster::start(3, 1, &SETTINGS).await;
    write(&cluster, INTACT, "old").await;
    cluster.kill(DAMAGED);
    cluster.kill(BEHIND);
    fs::write(cluster.data(DAMAGED).join("log-lost"), "a test says so").expect("it is written");

    // The node's files are intact, and its vote would complete a majority.
    cluster.launch(DAMAGED);
    cluster.wait_for_log(DAMAGED, "a test says so").await;
    let written = cluster.redis(INTACT).await.set::<_, _, ()>("alone", 1).await;
    assert!(written.is_err(), "one intact node of three has committed a write");
    assert!(!cluster.log(DAMAGED).contains(REPAIR_MESSAGE), "{}", cluster.log(DAMAGED));

    cluster.launch(BEHIND);
    let is_new = |answer: &ClusterStatus| answer.members.iter().any(|member| member.node_id > 3);
    cluster
        .poll_status_within(REPAIR_TIMEOUT, INTACT, |answer| is_whole(answer) && is_new(answer))
        .await;
    assert_eq!(cluster.member(INTACT, DAMAGED).await.node_id, 4);

    // After this kill, every majority includes the repaired node.
    cluster.kill(INTACT);
    assert_all(&cluster, DAMAGED, "old").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn paused_node_cannot_approve_a_repair_and_old_data_is_kept_until_replaced() {
    let mut cluster = Cluster::start(3, 1, &SETTINGS).await;
    cluster.regroup(1).await;
    let leader = cluster.leader(0).await;
    let paused = (leader + 1) % 3;
    let damaged = (leader + 2) % 3;

    cluster.suspend(paused);
    write(&cluster, leader, "new").await;
    cluster.kill(leader);
    cluster.kill(damaged);
    damage(&cluster.data(damaged), Path::new(""), MANIFEST, Damage::Deleted);
    cluster.launch(damaged);
    cluster.wait_for_log(damaged, "no other node is responding").await;

    // The dead leader's reports are still waiting in the paused node's sockets.
    cluster.resume(paused);
    cluster.wait_for_log(damaged, "has no intact leader").await;
    assert!(!cluster.log(damaged).contains(REPAIR_MESSAGE), "{}", cluster.log(damaged));

    cluster.launch(leader);
    cluster.wait_for_log(damaged, "all its replicas have been replaced").await;
    cluster
        .poll_status(leader, |answer| {
            is_whole(answer) && !cluster.data(damaged).join("set-aside").exists()
        })
        .await;
    cluster.kill(leader);
    assert_all(&cluster, damaged, "new").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn repaired_node_continues_the_drain_of_its_predecessor() {
    let mut cluster = Cluster::start(4, 1, &SETTINGS).await;
    write(&cluster, 0, "old").await;
    cluster.drain(0, &[4]).await;
    cluster.kill(3);
    damage(&cluster.data(3), Path::new(""), MANIFEST, Damage::Deleted);
    cluster.launch(3);

    let is_running = |member: &Member| member.node_id == 5 && member.alive;
    let answer = cluster.poll_status(0, |answer| answer.members.iter().any(is_running)).await;
    let successor = answer.members.into_iter().find(is_running).expect("it was just found");
    assert_eq!((successor.state(), successor.holds), (State::Draining, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn only_copy_of_the_data_is_kept_and_serves_what_it_can() {
    let mut cluster = Cluster::start(1, 1, &SETTINGS).await;
    write(&cluster, 0, "old").await;
    cluster.terminate(0).await;
    let data = cluster.data(0);
    let none = Path::new("");
    let current = last_file(&data, CURRENT);
    let blobs = last_file(&data, BLOBS);
    let name = fs::read(&current).expect("a file");

    damage(&data, none, CURRENT, Damage::Deleted);
    cluster.launch(0);
    assert_eq!(cluster.ended(0).await.code(), Some(EXIT_UNUSABLE_DATA));
    assert!(cluster.log(0).contains("CURRENT is missing") && blobs.exists(), "{}", cluster.log(0));

    fs::write(current, name).expect("it is written");
    damage(&data, none, BLOBS, Damage::Flipped);
    cluster.launch(0);
    cluster.wait_for_metric(0, "flin_data_damaged", 1.0).await;
    let small: Vec<u8> = cluster.redis(0).await.get("old1").await.expect("it is intact");
    assert_eq!(small, pairs("old")[1].1);
}
