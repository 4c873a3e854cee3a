//! Tests how the previous release handles a directory that this version has written to.

use std::path::{Path, PathBuf};
use std::process::Command;

use flin::Flin;

/// The version of the previous release.
const VERSION: &str = "0.5.0";

/// A bootstrap file for the node, which exits before it uses these addresses.
const BOOTSTRAP: &str = r#"{
    "clusterId": "5f1c0000-0000-4000-8000-00000000f11e", "partitions": 1,
    "replicationFactor": 1, "phase": "Formed",
    "members": [{"name": "a", "nodeId": 1, "peerAddress": "127.0.0.1:1",
                 "clientAddress": "127.0.0.1:2", "zone": ""}]
}"#;

/// Returns the output of the previous release's node when it rejects `directory`. That release's
/// library checks the format with the same function.
fn rejection_message(directory: &Path) -> String {
    let releases = std::env::var_os("RELEASES_DIR").map(PathBuf::from).unwrap_or_default();
    let node = releases.join(VERSION).join("flin-node");
    assert!(node.is_file(), "{VERSION} is missing; `cargo xtask test` builds it");
    let bootstrap = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&bootstrap, BOOTSTRAP).unwrap();

    let mut command = Command::new(node);
    command.args(["server", "--node-name=a", "--allow-no-auth", "--data-dir"]).arg(directory);
    let output = command.arg("--bootstrap-file").arg(bootstrap.path()).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
#[ignore = "needs the last release"]
fn last_release_rejects_a_directory_whose_log_it_cannot_replay() {
    let directory = tempfile::tempdir().unwrap();
    Flin::open(directory.path()).unwrap().set("key", vec![7; 400_000]).unwrap();

    // The node checks the format before the owner, so it would otherwise report the owner.
    let refusal = rejection_message(directory.path());
    assert!(refusal.contains("format 6"), "{refusal}");
    assert_eq!(
        Flin::open(directory.path()).unwrap().get("key").unwrap().unwrap(),
        vec![7; 400_000]
    );
}
