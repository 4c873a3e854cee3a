//! The priorities of a node's threads.

use std::fs;

use rustix::process::{Pid, getpriority_process};

use super::cluster::Cluster;

#[tokio::test]
async fn only_drains_flushes_and_compactions_have_a_lower_priority() {
    let cluster = Cluster::start(1, 1, &[]).await;
    let process = cluster.pid(0);
    let normal = getpriority_process(Some(process)).expect("the node runs");
    let threads = fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()));
    // Threads of pools may end meanwhile.
    let threads = threads.expect("the node runs").flatten().filter_map(|thread| {
        let id = Pid::from_raw(thread.file_name().to_str()?.parse().ok()?);
        Some((fs::read_to_string(thread.path().join("comm")).ok()?, getpriority_process(id).ok()?))
    });
    let mut lowered: Vec<_> = threads.filter(|(_, nice)| *nice != normal).collect();
    lowered.sort();
    let names = ["flin-drain", "rocksdb:high", "rocksdb:low", "rocksdb:low"];
    assert_eq!(lowered, names.map(|name| (format!("{name}\n"), (normal + 10).min(19))));
}
