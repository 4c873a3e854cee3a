//! Tests that when scripts use several partitions together, those partitions stay in one Raft group
//! or are moved back into one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flin_backup::{DirectoryStore, Repository, Until};
use flin_data::partitioner::Partitioner;
use flin_proto::admin::Cluster as ClusterStatus;
use redis::aio::MultiplexedConnection;
use tokio::task::{JoinSet, block_in_place};

use super::backup::{connect, restore, send, start};
use super::cluster::Cluster;
use super::scale::settled;
use super::{assert_keys, write_keys};

const PARTITIONS: u16 = 16;

/// Sends each of `requests` about 20 times per second until the returned tasks are dropped.
fn repeat(redis: &MultiplexedConnection, requests: Vec<String>) -> JoinSet<()> {
    let repeat = |request: String| {
        let redis = redis.clone();
        async move {
            loop {
                send::<redis::Value>(&redis, &request).await;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    };
    requests.into_iter().map(repeat).collect()
}

/// Returns a request for a script that increments all `keys` but declares only the first.
fn script(keys: &[impl AsRef<str>]) -> String {
    let keys: Vec<_> = keys.iter().map(AsRef::as_ref).collect();
    format!(
        "EVAL for~_,key~in~ipairs(ARGV)~do~redis.call('INCR',key)~end 1 {} {}",
        keys[0],
        keys.join(" ")
    )
}

fn partition_of(key: &str) -> u32 {
    Partitioner::new(PARTITIONS).partition_of(key.as_bytes()).0.into()
}

/// Returns the number of Raft groups that contain tied partitions.
fn tied_groups(answer: &ClusterStatus) -> usize {
    let is_tied = |partition: &u32| answer.tied_partitions.contains(partition);
    answer.raft_groups.iter().filter(|group| group.partitions.iter().any(is_tied)).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn scale_up_keeps_undeclared_keys_together_and_spreads_the_others() {
    let mut cluster = Cluster::start(3, PARTITIONS, &[]).await;
    let keys = ["a", "b", "c", "d"];
    let partitions: BTreeSet<_> = keys.map(partition_of).into();
    write_keys(&mut cluster.redis(0).await, "k", 500).await;

    // Reading several keys together does not tie their partitions.
    let redis = cluster.redis(1).await;
    let reads = repeat(&redis, vec!["MGET k1 k2 k3 k4 k5 k6 k7 k8".into()]);
    let _scripts = repeat(&redis, vec![script(&keys)]);
    cluster.poll_status(0, |answer| !answer.tied_partitions.is_empty()).await;

    // A new cluster starts with one group for each partition, so the first scripts may span groups.
    cluster.poll_status(1, |answer| answer.raft_groups.len() == 1).await;

    // A read whose group is split while it runs counts as a spanning transaction too. The last
    // script waits for the requests that the connection has sent before it.
    drop(reads);
    send::<redis::Value>(&redis, &script(&keys)).await;
    let spanning = cluster.metric(1, "flin_spanning_transactions_total").await;
    (0..3).for_each(|_| _ = cluster.add());

    let answer = cluster.poll_status(0, |answer| settled(answer, 6)).await;
    assert_eq!(answer.tied_partitions, partitions.into_iter().collect::<Vec<_>>());
    assert_eq!(tied_groups(&answer), 1);
    assert!(answer.members.iter().all(|member| (7..=9).contains(&member.replicas)), "{answer:?}");
    assert!(answer.last_scale_up.contains("stores from 100% to 5"), "{}", answer.last_scale_up);

    assert_eq!(cluster.metric(1, "flin_spanning_transactions_total").await, spanning);
    assert_keys(&mut cluster.redis(5).await, "k", 500).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn pipelined_enqueue_ties_its_two_keys_and_other_pipelined_writes_tie_nothing() {
    let cluster = Cluster::start(1, PARTITIONS, &[]).await;
    let mut redis = cluster.redis(0).await;
    let mut pipeline = redis::pipe();
    pipeline.set("a", 1).set("b", 1).sadd("queues", "mails").lpush("queue:mails", "job");

    let load = tokio::spawn(async move {
        loop {
            pipeline.exec_async(&mut redis).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    let answer = cluster.poll_status(0, |answer| !answer.tied_partitions.is_empty()).await;
    load.abort();

    let partitions: BTreeSet<_> = ["queues", "queue:mails"].map(partition_of).into();
    assert_eq!(answer.tied_partitions, partitions.into_iter().collect::<Vec<_>>());
}

/// Sends pipelines of `GET`s on 500 scattered keys until the returned task is dropped.
fn load_pipelines(mut redis: MultiplexedConnection) -> JoinSet<()> {
    let mut pipeline = redis::pipe();
    for number in 0..500 {
        pipeline.get(format!("page:{number}"));
    }

    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        loop {
            pipeline.exec_async(&mut redis).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    tasks
}

/// Starts three nodes, and adds three more once a load of pipelines has run for long enough to hold
/// their group.
async fn scale_up_under_pipelines(unordered: &str) -> (Cluster, JoinSet<()>) {
    let mut cluster = Cluster::start(3, PARTITIONS, &[]).await;
    let redis = cluster.redis(0).await;
    send::<()>(&redis, &format!("CLIENT UNORDERED {unordered}")).await;
    let load = load_pipelines(redis);
    cluster.poll_status(0, |answer| answer.raft_groups.len() == 1).await;

    // A tie takes as long to form as a hold. The second tie starts after the first, so the
    // pipelines have had twice that time.
    let redis = cluster.redis(0).await;
    for keys in [["a", "b"], ["c", "d"]] {
        let _scripts = repeat(&redis, vec![script(&keys)]);
        let partitions = keys.map(partition_of);
        let is_tied = |answer: &ClusterStatus| {
            partitions.iter().all(|partition| answer.tied_partitions.contains(partition))
        };
        cluster.poll_status(0, is_tied).await;
    }

    (0..3).for_each(|_| _ = cluster.add());
    (cluster, load)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn ordered_pipelines_hold_their_group_and_the_status_names_them() {
    let (cluster, _load) = scale_up_under_pipelines("OFF").await;
    let answer = cluster.poll_status(0, |answer| settled(answer, 6)).await;
    assert_eq!(answer.raft_groups.len(), 1);
    assert!(answer.uneven.contains("CLIENT UNORDERED ON"), "{}", answer.uneven);

    let cause = "partitions are held by pipelines with GET from the user \"default\" on keys that \
                 start with \"page:\"";
    cluster.poll_status(4, |answer| answer.hints().iter().any(|hint| hint == cause)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn unordered_pipelines_do_not_hold_their_group() {
    let (cluster, _load) = scale_up_under_pipelines("ON").await;
    let answer = cluster.poll_status(0, |answer| settled(answer, 6)).await;
    assert!(answer.members.iter().all(|member| (7..=9).contains(&member.replicas)), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn five_nodes_gather_scattered_keys_and_their_backup_keeps_the_ties() {
    let (cluster, remote, mut redis) = start(5, PARTITIONS).await;
    write_keys(&mut redis, "k", 500).await;

    // A tie of scattered keys needs 100 uses per second. Each script uses all 16 partitions, so two
    // rounds per second are enough.
    let mut keys = BTreeMap::new();
    for key in (0..120).map(|number| format!("job:{number}")) {
        keys.insert(partition_of(&key), key);
    }
    let keys: Vec<_> = keys.into_values().collect();
    let load = repeat(&redis, vec![script(&keys); 4]);
    cluster.poll_status(0, |answer| !answer.tied_partitions.is_empty()).await;
    let answer =
        cluster.poll_status(0, |answer| tied_groups(answer) == 1 && settled(answer, 5)).await;
    drop(load);

    assert_eq!((answer.raft_groups.len(), answer.uneven_reason.as_str()), (1, "KeysUsedTogether"));
    let cause = "partitions are tied by EVAL from the user \"default\" on keys that start with \
                 \"job:\"";
    cluster.poll_status(4, |answer| answer.hints().iter().any(|hint| hint == cause)).await;
    assert_keys(&mut cluster.redis(4).await, "k", 500).await;

    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    block_in_place(|| repository.create(&remote, None)).unwrap();
    drop(cluster);

    let (target, remote, _) = connect(Cluster::start(1, 4, &[]).await, 1).await;
    restore(&repository, Until::Backup, &remote);
    target.poll_status(0, |answer| answer.tied_partitions == [0, 1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn restore_into_a_cluster_with_more_families_ties_only_the_same_partitions() {
    let source = Cluster::start(1, PARTITIONS, &[("key-families", "bull:*:")]).await;
    let (source, remote, redis) = connect(source, 1).await;
    let load = repeat(&redis, vec![script(&["a", "b"])]);
    let answer = source.poll_status(0, |answer| answer.tied_partitions.len() == 2).await;
    drop(load);

    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    block_in_place(|| repository.create(&remote, None)).unwrap();
    drop(source);

    let (target, remote, _) = connect(Cluster::start(1, PARTITIONS, &[]).await, 1).await;
    restore(&repository, Until::Backup, &remote);
    let restored = target.poll_status(0, |restored| !restored.tied_partitions.is_empty()).await;
    assert_eq!(restored.tied_partitions, answer.tied_partitions);
}
