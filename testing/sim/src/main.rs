//! The `flin-sim` binary, which runs seeds on all cores and prints a shrunk trace if one fails.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use flin_sim::plan::{Plan, PlanSize};
use flin_sim::report::Report;
use flin_sim::run::{RunOutcome, run};
use flin_sim::shrink::shrink;
use tikv_jemallocator::Jemalloc;

/// The global allocator. With the C library's allocator, 20% of a run is spent on allocation.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The maximum number of runs to spend on shrinking a failure.
const SHRINK_RUNS: u32 = 150;
/// The number of failed seeds after which the command stops.
const FAILURES_MAX: usize = 5;

/// A `println!` that ignores a closed pipe, such as when the output is piped to `head`. The exit
/// code and the recorded seeds still matter in that case.
macro_rules! print_line {
    ($($argument:tt)*) => {
        if let Err(error) = writeln!(std::io::stdout(), $($argument)*) {
            assert_eq!(error.kind(), ErrorKind::BrokenPipe, "cannot print: {error}");
        }
    };
}

#[derive(Parser)]
#[command(
    version,
    about = "Simulates whole Flin clusters under faults, each run determined by a seed"
)]
struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run seeds and exit with status 1 if any of them fails
    Play(Play),
    /// Replay one seed and print its trace
    #[command(alias = "story")]
    Replay(Replay),
}

#[derive(clap::Args)]
struct Size {
    /// Client operations per seed
    #[arg(long, default_value_t = PlanSize::default().operations)]
    operations: u32,
    /// Faults per seed
    #[arg(long, default_value_t = PlanSize::default().faults)]
    faults: u32,
    /// Initial members of each cluster, which then has 8 partitions [default: 3 to 6, by seed]
    #[arg(long, value_parser = clap::value_parser!(u8).range(3..=100))]
    members: Option<u8>,
}

#[derive(clap::Args)]
struct Play {
    /// Number of seeds to run
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed [default: derived from the current time]
    #[arg(long)]
    from: Option<u64>,
    /// Run the seeds in this file first, and add any new failing seeds to it
    #[arg(long)]
    recorded: Option<PathBuf>,
    /// Add failing seeds to the --recorded file, but do not run the seeds already in it
    #[arg(long, requires = "recorded")]
    skip_recorded: bool,
    /// Number of concurrent runs [default: one per core]
    #[arg(long)]
    threads: Option<usize>,
    /// Write the report to this file as JSON
    #[arg(long)]
    json: Option<PathBuf>,
    #[command(flatten)]
    size: Size,
}

#[derive(clap::Args)]
struct Replay {
    /// The seed to replay
    seed: u64,
    /// If the seed fails, shrink its plan before printing the trace
    #[arg(long)]
    shrink: bool,
    /// Also list the operations on this object
    #[arg(long)]
    history: Option<u32>,
    #[command(flatten)]
    size: Size,
}

impl Size {
    fn plan_size(&self) -> PlanSize {
        PlanSize { operations: self.operations, faults: self.faults, members: self.members }
    }
}

fn main() -> Result<ExitCode> {
    match Options::parse().command {
        Command::Play(options) => play(&options),
        Command::Replay(options) => Ok(replay(&options)),
    }
}

fn replay(options: &Replay) -> ExitCode {
    let plan = Plan::from_seed(options.seed, options.size.plan_size());
    let mut outcome = run(&plan, true);
    if options.shrink && !outcome.violations.is_empty() {
        outcome = shrink(outcome, SHRINK_RUNS);
    }

    print_trace(&outcome);
    for operation in
        outcome.history.iter().filter(|operation| Some(operation.object) == options.history)
    {
        print_line!("{operation}");
    }
    ExitCode::from(u8::from(!outcome.violations.is_empty()))
}

fn print_trace(outcome: &RunOutcome) {
    let plan = &outcome.plan;
    print_line!(
        "seed {}: {} initial members on {} machines, {} partitions, {} clients, {} workers, {} \
         operations, {} keys",
        plan.seed,
        plan.initial_members,
        plan.machines,
        plan.partitions,
        plan.clients,
        plan.workers,
        plan.operations,
        plan.keys
    );
    outcome.trace.lines().iter().for_each(|line| print_line!("{line}"));
    print_line!("fingerprint {:016x}", outcome.trace.fingerprint());
}

fn play(options: &Play) -> Result<ExitCode> {
    let size = options.size.plan_size();
    let replayed = options.recorded.as_deref().filter(|_| !options.skip_recorded);
    let recorded = replayed.map(flin_sim::seeds::read).transpose()?;
    let from = options.from.unwrap_or_else(new_seed);
    let mut seeds = recorded.unwrap_or_default();
    let old = seeds.len();
    seeds.extend(from..from.saturating_add(options.seeds));
    print_line!("{old} recorded seeds, then {} from {from} on", options.seeds);

    let mut report = Report::new(size);
    let mut failed = Vec::new();
    let threads = options.threads.unwrap_or_else(cores).min(seeds.len()).max(1);
    let next = AtomicU64::new(0);
    let seeds = &seeds;
    std::thread::scope(|scope| {
        let (done, outcomes) = mpsc::sync_channel(threads);
        for _ in 0..threads {
            let done = done.clone();
            let next = &next;
            scope.spawn(move || {
                while let Some(seed) = next_seed(next, seeds) {
                    if done.send(run(&Plan::from_seed(seed, size), false)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(done);

        for outcome in outcomes {
            report.add(&outcome);
            if !outcome.violations.is_empty() {
                print_line!("seed {} FAILED: {}", outcome.plan.seed, outcome.violations.join("; "));
                failed.push(outcome.plan.seed);
            }
            if failed.len() >= FAILURES_MAX {
                next.store(u64::MAX, Ordering::Relaxed);
            }
            if report.seeds.is_multiple_of(100) {
                print_line!("{} of {} seeds", report.seeds, seeds.len());
            }
        }
    });

    print_line!("{report}");
    if let Some(path) = &options.json {
        let json = report.to_json();
        std::fs::write(path, json).with_context(|| format!("write {}", path.display()))?;
    }
    if let Some(path) = &options.recorded {
        flin_sim::seeds::add(path, &failed)?;
    }

    let Some(first) = failed.first() else { return Ok(ExitCode::SUCCESS) };
    print_line!("\nthe shrunk trace of seed {first}:\n");
    print_trace(&shrink(run(&Plan::from_seed(*first, size), true), SHRINK_RUNS));
    print_line!("\nthe full trace: flin-sim replay {first}{}", size_options(size));
    Ok(ExitCode::FAILURE)
}

/// Returns the command-line options that a replay needs in addition to its seed.
fn size_options(size: PlanSize) -> String {
    let default = PlanSize::default();
    let options = BTreeMap::from([
        ("operations", (size.operations, default.operations)),
        ("faults", (size.faults, default.faults)),
        ("members", (size.members.map_or(0, u32::from), 0)),
    ]);
    let changed = options.into_iter().filter(|(_, (value, default))| value != default);
    changed.map(|(name, (value, _))| format!(" --{name} {value}")).collect()
}

fn next_seed(next: &AtomicU64, seeds: &[u64]) -> Option<u64> {
    let at =
        next.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |at| at.checked_add(1)).ok()?;
    seeds.get(usize::try_from(at).ok()?).copied()
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns a seed that has not been run before and is short enough to type. Runs of up to 1,000
/// seeds do not overlap as long as they start in different seconds.
fn new_seed() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(1, |since| since.as_secs() * 1_000 % 100_000_000_000)
}
