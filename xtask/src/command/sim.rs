//! `cargo xtask sim`: simulates whole clusters under faults, one for each seed, on all cores.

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

/// The prefix of a line with the seed that found a deliberate bug.
const MUTANT: &str = "MUTANT ";

/// Seeds that failed once.
const RECORDED: &str = "testing/sim/seeds.txt";

/// The seeds of one unit, which take a few minutes. `flin-sim` begins at a seed that follows the
/// clock, with 1,000 seeds for each second, so no two batches share a seed.
const BATCH_SEEDS: u64 = 250;

/// Options of `sim`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// How many seeds
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first one; without it any
    #[arg(long)]
    from: Option<u64>,
    /// Print what happens with this seed instead; if it fails, with as few events as possible
    #[arg(long, conflicts_with_all = ["seeds", "from", "out"])]
    story: Option<u64>,
    /// Where the figures go, as JSON
    #[arg(long)]
    out: Option<PathBuf>,
    /// Test the simulation instead: it must find each of a list of deliberate bugs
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
        // A test's own line may begin on that of its name.
        let found = found.lines().filter_map(|line| line.split_once(MUTANT));
        found.for_each(|(_, found)| println!("{found}"));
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
    // The program has printed the failures.
    Ok(if program.shown().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Simulates every seed that ever failed and `seeds` new ones. Each counts as a test, and each
/// batch is a unit.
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

/// One unit of the simulation.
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
    let ended = program.when_idle().logged(step.log());
    let said = step.log_from(start)?;

    let tests = count(&said);
    match ended {
        Err(error) if tests.failed == 0 => Err(error),
        Err(_) => {
            println!("{said}");
            Ok(tests)
        }
        Ok(()) => Ok(tests),
    }
}

/// Checks that the simulation or a scripted scenario finds every deliberate bug.
pub(crate) fn mutants(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run_when_idle(mutation_tests(workspace)?, &["--nocapture"], step)
}

/// Compiles what [`mutants`] runs.
pub(crate) fn compile_mutants(workspace: &Workspace, step: &Step) -> Result<()> {
    mutation_tests(workspace)?.arg("--no-run").logged(step.log())
}

/// `cargo test` with the hooks of the bugs.
///
/// It selects the whole workspace and compiles in the folder of all builds, to share their
/// third-party crates. What has the hooks gets other hashes there. But cargo also builds the
/// program `flin-sim`, and puts it into the target folder without a hash. So that is another
/// folder, and no program with hooks takes the place of a normal one.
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

/// The results in the output of the program.
fn count(said: &str) -> Tests {
    let mut failures = Vec::new();
    let mut lines = said.lines();
    while let Some(line) = lines.next() {
        let failed = line.strip_prefix("seed ").and_then(|rest| rest.split_once(" FAILED: "));
        let Some((seed, violations)) = failed else { continue };

        // Violations can have several lines. They end at the next seed, count of seeds or panic.
        let is_more = |line: &&str| {
            !line.starts_with("seed ") && !line.contains(" seeds") && !line.starts_with("thread '")
        };
        let mut cause: Vec<_> = panic_location(said, violations).into_iter().collect();
        cause.push(violations);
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

/// Where the panic among `violations` happened. They have only its message; the location is above
/// the same message elsewhere in the output.
fn panic_location<'a>(said: &'a str, violations: &str) -> Option<&'a str> {
    let (_, message) = violations.split_once("a node panicked: ")?;
    let mut pairs = said.lines().zip(said.lines().skip(1));
    let (panic, _) =
        pairs.find(|(line, next)| line.contains(" panicked at ") && message.starts_with(next))?;
    Some(&panic[panic.find("panicked at ")?..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_count_as_tests() {
        let said = "2 recorded seeds, then 100 from 5 on\nseed 7 FAILED: two leaders\n  left: \
                    1\n100 of 102 seeds\n\n102 seeds, 1 failed; 9 operations checked (0 of unknown \
                    outcome) in 3 s of simulated time\n";
        let tests = count(said);
        assert_eq!((tests.passed, tests.failed), (101, 1));
        assert_eq!(tests.failures, [Failure::new("sim::seed_7", "two leaders\n  left: 1")]);
    }

    #[test]
    fn seed_that_panics_has_the_location() {
        let said = "thread '<unnamed>' (8) panicked at a.rs:1:5:\nother\n\
                    thread '<unnamed>' (9) panicked at b.rs:2:5:\nno entry\n\
                    seed 7 FAILED: a node panicked: no entry\n100 of 102 seeds\n";
        let cause = "panicked at b.rs:2:5:\na node panicked: no entry";
        assert_eq!(count(said).failures, [Failure::new("sim::seed_7", cause)]);
    }
}
