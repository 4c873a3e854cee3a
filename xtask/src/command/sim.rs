//! `cargo xtask sim`: simulates whole clusters with injected faults, one cluster per seed, using
//! all CPU cores.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use crate::cargo::{PACKAGES, build, cargo};
use crate::libtest::{self, Failure, Tests};
use crate::packages::{self, Purpose};
use crate::progress::{Progress, Step};
use crate::record::Units;
use crate::rocksdb;
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// The prefix of an output line that reports which seed found a deliberate bug.
const MUTANT: &str = "MUTANT ";
/// The words in such a line if an assertion in the product failed before any checker did.
const BY_ASSERTION: &str = ": caught by an assertion";

/// The file that lists the seeds that have failed in the past.
const RECORDED: &str = "testing/sim/seeds.txt";

/// The number of seeds in one unit, which takes a few minutes to run. `flin-sim` derives its first
/// seed from the clock, advancing by 1,000 seeds per second, so no two batches share a seed.
const BATCH_SEEDS: u64 = 250;

/// Options of `sim`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The number of seeds to simulate
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first seed. If omitted, an arbitrary seed is chosen
    #[arg(long)]
    from: Option<u64>,
    /// The number of initial members of every cluster. If omitted, each seed chooses one
    #[arg(long, conflicts_with = "mutants")]
    members: Option<u8>,
    /// Instead, print the events of this seed. If the seed fails, they are shrunk to as few events
    /// as possible
    #[arg(long, conflicts_with_all = ["seeds", "from", "out"])]
    story: Option<u64>,
    /// The JSON file to write statistics to
    #[arg(long)]
    out: Option<PathBuf>,
    /// Instead, test the simulation itself by checking that it finds each of a list of deliberate
    /// bugs
    #[arg(long, conflicts_with_all = ["seeds", "from", "out", "story"])]
    mutants: bool,
}

pub(crate) fn sim(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;

    if options.mutants {
        let tests = progress.step("mutants", |step| mutants(workspace, step))?;
        let found = std::fs::read_to_string(workspace.log("mutants")).unwrap_or_default();
        print!("{}", summarize_mutants(&found));
        return Ok(if tests.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }

    progress.step("compile flin-sim", |step| build(workspace, step, &["flin-sim"]))?;
    println!();
    let program = match options.story {
        Some(seed) => program(workspace).args(["story", "--shrink", &seed.to_string()]),
        None => {
            let program = play(workspace, options.seeds);
            let program = match options.from {
                Some(from) => program.args(["--from", &from.to_string()]),
                None => program,
            };
            match &options.out {
                Some(out) => program.arg("--json").arg(out),
                None => program,
            }
        }
    };

    let program = match options.members {
        Some(members) => program.args(["--members", &members.to_string()]),
        None => program,
    };

    // `flin-sim` has already printed the failures.
    Ok(if program.shown().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Simulates every seed that has ever failed, plus `seeds` new seeds. Each seed counts as a test,
/// and each batch is a unit.
pub(crate) fn stage(workspace: &Workspace, step: &Step, seeds: u64, units: Units) -> Result<Tests> {
    let mut all = Tests::default();
    for (index, batch) in batches(seeds).enumerate() {
        let program = play(workspace, batch.seeds);
        let program = if index == 0 { program } else { program.arg("--skip-recorded") };
        all += &units.run(&batch.name, || run_batch(program, step));
        if all.failed > 0 {
            break;
        }
    }
    Ok(all)
}

/// A batch of seeds, which runs as one unit.
pub(crate) struct Batch {
    pub(crate) name: String,
    seeds: u64,
}

/// Divides a number of seeds into batches.
pub(crate) fn batches(seeds: u64) -> impl Iterator<Item = Batch> {
    (0..seeds.div_ceil(BATCH_SEEDS)).map(move |index| Batch {
        name: format!("batch-{}", index + 1),
        seeds: BATCH_SEEDS.min(seeds - index * BATCH_SEEDS),
    })
}

fn run_batch(program: Run, step: &Step) -> Result<Tests> {
    let start = step.log_len();
    let result = program.when_idle().logged(step.log());
    let output = step.log_from(start)?;

    let tests = parse_results(&output);
    match result {
        Err(error) if tests.failed == 0 => Err(error),
        Err(_) => {
            println!("{output}");
            Ok(tests)
        }
        Ok(()) => Ok(tests),
    }
}

/// Checks that the simulation or a scripted scenario finds every deliberate bug.
pub(crate) fn mutants(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run_when_idle(mutation_tests(workspace)?, &["--nocapture"], step)
}

/// Lists what caught each deliberate bug, followed by the totals.
fn summarize_mutants(log: &str) -> String {
    // A test's output may start on the same line as the test's name.
    let caught: Vec<_> = log.lines().filter_map(|line| Some(line.split_once(MUTANT)?.1)).collect();
    let total = caught.len();
    let assertions = caught.iter().filter(|line| line.contains(BY_ASSERTION)).count();
    let checkers = total - assertions;

    let list = caught.join("\n");
    format!("{list}\n{total} caught: {assertions} by an assertion, {checkers} by a checker\n")
}

/// Compiles the tests that [`mutants`] runs.
pub(crate) fn compile_mutants(workspace: &Workspace, step: &Step) -> Result<()> {
    mutation_tests(workspace)?.arg("--no-run").logged(step.log())
}

/// Prepares a `cargo test` command with the hooks for the deliberate bugs enabled.
///
/// The command selects the whole workspace and uses the shared build directory, in order to reuse
/// the third-party crates. Crates with hooks get different hashes there, so they don't conflict
/// with normal builds. However, cargo also builds the `flin-sim` binary, and copies it into the
/// target directory without a hash. A separate target directory keeps that binary from replacing
/// the normal one.
fn mutation_tests(workspace: &Workspace) -> Result<Run> {
    Ok(cargo(workspace, "test")?
        .env("CARGO_TARGET_DIR", workspace.cache.join("mutants-target"))
        .env("CARGO_BUILD_BUILD_DIR", workspace.target())
        .args(PACKAGES)
        .args(["--features", "mutants", "--test", "mutants"]))
}

fn program(workspace: &Workspace) -> Run {
    run(workspace.binary("flin-sim")).dir(&workspace.root)
}

fn play(workspace: &Workspace, seeds: u64) -> Run {
    program(workspace).args(["play", "--recorded", RECORDED, "--seeds", &seeds.to_string()])
}

/// Parses the test results from the output of `flin-sim`.
fn parse_results(said: &str) -> Tests {
    let mut failures = Vec::new();
    let mut lines = said.lines();
    while let Some(line) = lines.next() {
        let failed = line.strip_prefix("seed ").and_then(|rest| rest.split_once(" FAILED: "));
        let Some((seed, violations)) = failed else { continue };

        // Violations can span several lines. They end at the next line that reports a seed, a seed
        // count or a panic.
        let is_more = |line: &&str| {
            !line.starts_with("seed ") && !line.contains(" seeds") && !line.starts_with("thread '")
        };
        let mut cause = vec![violations];
        cause.extend(lines.clone().take_while(is_more));
        failures.push(Failure::new(format!("sim::seed_{seed}"), cause.join("\n")));
    }

    let seeds = said.lines().find_map(|line| {
        let (seeds, rest) = line.split_once(" seeds, ")?;
        rest.contains(" failed; ").then(|| seeds.parse::<usize>().ok())?
    });
    let failed = failures.len();
    let passed = seeds.unwrap_or_default().saturating_sub(failed);
    Tests { programs: 1, passed, failed, failures, ..Tests::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_count_as_tests() {
        let output = "2 recorded seeds, then 100 from 5 on\nseed 7 FAILED: two leaders\n  left: \
                    1\n100 of 102 seeds\n\n102 seeds, 1 failed; 9 operations checked (0 of unknown \
                    outcome) in 3 s of simulated time\n";
        let tests = parse_results(output);
        assert_eq!((tests.passed, tests.failed), (101, 1));
        assert_eq!(tests.failures, [Failure::new("sim::seed_7", "two leaders\n  left: 1")]);
    }

    #[test]
    fn mutants_are_counted_by_what_caught_them() {
        let log = "test a ... MUTANT A: caught by a checker in seed 1\nok\n\
                   MUTANT B: caught by an assertion in seed 2\n";
        let summary = "A: caught by a checker in seed 1\nB: caught by an assertion in seed 2\n\
                       2 caught: 1 by an assertion, 1 by a checker\n";
        assert_eq!(summarize_mutants(log), summary);
    }
}
