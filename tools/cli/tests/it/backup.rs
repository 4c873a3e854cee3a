//! Tests `flin backup` against a stored backup, checking the output and exit codes that the
//! operator relies on.

use serde_json::Value;

use crate::{command, run_err};

/// Runs a command, and returns its exit code and the last line of its output as JSON.
fn run(line: &str, key: &str) -> (i32, Value) {
    let sample =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/backup/tests/stored-data/format-1");
    let output = command(line)
        .envs([("FLIN_BACKUP_STORE", sample), ("FLIN_BACKUP_KEY", key)])
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.code().unwrap(), serde_json::from_str(text.lines().last().unwrap()).unwrap())
}

#[test]
fn list_needs_no_key_and_shows_how_far_the_log_reaches() {
    let (code, listed) = run("backup list -o json", "a wrong passphrase");
    let backup = &listed["backups"][0];
    assert_eq!((code, backup["name"].as_str()), (0, Some("sample")));
    assert!(backup["restorable_until"].as_str() > backup["time"].as_str(), "{backup}");
}

#[test]
fn verify_needs_the_key_and_writes_its_error_to_the_result_file() {
    let (code, verified) = run("backup verify sample -o json", "a passphrase for tests");
    assert_eq!((code, verified["keys"].as_u64()), (0, Some(7)));
    for (key, expected) in [("a wrong passphrase", "another key"), ("", "at least 12")] {
        let (code, result) = run("backup verify --result-file /dev/stdout", key);
        assert!(
            code == 65 && result["error"].as_str().unwrap().contains(expected),
            "{code} {result}"
        );
    }
}

#[test]
fn wrong_arguments_say_what_is_expected() {
    for (line, expected) in [
        ("backup list", "--store"),
        ("backup list --store gcs://bucket", "gs://BUCKET"),
        ("backup list --store az:container", "az://CONTAINER"),
        ("backup prune --store nowhere", "--keep"),
        ("backup create --name ../up", "lower-case"),
        ("backup restore --time 2026-03-01T12:00", "its zone"),
    ] {
        let (code, message) = run_err(line);
        assert!(code == 2 && message.contains(expected), "{line}: {code} {message}");
    }
}

#[test]
fn directory_that_does_not_exist_is_named() {
    for task in ["list", "verify", "restore", "prune --keep 1", "delete daily"] {
        let (code, message) = run_err(&format!("backup {task} --store no/such/folder"));
        assert!(
            code == 65 && message.contains("no/such/folder does not exist"),
            "{task}: {message}"
        );
    }
}
