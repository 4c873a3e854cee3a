//! Tests the first moments of a cluster that `flin-node dev` starts.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use flin_kit::{Process, node};
use tokio::net::TcpStream;

use crate::processes::cluster::TIMEOUT;
use crate::processes::stored_data::dev_cluster::{FIRST_PORT, PORTS};
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

/// Checks that only the owner can use the files and directories that the command has created.
fn assert_entries_are_private(directory: &Path) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let entry = entry.expect("an entry");
        if !entry.file_name().to_string_lossy().starts_with("start-") {
            let mode = entry.metadata().expect("it exists").permissions().mode();
            assert_eq!(mode & 0o077, 0, "{entry:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn first_connection_that_the_port_accepts_can_write() {
    let _ports = PORTS.lock().await;
    let address = SocketAddr::from(([127, 0, 0, 1], FIRST_PORT));

    // The nodes of the previous test may outlive their `flin-node dev` for a moment.
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    wait_until(async || (FIRST_PORT..FIRST_PORT + 3 * node::PORTS_PER_NODE).all(is_free)).await;

    for nodes in ["1", "3"] {
        let directory = tempfile::tempdir().expect("a temporary directory");

        // The second start finds the data of the first.
        for start in 1..=2 {
            let mut command = Command::new(env!("CARGO_BIN_EXE_flin-node"));
            command.args(node::dev_args(FIRST_PORT, directory.path())).args(["--nodes", nodes]);
            let log = directory.path().join(format!("start-{start}.log"));
            let mut process = Process::start(&mut command, &log).expect("flin-node starts");

            // Try without pauses, which could hide a port that opens too early.
            let connected = async { while TcpStream::connect(address).await.is_err() {} };
            tokio::time::timeout(TIMEOUT, connected).await.expect("the port opens");
            let reply = Wire::connect(address).await.query("INCR starts").await;
            assert_eq!(reply, format!(":{start}"), "with {nodes} nodes");

            process.wait_for_log(node::READY, TIMEOUT).expect("the cluster is ready");
            process.stop(TIMEOUT).expect("it ends");
            assert_entries_are_private(directory.path());
        }
    }
}
