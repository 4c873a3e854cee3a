//! Benchmarks random reads and writes on a data set ten times the size of the server's memory, on a
//! single Flin node and on Kvrocks.
//!
//! The kernel keeps both servers' files in its page cache, which no server setting can limit.
//! Everything is therefore measured twice: once with the data files cached, and once while a thread
//! keeps evicting them from the page cache.

use std::fs::{self, File};
use std::io::{copy, sink};
use std::path::Path;
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use flin_bench::report::{Host, Results, Round, Section, Table, publish, throughput_table};
use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};

use super::measure_round;
use super::report::Run;
use super::store::Store;
use super::system::System;
use super::workload::Workload;

const SYSTEMS: [System; 2] = [System::FlinOne, System::Kvrocks];
const VALUE_BYTES: u32 = 1_024;
/// How often the data files are dropped from the page cache.
const DROP_EVERY: Duration = Duration::from_millis(50);

/// The workloads, each with whether the page cache is dropped while it runs. The workloads that
/// drop the cache come last, because they leave it empty.
const WORKLOADS: [(Workload, bool); 4] = [
    (Workload::new("M1", "GET, page cache kept", 64, 1, VALUE_BYTES, 100), false),
    (Workload::new("M2", "SET, page cache kept", 64, 1, VALUE_BYTES, 0), false),
    (Workload::new("M3", "GET, page cache dropped", 64, 1, VALUE_BYTES, 100), true),
    (Workload::new("M4", "SET, page cache dropped", 64, 1, VALUE_BYTES, 0), true),
];

/// Options of `flin-bench larger-than-memory`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The memory of each server. The default is the minimum that a node accepts.
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u32).range(128..=65_536))]
    memory_mib: u32,
    /// The total size of the values, as a multiple of the memory.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=50))]
    times: u32,
}

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    kvrocks: String,
    memory_mib: u32,
    keys: u32,
    seconds: u32,
    rounds: u32,
    runs: Vec<Run>,
    /// The resident memory of each of the [`SYSTEMS`].
    resident: [Resident; 2],
}

/// The resident memory of a server.
#[derive(Debug, Serialize, Deserialize)]
struct Resident {
    /// The peak resident memory, including the loading phase.
    peak_mib: u64,
    /// The part of the resident memory that is mapped files at the end of the run. This is the
    /// server's code, which the kernel can reclaim.
    files_mib: u64,
}

impl Resident {
    fn of(store: &Store) -> Result<Resident> {
        Ok(Resident {
            peak_mib: store.memory_mib("VmHWM")?,
            files_mib: store.memory_mib("RssFile")?,
        })
    }
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a request fails or a key is missing.
pub(crate) fn run(Options { local, memory_mib, times }: &Options) -> Result<()> {
    local.prepare()?;
    ensure!(local.only.is_none(), "this benchmark does not support --only");

    let keys = times * memory_mib * ((1 << 20) / VALUE_BYTES);
    let mut programs = local.programs.clone();
    programs.memory_mib = Some(*memory_mib);
    let start = |system: System| {
        println!("writing {keys} keys to {}", system.title());
        let store = Store::start(system, &local.data, &programs)?;
        store.fill(&WORKLOADS[0].0.prefix(), keys, VALUE_BYTES as usize)?;
        store.await_idle()?;
        anyhow::Ok(store)
    };
    let stores = [start(SYSTEMS[0])?, start(SYSTEMS[1])?];

    let mut runs = Vec::new();
    for (workload, drops_cache) in WORKLOADS {
        for round in 1..=local.rounds {
            for turn in 0..stores.len() {
                let store = &stores[(turn + round as usize) % stores.len()];
                let load =
                    || measure_round(store, &Workload { keys, ..workload }, round, local.seconds);
                let run = match drops_cache {
                    true => without_cache(store.folder(), load)?,
                    false => fill_cache(store.folder()).and_then(|()| load())?,
                };
                println!("{}", run.line());
                ensure!(
                    run.errors == 0,
                    "{}: requests failed or keys were lost",
                    store.system.title()
                );
                runs.push(run);

                // Wait for this store's compactions, so that they do not take CPU time from the
                // other store.
                store.await_idle()?;
            }
        }
    }

    let report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        kvrocks: programs.versions()?.remove("Kvrocks").unwrap_or_default(),
        memory_mib: *memory_mib,
        keys,
        seconds: local.seconds,
        rounds: local.rounds,
        runs,
        resident: [Resident::of(&stores[0])?, Resident::of(&stores[1])?],
    };
    stores.into_iter().try_for_each(Store::stop)?;
    publish(&report, local.out.as_deref(), &local.page)
}

/// Runs `load` while repeatedly dropping the data files under `folder` from the page cache.
fn without_cache(folder: &Path, load: impl FnOnce() -> Result<Run> + Send) -> Result<Run> {
    ensure!(!data_files(folder)?.is_empty(), "{} contains no RocksDB files", folder.display());
    drop_cache(folder)?;
    scope(|scope| {
        let loading = scope.spawn(load);
        while !loading.is_finished() {
            sleep(DROP_EVERY);
            drop_cache(folder)?;
        }
        loading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn drop_cache(folder: &Path) -> Result<()> {
    data_files(folder)?.iter().try_for_each(|file| Ok(fadvise(file, 0, None, Advice::DontNeed)?))
}

/// Reads the data files into the page cache. Some kernels reclaim pages that have been idle for a
/// minute even if memory is free.
fn fill_cache(folder: &Path) -> Result<()> {
    data_files(folder)?.iter_mut().try_for_each(|file| Ok(copy(file, &mut sink()).map(drop)?))
}

/// Opens the RocksDB data files under `folder`. Logs are skipped because they are small and never
/// read.
fn data_files(folder: &Path) -> Result<Vec<File>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sst" || extension == "blob") {
            // A compaction may have removed the file.
            files.extend(File::open(&path));
        } else if path.is_dir() {
            files.extend(data_files(&path)?);
        }
    }
    Ok(files)
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --larger-than-memory";

    fn section(&self) -> Section {
        let Report { host, flin, kvrocks, memory_mib, keys, seconds, rounds, runs, resident } =
            self;
        let data_mib = (u64::from(*keys) * u64::from(VALUE_BYTES)) >> 20;
        let mut section = Section::new(host.describe(&format!("Flin {flin}, Kvrocks {kvrocks}")));
        section.push(format!(
            "The data set has {keys} keys with random {VALUE_BYTES}-byte values ({data_mib} MiB), \
     and each server has {memory_mib} MiB of memory.\nThe figures are medians of {rounds} \
     rounds of {seconds} s."
        ));

        let measured = runs.iter().map(|run| Round {
            workload: &run.title,
            store: run.system.title(),
            per_second: run.per_second,
            percentiles_us: [run.p50_us, run.p99_us, run.p999_us],
        });
        section.push(throughput_table(measured, "requests", System::Kvrocks.title()));

        let mut memory = Table::new(&["store"], &["peak resident memory", "of which code"]);
        for (system, Resident { peak_mib, files_mib }) in SYSTEMS.iter().zip(resident) {
            memory.row(&[system.title()], [peak_mib, files_mib].map(|mib| format!("{mib} MiB")));
        }
        section.push(memory);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_comparison_with_kvrocks() {
        flin_bench::report::assert_page_shows::<Report>("larger-than-memory.json");
    }
}
