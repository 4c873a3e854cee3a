//! Tests the first moments of `flin-node dev` and `flin-node standalone`.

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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn dev_chooses_free_ports_and_keeps_them() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut addresses = Vec::new();
    for start in 1..=2 {
        let mut command = Command::new(env!("CARGO_BIN_EXE_flin-node"));
        command.args(node::dev_args(0, directory.path())).args(["--nodes", "1"]);
        let log = directory.path().join(format!("start-{start}.log"));
        let mut process = Process::start(&mut command, &log).expect("flin-node starts");
        process.wait_for_log("keeps the data", TIMEOUT).expect("the cluster is ready");

        let output = process.log();
        let mut words = output.split_whitespace().skip_while(|word| *word != "RESP");
        let address: SocketAddr = words.nth(1).expect("an address").parse().expect("an address");
        assert_eq!(Wire::connect(address).await.query("INCR starts").await, format!(":{start}"));
        addresses.push(address);
        process.stop(TIMEOUT).expect("it ends");
    }
    assert_eq!(addresses[0], addresses[1]);
}

/// Returns the command for a standalone node on the five ports from `first_port` on.
fn standalone(first_port: u16, data: &Path, variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flin-node"));
    command.env_clear().envs(variables.iter().copied());
    command.arg("standalone").arg("--data-dir").arg(data);

    let ports = ["resp", "grpc", "http", "peer", "cluster-resp"];
    for (port, address) in ports.into_iter().zip(node::addresses(first_port, 0)) {
        command.arg(format!("--{port}-address={address}"));
    }
    command
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn standalone_node_keeps_its_data_and_accepts_only_its_current_password() {
    let first_port = free_ports(node::PORTS_PER_NODE).expect("free ports");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");

    for (start, password, wrong) in [(1, "first", "second"), (2, "second", "first")] {
        let mut command = standalone(first_port, &data, &[("FLIN_PASSWORD", password)]);
        let log = directory.path().join(format!("start-{start}.log"));
        let mut process = Process::start(&mut command, &log).expect("flin-node starts");
        process.wait_for_log("Ready to accept connections", TIMEOUT).expect("the node is ready");

        let mut wire = Wire::connect(SocketAddr::from(([127, 0, 0, 1], first_port))).await;
        assert!(wire.query("INCR starts").await.starts_with("-NOAUTH"));
        assert!(wire.query(&format!("AUTH {wrong}")).await.starts_with("-WRONGPASS"));
        assert_eq!(wire.query(&format!("AUTH {password}")).await, "OK");
        assert_eq!(wire.query("INCR starts").await, format!(":{start}"));

        let twin = standalone(first_port, &data, &[("FLIN_PASSWORD", password)]).output().unwrap();
        assert!(String::from_utf8_lossy(&twin.stderr).contains("another node is running"));
        process.kill().expect("it ends");
    }
}

#[test]
fn standalone_node_says_why_it_does_not_start() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let open = ("FLIN_ALLOW_NO_AUTH", "true");
    let rejection = |variables: &[(&str, &str)]| {
        let output = standalone(1, directory.path(), variables).output().unwrap();
        assert_eq!(output.status.code(), Some(64), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    for (variables, words) in [
        (&[][..], "set FLIN_PASSWORD"),
        (&[("FLIN_PASSWORD", ""), ("FLIN_ALLOW_NO_AUTH", "false")], "FLIN_ALLOW_NO_AUTH=true"),
        (&[("FLIN_PASSWORD", "two words"), open], "ASCII"),
        (&[("FLIN_NODE_NAME", "flin-1"), open], "flin-node server"),
    ] {
        let message = rejection(variables);
        assert!(message.contains(words) && message.lines().count() == 1, "{message}");
    }
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);

    fs::write(directory.path().join("cluster.json"), "").unwrap();
    assert!(rejection(&[open]).contains("flin-node server"));
}
