//! Tests for a database in a process that changes its working directory or has few file
//! descriptors.

use std::fs;

use super::program::Program;
use crate::Durability::Fsync;

#[test]
fn relative_path_keeps_its_meaning_after_a_change_of_directory() {
    let root = tempfile::tempdir().unwrap();
    let mut program = Program::start();
    let change_to = |project| format!("cd {}", root.path().join(project).display());

    for (project, value) in [("first", "1x20"), ("second", "2x300000")] {
        fs::create_dir(root.path().join(project)).unwrap();
        program.run(&change_to(project));
        program.run("open data Fsync");
        program.run(&change_to("first"));
        program.run(&format!("set key {value}"));
        program.run("close");
    }

    for (project, value) in [("first", "1x20"), ("second", "2x300000")] {
        let mut program = Program::open(&root.path().join(project).join("data"), Fsync);
        assert_eq!(program.run("get key"), value);
    }
}

#[test]
fn running_out_of_file_descriptors_is_a_transient_error() {
    let root = tempfile::tempdir().unwrap();
    let open = format!("open {} Fsync", root.path().display());
    let mut program = Program::open(root.path(), Fsync);
    program.run("set key 1x300000");
    program.run("close");

    let mut failures = 0;
    for limit in 3..=32 {
        program.run(&format!("limit-files {limit}"));
        match program.try_run(&open) {
            Ok(_) => _ = program.run("close"),
            Err(error) => {
                assert!(error.starts_with("TryLater") && error.contains("ulimit -n"), "{error}");
                failures += 1;
            }
        }
    }
    assert!((5..25).contains(&failures), "{failures} limits were too low");

    program.run(&open);
    program.run("set other 2x300000");
    assert_eq!(program.run("get key"), "1x300000");
}
