//! Tests the priorities of a node's threads, and which work shares an event loop.

use std::fs;

use flin_resp::Value;
use rustix::process::{Pid, getpriority_process};

use super::cluster::Cluster;
use super::pubsub::connect;
use crate::resp::wire::shown;

#[tokio::test]
#[ignore = "needs running nodes"]
async fn only_flushes_and_compactions_have_a_lower_priority() {
    let cluster = Cluster::start(1, 1, &[]).await;
    let process = cluster.pid(0);
    let normal = getpriority_process(Some(process)).expect("the node runs");
    let threads = fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()));
    // Pool threads may exit while they are being listed.
    let threads = threads.expect("the node runs").flatten().filter_map(|thread| {
        let id = Pid::from_raw(thread.file_name().to_str()?.parse().ok()?);
        Some((fs::read_to_string(thread.path().join("comm")).ok()?, getpriority_process(id).ok()?))
    });
    let mut lowered: Vec<_> = threads.filter(|(_, nice)| *nice != normal).collect();
    lowered.sort();
    let names = [("flin-flush", 3), ("rocksdb:high", 3), ("rocksdb:low", 10), ("rocksdb:low", 10)];
    assert_eq!(lowered, names.map(|(name, nice)| (format!("{name}\n"), (normal + nice).min(19))));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn bulk_script_does_not_block_the_only_event_loop_and_can_be_killed() {
    let cluster = Cluster::start(1, 1, &[("event-loops", "1")]).await;
    let mut busy = connect(&cluster, 0).await;
    let mut other = connect(&cluster, 0).await;
    let body = "for n = 1, 25000 do redis.call('SET', keys[1] .. n, n) end while true do end";
    let library =
        format!("#!lua name=lib\\nredis.register_function('f', function(keys) {body} end)");
    assert_eq!(busy.query(&format!(r#"FUNCTION LOAD "{library}""#)).await, r#""lib""#);
    busy.send("FCALL f 1 k\r\n").await;

    // The optimistic transaction abandons the script long before 1.5 seconds, so a run of that
    // length must have happened in the executor.
    let duration_ms = |stats: &str| {
        let (_, rest) = stats.split_once("duration_ms")?;
        rest.split(|c: char| !c.is_ascii_digit()).find(|run| !run.is_empty())?.parse::<u64>().ok()
    };
    let has_run =
        async { while duration_ms(&other.query("FUNCTION STATS").await) < Some(1_500) {} };
    tokio::select! {
        () = has_run => {}
        reply = busy.reply() => panic!("blocked the loop until {:?}", reply.as_ref().map(shown)),
    }

    assert_eq!(other.query("FUNCTION KILL").await, "OK");
    let killed = Value::error("ERR Script killed by user with SCRIPT KILL...");
    assert_eq!(busy.reply().await, Some(killed));
    assert_eq!(other.query("DBSIZE").await, ":0");
}
