//! Tests that the log archive has no gap while replicas move and nodes come and go.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use flin_backup::{Archiver, DirectoryStore, Error, Repository, Selection, Source, Until};
use flin_proto::admin::{Cluster as ClusterStatus, RemoveMemberRequest};
use flin_storage::ids::PartitionId;
use tokio::process::{Child, Command};
use tokio::task::block_in_place;
use tonic::Code;

use super::backup::{Remote, TRANSFER, restore, send, start};
use super::cluster::{CLUSTER_ID, Cluster, TIMEOUT};
use super::version::Version;
use super::{assert_keys, settled, write_keys};

/// The time limit for one change of the cluster's size. It is shorter than a hold lasts, so a
/// change that waits for a hold to expire fails.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(240);

/// Starts two nodes that have one replica of each partition, so that a single move takes the whole
/// log of a partition away. Returns the id of the second node too.
async fn start_pair() -> (Cluster, Remote, u64) {
    let (mut cluster, remote, _) = start(1, 4).await;
    let second = cluster.add();
    cluster.poll_status(0, |status| settled(status, 2)).await;
    let member = cluster.member(0, second).await;
    assert!(member.replicas > 0, "{member:?}");
    (cluster, remote, member.node_id)
}

fn holds(status: &ClusterStatus, node_id: u64) -> u32 {
    status.member(node_id).expect("the node is a member").holds
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn drained_node_stays_until_the_archiver_has_its_log_even_across_restarts() {
    let (mut cluster, remote, leaving) = start_pair().await;
    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    block_in_place(|| repository.create(&remote, None)).unwrap();
    block_in_place(|| Archiver::new(&repository, &remote).round(|gap| panic!("{gap}"))).unwrap();

    write_keys(&mut cluster.redis(0).await, "k", 100).await;
    cluster.drain(0, &[leaving]).await;
    cluster.poll_status(0, |status| settled(status, 2) && status.members[1].replicas == 0).await;

    // The node learns of the hold again from its peer.
    cluster.kill(1);
    cluster.launch(1);
    cluster.ready().await;
    let mut admin = cluster.wait_for(0, |status| holds(status, leaving) == 1).await;
    let request = RemoveMemberRequest { cluster_id: CLUSTER_ID.into(), node_id: leaving };
    let rejection = admin.remove_member(request).await.unwrap_err();
    assert_eq!(rejection.code(), Code::Unavailable, "{rejection}");

    let mut archiver = Archiver::new(&repository, &remote);
    let deadline = Instant::now() + TIMEOUT;
    while holds(&cluster.poll_status(0, |_| true).await, leaving) > 0 {
        assert!(Instant::now() < deadline, "the node is not released");
        block_in_place(|| archiver.round(|gap| panic!("{gap}"))).unwrap();
    }
    cluster.remove(0, leaving).await;
    drop(cluster);

    let (_target, remote, mut redis) = start(1, 2).await;
    restore(&repository, Until::Latest, &remote);
    assert_keys(&mut redis, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn drain_without_an_archiver_keeps_no_log_and_the_gap_names_the_move() {
    let (mut cluster, remote, leaving) = start_pair().await;
    let before = block_in_place(|| remote.positions()).unwrap().ends;
    write_keys(&mut cluster.redis(0).await, "k", 100).await;

    cluster.drain(0, &[leaving]).await;
    cluster.poll_status(0, |status| holds(status, leaving) == 0).await;
    cluster.remove(0, leaving).await;
    cluster.ended(1).await;

    let read = |(id, end): (u16, flin_backup::Position)| {
        block_in_place(|| remote.log(PartitionId(id), end, end.index + 1)).err()
    };
    let errors: Vec<_> = (0..).zip(before).filter_map(read).collect();
    let names_move = |error: &Error| matches!(error, Error::Gap(_, why) if why.contains("moved"));
    assert!(!errors.is_empty() && errors.iter().all(names_move), "{errors:?}");
}

/// Starts an archiver whose interval is longer than the test, so that it runs a round only if the
/// nodes ask for one. It appends its output to `output`.
fn start_archiver(cluster: &Cluster, store: &Path, output: &Path) -> Child {
    let [_, grpc_address, ..] = cluster.addresses(0);
    let output = File::options().create(true).append(true).open(output).unwrap();
    Command::new(Version::Current.program().with_file_name("flin"))
        .env_clear()
        .env("FLIN_ADDRESS", grpc_address)
        .args(["backup", "archive", "--every", "1h", "--store"])
        .arg(store)
        .stdout(Stdio::null())
        .stderr(output)
        .kill_on_drop(true)
        .spawn()
        .expect("flin starts")
}

/// Drains and removes `nodes` as the operator does. Each node is killed and loses its disk as soon
/// as the cluster reports it as empty.
async fn remove_nodes(cluster: &mut Cluster, nodes: &[usize]) {
    let mut node_ids = Vec::new();
    for node in nodes {
        node_ids.push(cluster.member(0, *node).await.node_id);
    }

    cluster.drain(0, &node_ids).await;
    for (node, node_id) in nodes.iter().zip(node_ids) {
        cluster.poll_status_within(CHANGE_TIMEOUT, 0, |status| holds(status, node_id) == 0).await;
        cluster.kill(*node);
        fs::remove_dir_all(cluster.data(*node)).unwrap();
        cluster.remove(0, node_id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: takes several minutes"]
async fn twenty_changes_between_three_and_six_nodes_leave_no_gap_in_the_archive() {
    let (mut cluster, remote, redis) = start(3, 16).await;
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store");
    let output = directory.path().join("archiver.log");
    let repository = Repository::new(DirectoryStore::new(&store));
    block_in_place(|| repository.create(&remote, None)).unwrap();
    let mut archiver = start_archiver(&cluster, &store, &output);

    let stop = Arc::new(AtomicBool::new(false));
    let stopped = stop.clone();
    let load = tokio::spawn(async move {
        let mut transfers = 0_i64;
        while !stopped.load(SeqCst) {
            send::<()>(&redis, &format!("{TRANSFER} {transfers}")).await;
            transfers += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        transfers
    });

    let added = [(); 3].map(|()| cluster.reserve());
    for cycle in 0..10 {
        // In every other cycle, the archiver is down for as long as the cluster grows.
        let restarts_archiver = cycle % 2 == 1;
        if restarts_archiver {
            archiver.kill().await.unwrap();
        }
        added.iter().for_each(|node| cluster.launch(*node));
        cluster.poll_status_within(CHANGE_TIMEOUT, 0, |status| settled(status, 6)).await;
        if restarts_archiver {
            archiver = start_archiver(&cluster, &store, &output);
        }

        remove_nodes(&mut cluster, &added).await;
        cluster.poll_status_within(CHANGE_TIMEOUT, 0, |status| settled(status, 3)).await;
        let messages = fs::read_to_string(&output).unwrap();
        assert!(!messages.contains("full backup"), "cycle {cycle}: {messages}");
        println!("cycle {cycle} is complete");
    }

    stop.store(true, SeqCst);
    let transfers = load.await.unwrap();
    archiver.kill().await.unwrap();
    block_in_place(|| Archiver::new(&repository, &remote).round(|gap| panic!("{gap}"))).unwrap();
    assert_eq!(repository.list(&Selection::default()).unwrap().backups.len(), 1);
    drop(cluster);

    let (_target, remote, redis) = start(1, 4).await;
    restore(&repository, Until::Latest, &remote);
    assert_eq!(send::<[i64; 2]>(&redis, "MGET a b").await, [-transfers, transfers]);
}
