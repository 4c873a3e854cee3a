//! Cross-checks our linearizability checker against porcupine, a checker written in Go.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;

use crate::gotools::{GO_FLAGS, go};
use crate::libtest::Tests;
use crate::progress::Step;
use crate::shell::run;
use crate::workspace::Workspace;

/// The number of histories to compare.
const HISTORIES: u32 = 3_000;

/// Runs both checkers on the same histories. This counts as one test, which passes if all their
/// results agree.
pub(crate) fn compare(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let judge = workspace.tool("porcupine-judge");
    go(workspace)
        .dir(workspace.root.join("testing/check/porcupine"))
        .arg("build")
        .args(GO_FLAGS)
        .arg("-o")
        .arg(&judge)
        .arg(".")
        .logged(step.log())?;

    let seed = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_secs());
    let histories = workspace.binary("examples/histories");
    let histories = histories.display();
    let judge = judge.display();
    let pipeline = format!("'{histories}' --seed {seed} --count {HISTORIES} | '{judge}'");
    run("sh").args(["-c", &pipeline]).logged(step.log())?;

    step.note(format!("{HISTORIES} histories from seed {seed}, no disagreement"));
    Ok(Tests { programs: 1, passed: 1, ..Tests::default() })
}
