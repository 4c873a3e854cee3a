//! What the last release makes of a directory that this version has written to.

use std::path::{Path, PathBuf};
use std::process::Command;

use flin::Flin;

/// The last release whose library keeps all values in RocksDB.
const VERSION: &str = "0.3.0";

/// What its node says about a directory. Its library checks the format with the same function.
fn refusal_of(directory: &Path) -> String {
    let releases = std::env::var_os("RELEASES_DIR").map(PathBuf::from).unwrap_or_default();
    let node = releases.join(VERSION).join("flin-node");
    assert!(node.is_file(), "SKIPPED: {VERSION} is missing; `cargo xtask test` builds it");
    let output = Command::new(node).arg("--data-dir").arg(directory).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn older_version_refuses_the_format_from_the_first_write_on() {
    let directory = tempfile::tempdir().unwrap();
    drop(Flin::open(directory.path()).unwrap());
    let before = refusal_of(directory.path());
    assert!(before.contains("has the data of an embedded database"), "{before}");

    Flin::open(directory.path()).unwrap().set("key", [7; 5_000]).unwrap();
    let after = refusal_of(directory.path());
    assert!(after.contains("has format 4, this version reads up to 3"), "{after}");
    assert_eq!(Flin::open(directory.path()).unwrap().get("key").unwrap().unwrap(), vec![7; 5_000]);
}
