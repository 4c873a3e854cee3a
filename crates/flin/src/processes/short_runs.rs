//! Tests for a database that is used by many short-lived processes, as with a command-line tool.

use std::path::Path;

use super::program::Program;
use super::{MIB, used_bytes};
use crate::Durability::{Fsync, Relaxed};

/// Runs `commands` in a new process. The process closes the database if `closes` is set, and is
/// otherwise killed with the database open.
fn run(path: &Path, closes: bool, commands: impl IntoIterator<Item = String>) {
    let mut program = Program::open(path, Relaxed);
    for command in commands {
        program.run(&command);
    }
    if closes {
        program.run("close");
    }
}

fn assert_small_database_stays_small(runs: u64) {
    for closes in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let value = |run: u64| format!("{run}x{}", [20, 300, 5_000][run as usize % 3]);

        for run in 0..runs {
            let mut program = Program::open(root.path(), [Fsync, Relaxed][run as usize % 2]);
            program.run(&format!("set key-{} {}", run % 100, value(run)));
            if closes {
                program.run("close");
            }
            drop(program);

            let bytes = used_bytes(root.path());
            assert!(bytes <= 4 * MIB, "{bytes} bytes after run {run}, closes: {closes}");
        }

        let mut program = Program::open(root.path(), Fsync);
        for run in runs - 100..runs {
            assert_eq!(program.run(&format!("get key-{}", run % 100)), value(run));
        }
    }
}

#[test]
fn small_database_stays_small() {
    assert_small_database_stays_small(120);
}

#[test]
#[ignore = "long: starts 2,000 processes"]
fn small_database_stays_small_for_a_thousand_runs() {
    assert_small_database_stays_small(1_000);
}

#[test]
fn short_runs_free_the_space_of_deleted_data() {
    let sets = || (0..300).map(|number| format!("set key-{number} {number}x100000")).collect();
    let adds = || (0..300).map(|number| format!("add {number}x100000")).collect();
    let small_adds = || (0..6_000).map(|number| format!("add {number}x2000")).collect();
    let deletes = || (1..300).map(|number| format!("delete key-{number}")).collect();
    let cases: [(Vec<String>, Vec<String>); 5] = [
        (sets(), vec!["clear".into()]),
        (sets(), deletes()),
        (adds(), vec!["clear".into()]),
        (adds(), vec!["trim 1".into()]),
        (small_adds(), vec!["trim 1".into()]),
    ];

    for (writes, deletions) in cases {
        for closes in [true, false] {
            let root = tempfile::tempdir().unwrap();
            run(root.path(), closes, writes.clone());
            assert!(used_bytes(root.path()) > 10 * MIB);

            run(root.path(), closes, deletions.clone());
            if !closes {
                run(root.path(), false, []);
            }
            let bytes = used_bytes(root.path());
            assert!(bytes <= 4 * MIB, "{bytes} bytes after `{}`, closes: {closes}", deletions[0]);
        }
    }
}
