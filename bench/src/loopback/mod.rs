//! The benchmark without Kubernetes. Flin nodes and a Redis server run on loopback and take turns
//! under load from `flin bench`. Clusters of other stores are measured too if their binaries are
//! available, under load from `flin-bench load`.
//!
//! Each workload runs once per round on each store, and every round starts with a different store.
//! The servers' CPU and disk usage during a run is read from the kernel.

mod admin;
pub(crate) mod cache;
pub(crate) mod commands;
mod disk;
mod elections;
pub(crate) mod elements;
pub(crate) mod embedded;
pub(crate) mod floor;
pub(crate) mod interfaces;
pub(crate) mod larger_than_memory;
mod nodes;
mod postgres;
mod process;
mod program;
pub(crate) mod redis;
mod report;
pub(crate) mod scale_out;
pub(crate) mod scaling;
pub(crate) mod standby;
mod store;
mod system;
pub(crate) mod whole_keys;
pub(crate) mod workers;
mod workload;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use flin_bench::load::{Load, warm_up};
use flin_bench::output;
use flin_bench::report::{Host, Results as _, publish};

use self::program::Programs;
use self::report::{Report, Run};
use self::store::Store;
use self::system::System;
use self::workload::{SETTINGS, Setting, Workload};

/// The options that all loopback benchmarks share.
#[derive(Debug, Args)]
#[group(id = "loopback")]
pub(crate) struct Options {
    /// Run only this workload, such as S1 or set-pipe. The page and the JSON file are then left
    /// unchanged.
    #[arg(long)]
    only: Option<String>,
    /// The measured duration of each run.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// The number of rounds. Each round measures every store in turn.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The data directory for all servers. It should be on a disk that is worth measuring.
    #[arg(long)]
    data: PathBuf,
    #[command(flatten)]
    programs: Programs,
    /// The JSON file to write the results to.
    #[arg(long)]
    out: Option<PathBuf>,
    /// The Markdown page whose marked section shows the results. Skipped if the file does not
    /// exist.
    #[arg(long, default_value = "docs/reference/benchmarks.md")]
    page: PathBuf,
}

impl Options {
    /// Validates the options and creates the data directory.
    fn prepare(&self) -> Result<()> {
        ensure!(self.rounds > 0 && self.seconds > 0, "--rounds and --seconds must be at least 1");
        std::fs::create_dir_all(&self.data)
            .with_context(|| format!("create the directory {}", self.data.display()))
    }
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a measurement fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    options.prepare()?;
    let peers = options.programs.peers();
    let plan = plan(options.only.as_deref(), &peers)?;

    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        others: options.programs.versions()?,
        sync_us: disk::sync_us(&options.data)?,
        seconds: options.seconds,
        rounds: options.rounds,
        ceilings: BTreeMap::new(),
        runs: Vec::new(),
    };
    println!("{}", report.environment());

    for (setting, workloads) in plan {
        let mut systems = setting.systems.to_vec();
        if setting.with_peers {
            systems.extend(&peers);
        }
        measure(&systems, &workloads, options, &mut report)?;
    }

    if options.only.is_some() {
        println!("\n{}", report.section());
        return Ok(());
    }

    publish(&report, options.out.as_deref(), &options.page)
}

/// Returns the selected workloads, grouped by the setting that they belong to.
fn plan(
    only: Option<&str>,
    peers: &[System],
) -> Result<Vec<(&'static Setting, Vec<&'static Workload>)>> {
    let is_wanted =
        |workload: &&Workload| only.is_none_or(|only| only.eq_ignore_ascii_case(workload.id));
    let chosen = |setting: &'static Setting| {
        (setting, setting.workloads.iter().filter(is_wanted).collect::<Vec<_>>())
    };
    let mut plan: Vec<_> = SETTINGS.iter().map(chosen).collect();
    plan.retain(|(_, workloads)| !workloads.is_empty());

    let only = only.unwrap_or_default();
    ensure!(!plan.is_empty(), "unknown workload {only}");
    ensure!(
        peers.is_empty() || plan.iter().any(|(setting, _)| setting.with_peers),
        "peers support only the workloads C1, C2, Q1, T1 and T2, not {only}"
    );
    Ok(plan)
}

/// Runs the workloads on the given systems. All of their servers stay up for the whole time.
fn measure(
    systems: &[System],
    workloads: &[&Workload],
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let start = |system: &System| Store::start(*system, &options.data, &options.programs);
    let is_measured = |system: &&System| workloads.iter().any(|workload| workload.suits(**system));
    let systems = systems.iter().filter(is_measured);
    let mut stores = systems.map(start).collect::<Result<Vec<Store>>>()?;

    let key_workloads = || workloads.iter().filter(|workload| !workload.has_messages());
    let mut sizes: Vec<u32> = key_workloads().map(|workload| workload.value_bytes).collect();
    sizes.dedup();
    for store in stores.iter().filter(|store| store.system.has_keys()) {
        for value_bytes in &sizes {
            fill(store, *value_bytes)?;
        }
    }

    for workload in key_workloads() {
        let ceiling = ceiling(&stores[0], workload).context("measure the generator itself")?;
        report.ceilings.insert(workload.title.to_owned(), ceiling);
    }

    for round in 1..=options.rounds {
        for workload in workloads {
            for store in stores.iter().filter(|store| workload.suits(store.system)) {
                let run = measure_round(store, workload, round, options.seconds);
                let run = run.with_context(|| {
                    format!("{} {} on {}", workload.id, workload.title, store.system.title())
                })?;
                println!("{}", run.line());
                report.runs.push(run);
            }
        }
        stores.rotate_left(1);
    }

    stores.into_iter().try_for_each(Store::stop)
}

fn measure_round(store: &Store, workload: &Workload, round: u32, seconds: u32) -> Result<Run> {
    let before = store.usage()?;
    let warm_up = warm_up(seconds.into()).as_secs().to_string();
    let seconds = seconds.to_string();
    let mut extra_args = vec!["--seconds", &seconds];
    if !store.system.is_peer() && !workload.has_messages() {
        // `flin bench` writes every key first unless told not to. Its warm-up is in whole seconds,
        // and can be zero because it connects before it starts measuring.
        extra_args.extend(["--no-fill", "--warm-up", &warm_up]);
    }

    let load = load(store, workload, &extra_args)?;
    let usage = store.usage()?.since(&before);
    Ok(Run::new(store.system, workload, round, &load, &usage))
}

/// Writes every key once.
fn fill(store: &Store, value_bytes: u32) -> Result<()> {
    let workload = Workload { value_bytes, ..workload::FILL };
    if store.system.is_peer() {
        let filled = generate(store, &workload, &["--fill"]).map(drop);
        return filled.with_context(|| format!("fill {}", store.system.title()));
    }
    store.fill(&workload.prefix(), workload.keys, value_bytes as usize)
}

/// Measures the rate that the load generator reaches when nothing has to be stored. The generator
/// still needs a server, to which it sends a single request.
fn ceiling(store: &Store, workload: &Workload) -> Result<f64> {
    let once = ["--ceiling", "--no-fill", "--requests", "1", "--warm-up", "0"];
    load(store, workload, &once)?
        .ceiling_per_second
        .context("`flin bench` did not report its ceiling")
}

fn load(store: &Store, workload: &Workload, extra_args: &[&str]) -> Result<Load> {
    let figures = generate(store, workload, extra_args)?;
    serde_json::from_str(&figures).context("parse the load generator's results")
}

/// Puts a store under load and returns the generator's output.
fn generate(store: &Store, workload: &Workload, extra_args: &[&str]) -> Result<String> {
    output(store.generator(workload)?.args(workload.arguments()).args(extra_args))
}

/// Returns the path of a binary that was built alongside this one.
fn sibling_binary(name: &str) -> Result<PathBuf> {
    let this = std::env::current_exe().context("find the current executable")?;
    let program = this.parent().unwrap_or(Path::new("")).join(name);
    ensure!(program.is_file(), "{} has not been built", program.display());
    Ok(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_workload_and_workload_unsupported_by_peers_are_rejected() {
        let ids = |only, peers: &[System]| {
            plan(only, peers).map(|plan| {
                plan.iter().flat_map(|(_, workloads)| workloads).map(|load| load.id).collect()
            })
        };
        let all: Vec<&str> = ids(None, &[System::EtcdThree]).expect("a plan");
        assert!(all.contains(&"S1") && all.contains(&"C2"));
        assert_eq!(ids(Some("c2"), &[System::NatsThree]).expect("a plan"), ["C2"; 4]);
        assert_eq!(ids(Some("S2"), &[]).expect("a plan"), ["S2"]);
        assert_eq!(ids(Some("Q1"), &[System::NatsThree]).expect("a plan"), ["Q1"; 2]);
        assert!(ids(Some("S2"), &[System::NatsThree]).is_err());
        assert!(ids(Some("C9"), &[]).is_err());
    }

    /// The summary is written by hand, so a new measurement can make it stale.
    #[test]
    fn summary_of_the_page_quotes_figures_of_the_linked_sections() {
        let package = std::env::var("CARGO_MANIFEST_DIR").expect("cargo runs tests");
        let path = Path::new(&package).join("../docs/reference/benchmarks.md");
        let page = std::fs::read_to_string(path).expect("the page is committed");
        let (summary, sections) = page.split_once("\n## ").expect("the page has sections");

        for row in summary.lines().filter(|line| line.starts_with("| [")) {
            let title = row["| [".len()..].split(']').next().expect("a link");
            let section = sections.split("\n## ").find(|section| section.starts_with(title));
            let section = section.expect("the row links to a section");

            let result = row.rsplit(" | ").next().expect("a last column");
            let words = result.split([' ', ',', '(', ')']).map(|word| word.trim_end_matches('.'));
            let figures = words.filter(|word| word.starts_with(|c: char| c.is_ascii_digit()));
            for figure in figures {
                assert!(section.contains(figure), "\"{title}\" does not have the figure {figure}");
            }
        }
    }
}
