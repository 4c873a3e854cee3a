//! The content of the stored backups, and the test that creates such a backup. The tests in
//! `processes/backup.rs` restore them.

use std::path::Path;

use flin_backup::{Archiver, DirectoryStore, Passphrase, Repository, Selection};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value};
use tempfile::TempDir;
use tokio::task::block_in_place;

use super::dev_cluster::DevCluster;
use super::{DIRECTORY, fifo_groups, format_3, format_4, format_of, new_sample};

/// Writes that create one of every kind of data. A `~` stands for a space.
pub const WRITES: [&str; 22] = [
    "SET text hello PXAT 4102444800000",
    "HSET hash a 1 b 2",
    "HPEXPIREAT hash 4102444800000 FIELDS 1 a",
    "SADD set a b c",
    "RPUSH list a b c",
    "ZADD ranks 2 b 1 a 3 c",
    "XADD stream 1-1 n 1",
    "XADD stream 2-1 n 2",
    "XGROUP CREATE stream readers 0",
    "XREADGROUP GROUP readers ada COUNT 1 STREAMS stream >",
    "Q.PUSH jobs VALUES first second",
    "Q.CONFIG spread shards 4",
    "Q.PUSH spread VALUES a b c d",
    "T.CREATE topic 2",
    "XADD topic[0] 5-1 n 1",
    "T.SEEK topic billing 3-0",
    "SCRIPT LOAD return~1",
    "FUNCTION LOAD #!lua~name=library\nredis.register_function('two',function()~return~2~end)",
    "ACL SETUSER shop on >password allkeys +get (+publish &news)",
    "SELECT 7",
    "SET text seven",
    "SELECT 0",
];
/// Requests that read back all of that data.
pub const READS: [&str; 21] = [
    "GET text",
    "PEXPIRETIME text",
    "HGETALL hash",
    "HPEXPIRETIME hash FIELDS 2 a b",
    "SMEMBERS set",
    "LRANGE list 0 -1",
    "ZRANGE ranks 0 -1 WITHSCORES",
    "XRANGE stream - +",
    "XINFO GROUPS stream",
    "XPENDING stream readers",
    "Q.LEN jobs",
    "Q.LEN spread",
    "Q.CONFIG spread",
    "T.GROUP topic billing",
    "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
    "FCALL two 0",
    "ACL GETUSER shop",
    "SELECT 7",
    "GET text",
    "KEYS *",
    "SELECT 0",
];
/// The number of writes that a sample's snapshots contain. The remaining writes are in its log.
const WRITES_IN_SNAPSHOTS: usize = 11;
/// A request that selects the database for a second copy of the format 4 keys. The writes in a
/// sample's log create that copy.
const SELECT_LOGGED: &str = "SELECT 6";

/// Parses a request in the notation that [`WRITES`] uses.
pub fn command(line: &str) -> Cmd {
    let mut command = Cmd::new();
    command.arg(line.split(' ').map(|word| word.replace('~', " ")).collect::<Vec<_>>());
    command
}

/// Opens the backup repository in `dir` with the samples' passphrase.
pub fn encrypted(dir: &Path) -> Repository {
    let passphrase =
        Passphrase::new("a passphrase for tests").expect("it is long enough").without_stretching();
    Repository { passphrase: Some(passphrase), ..Repository::new(DirectoryStore::new(dir)) }
}

/// Sends the requests and returns one line for each, with its reply.
async fn transcript(redis: &mut MultiplexedConnection, lines: &[&str]) -> String {
    let mut replies = String::new();
    for line in lines {
        let reply: Value = command(line).query_async(redis).await.expect(line);
        replies += &format!("{line}: {reply:?}\n");
    }
    replies
}

/// If `NEW_SAMPLE` is set, this test also saves the backup as a sample.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_backup_is_complete() {
    let directory = TempDir::new().expect("a temporary directory");
    let data = directory.path().join(DIRECTORY);
    let cluster = DevCluster::start_small(&data).await;
    let dir = new_sample(format_of(&data)).unwrap_or_else(|| directory.path().join("backup"));
    let repository = encrypted(&dir);
    let source = cluster.remote();

    let mut redis = cluster.redis().await;
    transcript(&mut redis, &WRITES[..WRITES_IN_SNAPSHOTS]).await;
    format_3::create(&mut redis).await;
    format_4::create(&mut redis).await;
    let keys: u64 = command("DBSIZE").query_async(&mut redis).await.unwrap();
    block_in_place(|| repository.create(&source, Some("sample"))).unwrap();

    transcript(&mut redis, &WRITES[WRITES_IN_SNAPSHOTS..]).await;
    cluster.regroup(2).await;
    format_3::change(&mut redis, 0).await;
    transcript(&mut redis, &[SELECT_LOGGED]).await;
    format_4::create(&mut redis).await;
    transcript(&mut redis, &["SELECT 0"]).await;
    block_in_place(|| Archiver::new(&repository, &source).round(|gap| panic!("{gap}"))).unwrap();

    // Send these requests only after the log has been archived, because some of them remove
    // messages.
    let digests = format_3::digest_requests();
    let mut reads = [&READS[..], &format_3::READS, &["ACL GETUSER taker"]].concat();
    reads.extend(digests.iter().map(String::as_str));
    for select in [SELECT_LOGGED, "SELECT 0"] {
        reads.push(select);
        reads.extend(format_4::STORED_READS);
        reads.extend(fifo_groups::DRAIN);
    }
    std::fs::write(dir.with_extension("txt"), transcript(&mut redis, &reads).await).unwrap();
    cluster.stop();

    assert_eq!(repository.verify(&Selection::default()).unwrap().keys, keys);
}
