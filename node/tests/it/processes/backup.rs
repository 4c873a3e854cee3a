//! Tests backing up real nodes and restoring the backups into clusters of different sizes.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use flin_backup::{
    Archiver, Error, GrpcCluster, Position, Positions, Repository, Selection, Source, Until, User,
};
use flin_proto::admin::PutUserRequest;
use flin_proto::admin::users_client::UsersClient;
use flin_storage::ids::PartitionId;
use flin_tls::Connector;
use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, Value};
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::version::{Release, Version};
use super::{retry_until_ok, settled};
use crate::processes::stored_data::backup::{READS, WRITES, command, encrypted};
use crate::processes::stored_data::format_4;

/// A script that changes keys in several partitions. It takes effect only once for each distinct
/// argument.
pub const TRANSFER: &str = "EVAL \
    if~redis.call('SADD','done',ARGV[1])==1~then~redis.call('DECR','a')~redis.call('INCR','b')~redis.call('Q.PUSH','journal',ARGV[1])~end \
    0";

pub type Remote = GrpcCluster<fn(Request<()>) -> Result<Request<()>, Status>>;

pub async fn send<T: FromRedisValue>(redis: &MultiplexedConnection, line: &str) -> T {
    let command = command(line);
    retry_until_ok(|| async { command.query_async(&mut redis.clone()).await }).await
}

pub async fn send_all(redis: &MultiplexedConnection, lines: &[&str]) -> String {
    let mut replies = String::new();
    for line in lines {
        replies += &format!("{line}: {:?}\n", send::<Value>(redis, line).await);
    }
    replies
}

pub async fn start(nodes: usize, partitions: u16) -> (Cluster, Remote, MultiplexedConnection) {
    connect(Cluster::start(nodes, partitions, &[]).await, nodes).await
}

pub async fn connect(cluster: Cluster, nodes: usize) -> (Cluster, Remote, MultiplexedConnection) {
    cluster.wait_for(0, |answer| settled(answer, nodes)).await;
    let channel = Connector::plain().lazy_channel(&cluster.grpc_endpoint(0).timeout(TIMEOUT));
    let redis = cluster.redis(0).await;
    (cluster, Remote::new(InterceptedService::new(channel, Ok), Handle::current()), redis)
}

pub fn restore(repository: &Repository, until: Until, target: &Remote) {
    block_in_place(|| {
        repository.restore(&Selection::default(), until, target, &std::env::temp_dir())
    })
    .expect("restored");
}

/// Returns a timestamp in milliseconds, after waiting until that millisecond has passed.
fn elapsed_timestamp_ms() -> u64 {
    let now_ms = || SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64;
    let moment = now_ms();
    while now_ms() <= moment {
        std::thread::yield_now();
    }
    moment
}

/// A backup source that calls a function after each snapshot page, to simulate waiting for the
/// backup store.
struct Delayed<'a, F>(&'a Remote, F);

impl<F: Fn() + Sync> Source for Delayed<'_, F> {
    fn positions(&self) -> flin_backup::Result<Positions> {
        self.0.positions()
    }

    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> flin_backup::Result<()>,
    ) -> flin_backup::Result<()> {
        self.0.snapshot(partition, &mut |page| take(page).map(|()| self.1()))
    }

    fn log(
        &self,
        partition: PartitionId,
        after: Position,
        until: u64,
    ) -> flin_backup::Result<(Vec<Bytes>, u64)> {
        self.0.log(partition, after, until)
    }

    fn users(&self) -> flin_backup::Result<Option<Vec<User>>> {
        self.0.users()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn backup_under_load_survives_a_killed_node_and_restores_into_other_partitions() {
    let (cluster, source, redis) = start(3, 8).await;
    let directory = tempfile::tempdir().unwrap();
    send_all(&redis, &[&WRITES[..], &format_4::WRITES].concat()).await;
    let [message]: [Vec<Value>; 1] = send(&redis, "Q.TAKE jobs COUNT 1 VISIBLE 3600000").await;
    let receipt = String::from_redis_value_ref(&message[1]).unwrap();
    let expected = send_all(&redis, &[&READS[..], &format_4::READS].concat()).await;
    send::<()>(&redis, &format!("{TRANSFER} 0")).await;

    let stop = Arc::new(AtomicBool::new(false));
    let acknowledged = Arc::new(AtomicUsize::new(1));
    let stopped = stop.clone();
    let count = acknowledged.clone();
    let load = tokio::spawn(async move {
        while !stopped.load(SeqCst) {
            send::<()>(&redis, &format!("{TRANSFER} {}", count.load(SeqCst))).await;
            count.fetch_add(1, SeqCst);
        }
    });

    let cluster = Mutex::new(cluster);
    let pages = AtomicUsize::new(0);
    let transfers_min = AtomicUsize::new(0);
    let disturbed = Delayed(&source, || {
        if pages.fetch_add(1, SeqCst) == 5 {
            cluster.lock().unwrap().kill(2);
        }
        let before = acknowledged.load(SeqCst);
        while acknowledged.load(SeqCst) == before && !load.is_finished() {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        transfers_min.fetch_max(before + 1, SeqCst);
    });

    let repository = encrypted(directory.path());
    block_in_place(|| repository.create(&disturbed, None)).unwrap();
    stop.store(true, SeqCst);
    load.await.unwrap();
    drop(cluster);

    let (_cluster, target, redis) = start(1, 5).await;
    restore(&repository, Until::Backup, &target);
    assert_eq!(send_all(&redis, &[&READS[..], &format_4::READS].concat()).await, expected);
    assert_eq!(send::<u64>(&redis, &format!("Q.ACK jobs {receipt}")).await, 1);
    let done: usize = send(&redis, "SCARD done").await;
    assert!(
        done >= transfers_min.load(SeqCst),
        "only {done} of {transfers_min:?} acknowledged transfers are present"
    );
    assert_eq!(send::<[isize; 2]>(&redis, "MGET a b").await, [-(done as isize), done as isize]);

    // New messages get higher IDs than the restored messages, both inside and outside a
    // transaction.
    send_all(&redis, &[&format!("{TRANSFER} {done}"), &format!("Q.PUSH journal {}", done + 1)])
        .await;
    let journal: Vec<Vec<Value>> = send(&redis, "Q.TAKE journal COUNT 1000").await;
    let column = |at: usize| {
        journal.iter().map(move |message| usize::from_redis_value_ref(&message[at]).unwrap())
    };
    assert!(column(0).is_sorted() && column(2).eq((0..done + 2).take(1_000)), "{journal:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn restore_between_two_writes_has_only_the_first_after_an_accidental_flush() {
    let (_cluster, remote, redis) = start(1, 4).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = encrypted(directory.path());
    block_in_place(|| repository.create(&remote, None)).unwrap();

    send_all(&redis, &[&WRITES[..], &format_4::WRITES].concat()).await;
    let expected = send_all(&redis, &[&READS[..], &format_4::READS].concat()).await;
    send::<()>(&redis, &format!("{TRANSFER} first")).await;
    let moment = elapsed_timestamp_ms();
    send_all(&redis, &["SET b second", "FLUSHALL", "FUNCTION FLUSH"]).await;
    block_in_place(|| Archiver::new(&repository, &remote).round(|gap| panic!("{gap}"))).unwrap();

    restore(&repository, Until::Time(moment), &remote);
    assert_eq!(send::<[String; 2]>(&redis, "MGET a b").await, ["-1", "1"]);
    assert_eq!(send_all(&redis, &[&READS[..], &format_4::READS].concat()).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn archive_follows_partitions_through_splits_and_merges() {
    let (cluster, remote, redis) = start(1, 4).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = encrypted(directory.path());
    let mut moments = Vec::new();
    block_in_place(|| repository.create(&remote, None)).unwrap();
    for (number, groups) in [4, 1, 2].into_iter().enumerate() {
        send::<()>(&redis, &format!("{TRANSFER} {number}")).await;
        moments.push(elapsed_timestamp_ms());
        cluster.regroup(groups).await;
    }
    send::<()>(&redis, "FLUSHALL").await;
    block_in_place(|| Archiver::new(&repository, &remote).round(|gap| panic!("{gap}"))).unwrap();

    for (done, moment) in (1..).zip(moments) {
        restore(&repository, Until::Time(moment), &remote);
        assert_eq!(send::<[i64; 2]>(&redis, "MGET a b").await, [-done, done]);
        send::<()>(&redis, "FLUSHALL").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn stalled_backup_blocks_neither_writes_nor_the_log_and_the_archive_heals() {
    let small = [("log-segment-bytes", "1MiB"), ("log-budget-bytes", "4MiB")];
    let (_cluster, remote, redis) = connect(Cluster::start(1, 1, &small).await, 1).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = encrypted(directory.path());
    let runtime = Handle::current();
    let write = format!("SET large {}", "x".repeat(200_000));
    send::<()>(&redis, "SET first 1").await;

    block_in_place(|| {
        repository.create(&remote, None).unwrap();
        let end = remote.positions().unwrap().ends[0];
        let deadline = Instant::now() + TIMEOUT;
        let mut stall = |_| loop {
            assert!(Instant::now() < deadline, "the log is not compacted");
            runtime.block_on(send::<()>(&redis, &write));
            remote.log(PartitionId(0), end, end.index + 1)?;
        };
        assert!(matches!(remote.snapshot(PartitionId(0), &mut stall), Err(Error::Gap(..))));
        Archiver::new(&repository, &remote)
            .round(|reason| assert!(reason.to_string().contains("fell too far behind"), "{reason}"))
            .unwrap();
    });

    assert_eq!(repository.verify(&Selection::default()).unwrap().keys, 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn users_are_restored_with_their_passwords_except_managed_ones() {
    let (cluster, source, redis) = start(1, 1).await;
    let directory = tempfile::tempdir().unwrap();
    send_all(&redis, &["ACL SETUSER shop on >secret allkeys +get", "ACL SETUSER gone off nopass"])
        .await;
    let managed = PutUserRequest {
        name: "orders".into(),
        managed_by: "FlinUser shop/orders".into(),
        ..PutUserRequest::default()
    };
    UsersClient::new(cluster.channel(0)).put_user(managed).await.unwrap();
    let reads = ["ACL GETUSER shop", "ACL GETUSER gone", "ACL GETUSER default"];
    send::<()>(&redis, "ACL SETUSER default -get resetchannels &news (+get allkeys)").await;
    let expected = send_all(&redis, &reads).await;
    let repository = encrypted(directory.path());
    block_in_place(|| repository.create(&source, None)).unwrap();

    let (_cluster, target, redis) = start(1, 2).await;
    restore(&repository, Until::Backup, &target);
    assert_eq!(send::<Vec<String>>(&redis, "ACL USERS").await, ["default", "gone", "shop"]);
    assert_eq!(send_all(&redis, &reads).await, expected);
    send::<()>(&redis, "AUTH shop secret").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn nodes_of_the_last_release_are_backed_up_and_restored() {
    let version = Version::Released(Release::last());
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_version(version, vec![Place::default()], 1, &[]).await;
    let (_cluster, remote, redis) = connect(cluster, 1).await;
    send::<()>(&redis, "SET a 1").await;
    let repository = encrypted(directory.path());
    let created = block_in_place(|| repository.create(&remote, None)).unwrap();
    assert!(created.backup.users.is_some());
    send::<()>(&redis, "FLUSHALL").await;
    restore(&repository, Until::Backup, &remote);
    assert_eq!(send::<String>(&redis, "GET a").await, "1");
}

/// Each sample is a directory, with a file next to it that lists requests and their expected
/// replies.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn stored_backups_of_every_format_are_restored() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/backup/tests/stored-data");
    let entries = std::fs::read_dir(samples).unwrap().map(|entry| entry.unwrap().path());
    let directories: Vec<_> = entries.filter(|path| path.is_dir()).collect();
    assert!(!directories.is_empty());

    for directory in directories {
        println!("{}", directory.display());
        let expected = std::fs::read_to_string(directory.with_extension("txt")).unwrap();
        let reads: Vec<_> = expected.lines().map(|line| line.split_once(": ").unwrap().0).collect();
        let (_cluster, target, redis) = start(3, 7).await;
        restore(&encrypted(&directory), Until::Latest, &target);
        // Samples that predate feature level 4 lack the settings that it added.
        let added = r#", bulk-string('"retry-delay-ms"'), int(0), bulk-string('"retry-delay-max-ms"'), int(900000)"#;
        assert_eq!(send_all(&redis, &reads).await.replace(added, ""), expected.replace(added, ""));
    }
}
