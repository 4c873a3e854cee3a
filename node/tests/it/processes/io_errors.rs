//! Tests that I/O errors only cause a node to discard its data if one block keeps failing for
//! minutes.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use flin_proto::admin::Cluster as ClusterStatus;
use redis::AsyncCommands as _;

use super::cluster::{Cluster, TIMEOUT};
use super::damage::{REPAIR_MESSAGE, is_whole};
use super::{assert_keys, write_keys};

const KEYS: usize = 20_000;

/// Starts three nodes whose keys are stored only in table files. `io_errors.c` is preloaded so that
/// the test can make their reads fail.
async fn cluster_with_tables() -> Cluster {
    let mut cluster = Cluster::start(3, 1, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", KEYS).await;
    cluster.poll_status(0, is_whole).await;
    cluster.terminate_all().await;

    let library = cluster.data(0).with_file_name("io_errors.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/processes/io_errors.c");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-Wall", "-Werror", source, "-ldl", "-o"]).arg(&library);
    assert!(compile.status().expect("cc runs").success());

    for node in 0..3 {
        cluster.set_variable(node, "LD_PRELOAD", library.clone());
        cluster.set_variable(node, "FAULT", fault_file(&cluster, node));
        cluster.launch(node);
    }
    cluster.ready().await;
    cluster
}

fn fault_file(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.data(node).with_extension("fault")
}

fn set_fault(cluster: &Cluster, node: usize, fault: &str) {
    fs::write(fault_file(cluster, node), fault).expect("the fault is written");
}

fn has_original_members(answer: &ClusterStatus) -> bool {
    answer.members.iter().all(|member| member.node_id <= 3)
}

async fn assert_all_have_kept_their_data(cluster: &Cluster) {
    assert!(has_original_members(&cluster.poll_status(0, is_whole).await));
    assert_keys(&mut cluster.redis(0).await, "k", KEYS).await;
    for node in 0..3 {
        assert!(!cluster.log(node).contains(REPAIR_MESSAGE), "{}", cluster.log(node));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cluster_serves_again_after_a_disk_outage_on_all_nodes() {
    let mut cluster = cluster_with_tables().await;
    let leader = cluster.leader(0).await;
    (0..3).for_each(|node| set_fault(&cluster, node, "tables"));

    // One node hits the errors while it is running, and the other two hit them during startup.
    let appended = cluster.redis(leader).await.append::<_, _, ()>("k7", "").await;
    assert!(appended.is_err());
    cluster.wait_for_log(leader, "the disk has failed").await;
    assert!(cluster.http(leader, "/readyz").await.contains("Input/output error"));
    for node in (0..3).filter(|node| *node != leader) {
        cluster.kill(node);
        cluster.launch(node);
        cluster.wait_for_log(node, "cannot open the data; trying again").await;
    }

    (0..3).for_each(|node| set_fault(&cluster, node, ""));
    cluster.ready().await;
    assert_all_have_kept_their_data(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn log_that_cannot_be_listed_is_not_treated_as_lost() {
    let mut cluster = cluster_with_tables().await;
    cluster.terminate(1).await;
    set_fault(&cluster, 1, "listing");
    cluster.launch(1);
    cluster.wait_for_log(1, "Too many open files").await;

    set_fault(&cluster, 1, "");
    cluster.ready().await;
    assert_all_have_kept_their_data(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clean_scrub_clears_the_marks_of_all_nodes() {
    let mut cluster = cluster_with_tables().await;
    cluster.terminate_all().await;
    let marks: Vec<_> = (0..3).map(|node| cluster.data(node).join("damaged")).collect();
    for (node, mark) in marks.iter().enumerate() {
        fs::write(mark, "a read error that 0.4.0 took for damage").expect("the mark is written");
        cluster.launch(node);
    }

    cluster.ready().await;
    assert_all_have_kept_their_data(&cluster).await;
    cluster.poll_status(0, |_| marks.iter().all(|mark| !mark.exists())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: a block has to fail for two minutes"]
async fn node_with_a_bad_block_is_repaired_after_minutes() {
    let cluster = cluster_with_tables().await;
    let files = fs::read_dir(cluster.data(1).join("state/db")).expect("the engine");
    let tables = files
        .flatten()
        .map(|file| file.path())
        .filter(|path| path.extension() == Some("sst".as_ref()));
    let largest =
        tables.max_by_key(|path| path.metadata().expect("a file").len()).expect("a table");

    let started = Instant::now();
    set_fault(&cluster, 1, largest.to_str().expect("a plain path"));
    let is_repaired = |answer: &ClusterStatus| is_whole(answer) && !has_original_members(answer);
    cluster.poll_status_within(5 * TIMEOUT, 0, is_repaired).await;

    assert!(started.elapsed() > Duration::from_secs(120), "the node discarded its data too soon");
    assert_keys(&mut cluster.redis(1).await, "k", KEYS).await;
}
