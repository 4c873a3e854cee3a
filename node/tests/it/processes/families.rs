//! Tests that the keys of a key family share a partition, on every port and in every copy of a
//! cluster.

use flin_backup::{DirectoryStore, Follower, Repository, Until};
use flin_data::partitioner::Partitioner;
use redis::aio::MultiplexedConnection;
use tokio::task::block_in_place;

use super::backup::{connect, restore, send};
use super::cli::answer;
use super::cluster::{Cluster, wait_for_exit};
use super::scale::USAGE;
use super::standby::{PARTITIONS, demote, follow_until, has_demotion, start_standby_with};
use crate::processes::stored_data::backup::command;

const DEFAULT_FAMILIES: [&str; 3] = ["arq:*:", "bull:*:", "rq:*:"];
const JOBS: u32 = 40;
const ADD_JOBS: &str = "for~id=1,ARGV[2]~do~redis.call('SET',ARGV[1]..id,id)~end";

/// Adds jobs to the queue `prefix`, using keys that the script computes.
async fn add_jobs(redis: &MultiplexedConnection, prefix: &str) {
    send::<()>(redis, &format!("EVAL {ADD_JOBS} 1 {prefix}wait {prefix} {JOBS}")).await;
}

async fn assert_jobs(redis: &MultiplexedConnection, prefix: &str) {
    for id in 1..=JOBS {
        assert_eq!(send::<Option<u32>>(redis, &format!("GET {prefix}{id}")).await, Some(id));
    }
}

async fn families(cluster: &Cluster) -> Vec<String> {
    cluster.poll_status(0, |_| true).await.key_families
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn script_on_a_family_stays_in_one_group_and_every_node_serves_its_keys() {
    let cluster = Cluster::start(3, 8, &[]).await;
    assert_eq!(cluster.regroup(8).await.key_families, DEFAULT_FAMILIES);

    // Load the script up front. Otherwise the first `EVAL` would also store it, possibly in another
    // Raft group.
    send::<String>(&cluster.redis(0).await, &format!("SCRIPT LOAD {ADD_JOBS}")).await;
    for node in 0..3 {
        let spanning = || cluster.metric(node, "flin_spanning_transactions_total");
        let before = spanning().await;
        add_jobs(&cluster.redis(node).await, "bull:mails:").await;
        assert_eq!(spanning().await, before);
    }

    for node in 0..3 {
        let client = redis::Client::open(format!("redis://{}", cluster.cluster_resp_address(node)));
        let mut routed = client.unwrap().get_multiplexed_async_connection().await.unwrap();
        assert_jobs(&routed, "bull:mails:").await;

        // Redis Cluster clients still see the same slots as in Redis.
        let slot = Partitioner::new(8).locate(b"bull:mails:1").slot;
        assert_eq!(send::<u16>(&routed, "CLUSTER KEYSLOT bull:mails:1").await, slot);
        let both = command("MGET bull:mails:1 bull:mails:2").exec_async(&mut routed).await;
        assert_eq!(both.unwrap_err().code(), Some("CROSSSLOT"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_rejects_families_that_differ_from_its_cluster_and_accepts_an_unset_list() {
    let mut cluster = Cluster::start(1, 8, &[("key-families", "jobs:*:")]).await;
    add_jobs(&cluster.redis(0).await, "jobs:a:").await;
    cluster.terminate(0).await;

    cluster.set(0, "key-families", "none".into());
    let mut process = cluster.command(0).spawn().unwrap();
    assert_eq!(wait_for_exit(&mut process).await.code(), Some(USAGE));
    assert!(cluster.log(0).contains("jobs:*:"), "{}", cluster.log(0));

    cluster.set(0, "key-families", String::new());
    cluster.launch(0);
    cluster.ready().await;
    assert_eq!(families(&cluster).await, ["jobs:*:"]);
    assert_jobs(&cluster.redis(0).await, "jobs:a:").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn backup_restores_into_a_cluster_with_different_families() {
    let source = Cluster::start(1, 8, &[("key-families", "jobs:*:")]).await;
    let (_source, remote, redis) = connect(source, 1).await;
    add_jobs(&redis, "jobs:a:").await;
    add_jobs(&redis, "bull:a:").await;

    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    block_in_place(|| repository.create(&remote, None)).unwrap();

    let (target, remote, redis) = connect(Cluster::start(1, 8, &[]).await, 1).await;
    restore(&repository, Until::Backup, &remote);
    assert_eq!(families(&target).await, DEFAULT_FAMILIES);
    assert_jobs(&redis, "jobs:a:").await;
    assert_jobs(&redis, "bull:a:").await;
    assert_eq!(send::<u32>(&redis, "DBSIZE").await, 2 * JOBS);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn standby_inherits_the_families_of_its_source_unless_it_sets_its_own() {
    let source = Cluster::start(1, PARTITIONS, &[("key-families", "none")]).await;
    let (source, remote, redis) = connect(source, 1).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    add_jobs(&redis, "bull:loaded:").await;

    let (standby, standby_remote, standby_redis) = start_standby_with(3, &[]).await;
    let mut follower = Follower::new(&repository, None, (&standby_remote, None), directory.path());
    follow_until((&repository, &remote), &mut follower, |_| true);
    add_jobs(&redis, "bull:followed:").await;
    demote(&source).await;
    follow_until((&repository, &remote), &mut follower, has_demotion);
    block_in_place(|| follower.promote()).unwrap();

    assert_eq!(families(&standby).await, [""; 0]);
    assert_jobs(&standby_redis, "bull:loaded:").await;
    assert_jobs(&standby.redis(2).await, "bull:followed:").await;

    let settings = [("key-families", "bull:*:")];
    let (fixed, fixed_remote, fixed_redis) = start_standby_with(1, &settings).await;
    let mut follower = Follower::new(&repository, None, (&fixed_remote, None), directory.path());
    let error = block_in_place(|| follower.round()).unwrap_err().to_string();
    assert!(error.contains("key families"), "{error}");
    answer(&fixed, "cluster demote --undo").await;
    send::<()>(&fixed_redis, "SET reopened 1").await;
}
