//! Tests a standby cluster of real nodes, including switching to the standby and back.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use flin_backup::{
    Arbiter, Archiver, DirectoryStore, Follower, Repository, Round, Switchover, Target,
};
use flin_data::operation::Write;
use flin_data::restore::RestoreWrite;
use redis::Value;
use redis::aio::MultiplexedConnection;
use tokio::task::block_in_place;

use super::backup::{Remote, TRANSFER, connect, send, send_all, start};
use super::cli::{answer, failure};
use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::version::Version;
use crate::processes::stored_data::backup::{READS, WRITES, command, encrypted};
use crate::processes::stored_data::format_4;

pub const PARTITIONS: u16 = 8;
/// One request for each code path by which a request can reach its keys.
const REQUESTS: [&str; 12] = [
    "WATCH a",
    "GET a",
    "MGET a b c",
    "SET a 1",
    "DEL absent",
    "MSET a 1 b 2 c 3 d 4",
    "EVAL return~redis.call('INCR','a') 0",
    "BLPOP absent 0.1",
    "Q.TAKE jobs",
    "SCAN 0",
    "DBSIZE",
    "FLUSHALL",
];

async fn start_standby(nodes: usize) -> (Cluster, Remote, MultiplexedConnection) {
    start_standby_with(nodes, &[]).await
}

pub async fn start_standby_with(
    nodes: usize,
    settings: &[(&'static str, &'static str)],
) -> (Cluster, Remote, MultiplexedConnection) {
    let places = (0..nodes).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, PARTITIONS, settings);
    cluster.id = "5f1c0000-0000-4000-8000-000000000002";
    cluster.form().await;
    connect(cluster, nodes).await
}

pub async fn demote(cluster: &Cluster) {
    answer(cluster, "cluster demote").await;
}

/// Sends each request on its own connection, because the node closes it after a rejection.
async fn assert_rejects(cluster: &Cluster, reason: &str) {
    for request in REQUESTS {
        let reply = command(request).query_async::<Value>(&mut cluster.redis(0).await).await;
        assert!(
            reply.as_ref().is_err_and(|error| error.to_string().contains(reason)),
            "{request}: {reply:?}"
        );
    }
}

/// Archives the source and applies the archive to the standby until `is_done` returns true. Errors
/// are retried, because the standby's nodes may be electing leaders.
pub fn follow_until(
    (repository, source): (&Repository, &Remote),
    follower: &mut Follower<'_>,
    is_done: impl Fn(&Follower<'_>) -> bool,
) {
    let deadline = Instant::now() + TIMEOUT;
    block_in_place(|| {
        loop {
            Archiver::new(repository, source).round(|_| {}).expect("it is archived");
            match follower.round() {
                Ok(Round::Advanced) if is_done(follower) => return,
                round => assert!(Instant::now() < deadline, "{round:?}"),
            }
        }
    });
}

/// Returns whether the standby has reached the demotion of its source.
pub fn has_demotion(follower: &Follower<'_>) -> bool {
    follower.switchover().expect("the standby replies") != Switchover::AwaitsDemotion
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn planned_switch_under_load_loses_nothing_and_the_old_source_takes_over_again() {
    let (old, old_remote, old_redis) = start(1, PARTITIONS).await;
    let directory = tempfile::tempdir().unwrap();
    let (mut new, new_remote, new_redis) = start_standby(3).await;
    let repository = encrypted(directory.path());
    let reads = [&READS[..], &format_4::READS].concat();
    let archive = (&repository, &old_remote);
    let mut follower = Follower::new(&repository, None, (&new_remote, None), directory.path());

    send_all(&old_redis, &WRITES).await;
    follow_until(archive, &mut follower, |_| true);
    send_all(&old_redis, &format_4::WRITES).await;
    let expected = send_all(&old_redis, &reads).await;
    assert_rejects(&new, "is a standby").await;

    let acknowledged = Arc::new(AtomicUsize::new(0));
    let count = acknowledged.clone();
    let client = redis::Client::open(format!("redis://{}", old.resp_address(0))).unwrap();
    let mut redis = old.redis(0).await;
    let load = tokio::spawn(async move {
        loop {
            let transfer = command(&format!("{TRANSFER} {}", count.load(SeqCst)));
            match transfer.query_async::<()>(&mut redis).await {
                Ok(()) => _ = count.fetch_add(1, SeqCst),
                Err(error) if error.to_string().contains("is demoted") => return,
                Err(_) => redis = client.get_multiplexed_async_connection().await.unwrap(),
            }
        }
    });

    for groups in [4, 1, 2] {
        old.regroup(groups).await;
        let before = acknowledged.load(SeqCst);
        follow_until(archive, &mut follower, |_| acknowledged.load(SeqCst) > before + 20);
    }

    new.kill(2);
    demote(&old).await;
    load.await.unwrap();
    assert_rejects(&old, "is demoted").await;
    follow_until(archive, &mut follower, has_demotion);
    block_in_place(|| follower.promote()).unwrap();
    new.launch(2);

    let done = acknowledged.load(SeqCst) as isize;
    assert_eq!(send::<[isize; 2]>(&new_redis, "MGET a b").await, [-done, done]);
    assert_eq!(send_all(&new_redis, &reads).await, expected);
    assert_eq!(follower.reloaded_because(), None);

    let archive = (&repository, &new_remote);
    let mut follower = Follower::new(&repository, None, (&old_remote, None), directory.path());
    follow_until(archive, &mut follower, |_| true);
    send::<()>(&new_redis, &format!("{TRANSFER} {done}")).await;
    demote(&new).await;
    follow_until(archive, &mut follower, has_demotion);
    block_in_place(|| follower.promote()).unwrap();

    // Every message has a higher ID than all the IDs that the other cluster assigned earlier.
    send::<()>(&old_redis, &format!("{TRANSFER} {}", done + 1)).await;
    let mut journal = Vec::new();
    while journal.len() < done as usize + 2 {
        let page: Vec<Vec<Value>> =
            send(&old_redis, "Q.TAKE journal COUNT 1000 VISIBLE 3600000").await;
        assert!(!page.is_empty(), "{} of {done} messages", journal.len());
        journal.extend(page);
    }
    let column = |at: usize| {
        journal
            .iter()
            .map(move |message| redis::from_redis_value_ref::<isize>(&message[at]).unwrap())
    };
    assert!(column(0).is_sorted_by(|a, b| a < b) && column(2).eq(0..done + 2));

    // The cluster does not continue the archive that it wrote before it became a standby.
    let mut archiver = Archiver::new(&repository, &old_remote);
    let mut has_gap = false;
    block_in_place(|| archiver.round(|_| has_gap = true)).unwrap();
    assert!(has_gap);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn planned_promotion_does_not_accept_a_reverted_demotion() {
    let (source, remote, redis) = start(1, PARTITIONS).await;
    let directory = tempfile::tempdir().unwrap();
    let (standby, standby_remote, standby_redis) = start_standby(1).await;
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    let mut follower = Follower::new(&repository, None, (&standby_remote, None), directory.path());

    demote(&source).await;
    follow_until((&repository, &remote), &mut follower, has_demotion);
    assert!(answer(&source, "cluster status").await.contains("demoted, refuses clients"));
    assert!(answer(&standby, "cluster status").await.contains("standby, refuses clients"));
    answer(&source, "cluster demote --undo").await;
    assert!(!answer(&source, "cluster status").await.contains("Role"));
    send::<()>(&redis, "SET late 1").await;

    let line = format!("backup promote --store {}", directory.path().display());
    let mut promotion = std::pin::pin!(answer(&standby, &line));
    let mut ends_within = async |time| tokio::time::timeout(time, &mut promotion).await.is_ok();
    assert!(!ends_within(Duration::from_secs(1)).await, "it is promoted without the last write");
    demote(&source).await;
    while !ends_within(Duration::from_millis(200)).await {
        block_in_place(|| {
            Arbiter::new(&repository, &remote).round(source.id).unwrap();
            Archiver::new(&repository, &remote).round(|gap| panic!("{gap}")).unwrap();
        });
    }
    assert_eq!(send::<u8>(&standby_redis, "GET late").await, 1);

    let undo = failure(&source, "cluster demote --undo").await;
    assert!(undo.contains(&format!("cluster {} has taken over", standby.id)), "{undo}");
    assert_rejects(&source, "is demoted").await;
    let user = command("ACL SETUSER late on").query_async::<()>(&mut source.redis(0).await).await;
    assert!(user.unwrap_err().to_string().contains("is demoted"));
    answer(&source, "cluster demote --undo --force").await;
    send::<()>(&redis, "SET forced 1").await;

    let again = answer(&standby, "backup promote --force --store absent").await;
    assert!(again.starts_with("promoted with the data as of"), "{again}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn promotion_fails_on_what_the_user_can_correct_and_states_what_it_left_behind() {
    let (source, remote, redis) = start(1, PARTITIONS).await;
    let directory = tempfile::tempdir().unwrap();
    let (standby, standby_remote, standby_redis) = start_standby(1).await;
    let repository = encrypted(directory.path());
    let mut follower = Follower::new(&repository, None, (&standby_remote, None), directory.path());
    follow_until((&repository, &remote), &mut follower, |_| true);

    let own_id = failure(&source, &format!("cluster demote --to {}", source.id)).await;
    assert!(own_id.contains("own id"), "{own_id}");

    let store = directory.path().display();
    let line = format!("backup promote --timeout 2s --store {store}");
    assert!(failure(&standby, &line).await.contains("timed out while waiting for the source"));

    send::<()>(&redis, "SET archived 1").await;
    block_in_place(|| Archiver::new(&repository, &remote).round(|gap| panic!("{gap}"))).unwrap();
    for store in [store.to_string(), format!("{store}/typo")] {
        let error = failure(&standby, &format!("backup promote --force --store {store}")).await;
        assert!(error.contains("the standby was not promoted"), "{error}");
    }
    assert_rejects(&standby, "is a standby").await;

    let result = answer(&standby, "backup promote --force --skip-store").await;
    assert!(result.contains("left behind: any writes") && result.contains("skipped"), "{result}");
    assert_eq!(send::<u8>(&standby_redis, "EXISTS archived").await, 0);
    assert_eq!(block_in_place(|| follower.round()).unwrap(), Round::Promoted);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn standby_without_a_backup_rejects_clients_until_that_is_undone() {
    let (standby, remote, redis) = start_standby(1).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    let mut follower = Follower::new(&repository, None, (&remote, None), directory.path());
    block_in_place(|| follower.round()).unwrap_err();
    assert_rejects(&standby, "is a standby").await;

    answer(&standby, "cluster demote --undo").await;
    send::<()>(&redis, "MSET a 1 b 2 c 3").await;
    assert_eq!(send::<u8>(&redis, "DBSIZE").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn unfinished_restore_rejects_clients_on_every_node_until_a_flush() {
    let (cluster, remote, redis) = start(3, PARTITIONS).await;
    cluster.regroup(4).await;
    let begin = Write::Restore { id: 1, write: RestoreWrite::Begin { index_offset: 0 } };
    block_in_place(|| remote.restore(begin)).unwrap();

    for node in 0..3 {
        cluster.poll_status(node, |status| status.role == "restoring").await;
        assert!(cluster.http(node, "/primaryz").await.starts_with("HTTP/1.1 503"));
        assert!(cluster.http(node, "/readyz").await.starts_with("HTTP/1.1 200"));

        let mut redis = cluster.redis(node).await;
        assert!(send::<String>(&redis, "INFO persistence").await.contains("\nloading:1"));
        for request in REQUESTS.into_iter().filter(|request| *request != "FLUSHALL") {
            let error = command(request).query_async::<Value>(&mut redis).await.unwrap_err();
            assert!(error.to_string().contains("is being restored"), "{request}: {error}");
        }
    }

    send::<()>(&redis, "FLUSHALL").await;
    assert_eq!(send::<u8>(&redis, "EXISTS a").await, 0);
    cluster.poll_status(0, |status| status.role.is_empty()).await;
}
