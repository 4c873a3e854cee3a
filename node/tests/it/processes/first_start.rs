//! Tests the first moments of a cluster that `flin-node dev` starts.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use flin_kit::{Process, free_ports, node};
use tokio::net::TcpStream;

use crate::processes::cluster::TIMEOUT;
use crate::resp::wire::Wire;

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
    let first_port = free_ports(3 * node::PORTS_PER_NODE).expect("free ports");
    let address = SocketAddr::from(([127, 0, 0, 1], first_port));

    for nodes in ["1", "3"] {
        let directory = tempfile::tempdir().expect("a temporary directory");

        // The second start finds the data of the first.
        for start in 1..=2 {
            let mut command = Command::new(env!("CARGO_BIN_EXE_flin-node"));
            command.args(node::dev_args(first_port, directory.path())).args(["--nodes", nodes]);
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
