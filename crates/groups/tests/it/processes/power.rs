//! Tests that a node's log and engine, stored in real files, lose no acknowledged write when the
//! power fails.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_engine::disk::RealDisk;
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_groups::Input;
use flin_groups::routing::requests::ReplySender;
use flin_powercut::{CrashPoints, CrashTest, recorded_dir, scratch_dir, step_begun, step_durable};
use flin_storage::engine::Engine;
use flin_storage::ids::NodeId;
use flin_storage::log::Log;

use crate::test_cluster::PARTITION;
use crate::test_cluster::node::{TestNode, poll};

/// The recorded process performs `WRITES` writes, cycling through `KEYS` keys.
const WRITES: usize = 400;
const KEYS: usize = 20;

/// These sizes are small, so that events that take days on a real node happen within a second.
const LOG_SEGMENT_BYTES: u64 = 16 << 10;
const LOG_BUDGET_BYTES: u64 = 4 * LOG_SEGMENT_BYTES;
const MEMTABLE_BYTES: usize = 64 << 10;

/// The only member of its cluster.
struct Node {
    node: TestNode,
}

impl Node {
    /// Opens the data in `dir` as a node does at startup, and runs the node until it is the
    /// leader.
    fn open(dir: &Path) -> Node {
        let options = LogOptions {
            segment_bytes: LOG_SEGMENT_BYTES,
            budget_bytes: LOG_BUDGET_BYTES,
            ..LogOptions::default()
        };
        let log = SharedLog::open(RealDisk, &dir.join("log"), options).expect("open the log");

        let options =
            RocksOptions { write_buffer_bytes: MEMTABLE_BYTES, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.join("state"), options).expect("open the engine");
        let options = RowCacheOptions { dirty_bytes: MEMTABLE_BYTES / 8, cache_bytes: 1 << 20 };
        let engine = RowCache::new(engine, options);

        let log: Arc<dyn Log> = Arc::new(log);
        let engine: Arc<dyn Engine> = Arc::new(engine);
        let mut node = TestNode::with(NodeId(1), 1, log, engine);
        node.send(Input::Cluster(node.state().into()));
        node.run_seconds(3);
        Node { node }
    }

    /// Sends one request and returns its reply.
    fn query(&mut self, input: impl FnOnce(ReplySender) -> Input) -> Reply {
        let (sender, mut result) = tokio::sync::oneshot::channel();
        self.node.send(input(sender));
        self.node.run_seconds(1);
        let replies = result.try_recv();
        let replies = replies.expect("a node without peers can answer on its own");
        replies.expect("it leads").remove(0)
    }

    /// Performs write `number` and waits until it is acknowledged.
    fn write(&mut self, number: usize) {
        let pairs = vec![(key(number), Bytes::from(format!("{number:0>900}")))];
        let write = Write::SetMany { pairs };
        let mut written = self.node.write(write);
        self.node.run_seconds(1);
        assert_eq!(poll(&mut written), Some(Ok(Reply::Ok)));
    }

    /// Returns the number of the last write that the keys reflect, or an error if they do not match
    /// the state after any write.
    fn last_write(&mut self) -> Result<usize, String> {
        let reads = vec![Read::GetMany { keys: (0..KEYS).map(key).collect() }];
        let found = self.query(|answer| Input::Read { partition: PARTITION, reads, answer });
        let Reply::Array(values) = &found else { return Err(format!("{found:?}")) };
        let numbers: Vec<usize> = values.iter().map(number_in).collect();
        let last = numbers.iter().copied().max().unwrap_or(0);
        let fits = |(key, number): (usize, &usize)| {
            *number == (1..=last).rev().find(|write| write % KEYS == key).unwrap_or(0)
        };
        let all = numbers.iter().enumerate().all(fits);
        if all { Ok(last) } else { Err(format!("the writes {numbers:?}")) }
    }
}

fn key(write: usize) -> Bytes {
    Bytes::from(format!("key-{}", write % KEYS))
}

fn number_in(value: &Reply) -> usize {
    match value {
        Reply::Bytes(bytes) => {
            String::from_utf8_lossy(bytes).parse().expect("a number was written")
        }
        _ => 0,
    }
}

#[test]
fn recorded_process_writes_to_a_node() {
    let Some(dir) = recorded_dir() else { return };
    let mut node = Node::open(&dir);
    for write in 1..=WRITES {
        step_begun(write);
        node.write(write);
        step_durable(write);
        if node.node.log.size_bytes() > LOG_BUDGET_BYTES {
            node.node.compact_log();
        }
    }
}

fn check(crashes: CrashPoints) {
    let dir = scratch_dir();
    // Create the groups before recording starts. Crashes during group creation are tested
    // separately.
    drop(Node::open(dir.path()));
    let trial =
        CrashTest::record("processes::power::recorded_process_writes_to_a_node", dir.path());
    trial.check(crashes, |dir| Node::open(dir).last_write());
}

#[test]
#[ignore = "needs strace"]
fn power_failure_loses_no_acknowledged_write() {
    check(CrashPoints::Some(200));
}

#[test]
#[ignore = "long: the power fails after every single change of log and engine, in eight ways"]
fn power_failure_after_any_change_loses_no_acknowledged_write() {
    check(CrashPoints::All);
}

#[test]
#[should_panic(expected = "StateBehindLog")]
fn node_does_not_start_if_a_flush_was_lost_after_log_compaction() {
    let dir = scratch_dir();
    let mut node = Node::open(dir.path());
    node.write(1);
    node.node.compact_log();

    // Close the engine, so that no compaction replaces files while they are being copied.
    drop(node);
    let db = dir.path().join("state/db");
    let earlier = dir.path().join("earlier");
    fs::create_dir(&earlier).expect("a folder");
    for file in fs::read_dir(&db).expect("list").flatten() {
        fs::copy(file.path(), earlier.join(file.file_name())).expect("copy");
    }

    let mut node = Node::open(dir.path());
    node.write(2);
    node.node.compact_log();
    drop(node);

    // Simulate RocksDB losing the second flush.
    fs::remove_dir_all(&db).and_then(|()| fs::rename(earlier, db)).expect("replace");
    Node::open(dir.path());
}
