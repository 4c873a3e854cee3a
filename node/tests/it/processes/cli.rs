//! Tests that the `flin` CLI can do the operator's job for nodes that run outside Kubernetes.

use std::process::Output;

use tokio::process::Command;
use tokio::time::timeout;

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::version::Version;

/// The exit code of a command that the cluster rejects.
const EXIT_REJECTED: i32 = 11;

/// Runs `flin` against node 0 with the arguments in `line`.
pub async fn run(cluster: &Cluster, line: &str) -> Output {
    // Cargo only gives a test the paths of its own package's binaries.
    let program = Version::Current.program().with_file_name("flin");
    assert!(program.is_file(), "{} is missing: `cargo build` builds it", program.display());

    let [_, grpc_address, ..] = cluster.addresses(0);
    let mut command = Command::new(program);
    command.env_clear().env("FLIN_ADDRESS", grpc_address).args(line.split_whitespace());
    let output = timeout(TIMEOUT, command.kill_on_drop(true).output()).await;
    output.unwrap_or_else(|_| panic!("`flin {line}` does not exit")).expect("flin starts")
}

/// Runs a `flin` command that must succeed and returns its output.
pub async fn answer(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line).await;
    assert!(output.status.success(), "flin {line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Runs a `flin` command that must fail and returns its error message.
pub async fn failure(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line).await;
    assert!(!output.status.success(), "flin {line}: {output:?}");
    String::from_utf8(output.stderr).expect("text")
}

/// Returns the member names, which are the second column of `flin cluster members`.
async fn member_names(cluster: &Cluster) -> Vec<String> {
    let table = answer(cluster, "cluster members").await;
    let names = table.lines().skip(1).filter_map(|row| row.split_whitespace().nth(1));
    names.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cli_forms_a_cluster_and_removes_a_node_once_it_is_drained() {
    let places = (0..4).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, 4, &[]);
    cluster.write_bootstrap("Forming");
    for node in 0..4 {
        cluster.launch(node);
    }
    cluster.poll_status(0, |status| status.members.len() == 4 && !status.formed).await;

    let formed = answer(&cluster, "cluster form").await;
    assert!(formed.ends_with("is formed and healthy\n"), "{formed}");
    cluster.ready().await;
    answer(&cluster, "kv set greeting hello").await;

    let refused = run(&cluster, "cluster remove n3").await;
    assert_eq!(refused.status.code(), Some(EXIT_REJECTED), "{refused:?}");
    assert_eq!(member_names(&cluster).await, ["n0", "n1", "n2", "n3"]);

    answer(&cluster, "cluster drain n3").await;
    cluster.terminate(3).await;
    assert_eq!(answer(&cluster, "cluster remove n3").await, "node 4 (n3) was removed\n");
    assert_eq!(member_names(&cluster).await, ["n0", "n1", "n2"]);
    assert_eq!(answer(&cluster, "kv get greeting").await, "hello");
}
