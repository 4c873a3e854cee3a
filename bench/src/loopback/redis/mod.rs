//! Benchmarks what Redis applications send: single commands, pipelines, scripts and BullMQ jobs.
//! One and three Flin nodes are compared with a Redis that syncs every write, and with the
//! [floor](super::floor). BullMQ is also measured on [PostgreSQL](super::postgres).

pub(crate) mod json;
mod report;
mod workload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use flin_bench::bullmq::{Backend, BullMq};
use flin_bench::output;
use flin_bench::report::{Host, Results as _, publish};

use self::report::{Report, Row, Sample};
use self::workload::{Load, PREFIX, SLOW_SYNC_US, VALUE_BYTES, WORKLOADS, Workload};
use super::disk;
use super::process::Usage;
use super::program::Programs;
use super::store::Store;
use super::system::System;
use super::workload::KEYS;

const SYSTEMS: [System; 6] = [
    System::RedisAlways,
    System::FlinOne,
    System::FloorOne,
    System::FlinThree,
    System::FloorThree,
    System::Postgres,
];

/// Options of `flin-bench redis`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    #[command(flatten)]
    bullmq: BullMq,
    /// The load generator that ships with Redis.
    #[arg(long, default_value = "redis-benchmark")]
    redis_benchmark: PathBuf,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a measurement fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    let local = &options.local;
    local.prepare()?;
    let is_wanted = |workload: &&Workload| match &local.only {
        Some(only) => workload.has_name(only),
        None => workload.is_published,
    };
    let (slow, fast): (Vec<_>, Vec<_>) =
        WORKLOADS.iter().filter(is_wanted).partition(|workload| workload.has_slow_disk);
    let names = WORKLOADS.map(|workload| workload.name).join(", ");
    ensure!(slow.len() + fast.len() > 0, "unknown workload; valid workloads are {names}");

    let mut versions = local.programs.versions()?;
    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: versions.remove("Redis").unwrap_or_default(),
        postgres: versions.remove("PostgreSQL"),
        sync_us: disk::sync_us(&local.data)?,
        seconds: local.seconds,
        rounds: local.rounds,
        rows: Vec::new(),
    };
    let mut slowed = local.programs.clone();
    slowed.preload = Some(compile_slow_sync(&local.data)?);
    for (workloads, programs) in [(fast, &local.programs), (slow, &slowed)] {
        report.rows.extend(measure_rows(&workloads, programs, options)?);
    }

    if local.only.is_some() {
        println!("\n{}", report.section());
        return Ok(());
    }
    publish(&report, local.out.as_deref(), &local.page)
}

/// Compiles the library that slows down syncs, and returns its path.
fn compile_slow_sync(folder: &Path) -> Result<PathBuf> {
    let source = std::path::absolute(folder.join("slow_sync.c"))?;
    std::fs::write(&source, include_str!("../../../../e2e/peers/slow_sync.c"))?;
    let library = source.with_extension("so");
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-shared", "-fPIC", &format!("-DSYNC_US={SLOW_SYNC_US}"), "-o"]);
    output(compiler.args([&library, &source]))?;
    Ok(library)
}

/// Runs the workloads on all stores. Each round starts with a different store.
fn measure_rows(
    workloads: &[&Workload],
    programs: &Programs,
    options: &Options,
) -> Result<Vec<Row>> {
    let mut stores = Vec::new();
    for system in SYSTEMS {
        let is_installed = system != System::Postgres || programs.postgres.is_some();
        if !is_installed || !workloads.iter().any(|workload| workload.suits(system)) {
            continue;
        }

        let store = Store::start(system, &options.local.data, programs)?;
        if system.has_keys() {
            store.fill(PREFIX, KEYS, VALUE_BYTES)?;
        }
        if programs.preload.is_some() {
            ensure_slow(&store)?;
        }
        stores.push(store);
    }

    let mut rows: Vec<_> =
        workloads.iter().map(|workload| Row::new(workload.name, workload.title)).collect();
    for round in 1..=options.local.rounds {
        for (workload, row) in workloads.iter().zip(&mut rows) {
            for store in stores.iter().filter(|store| workload.suits(store.system)) {
                let run = format!("round {round} {} on {}", workload.name, store.system.title());
                let sample = measure(store, workload.load, options).with_context(|| run.clone())?;
                println!("{run}: {:.0}/s, {:.0} µs", sample.per_second, sample.cpu_us);
                row.samples.entry(store.system).or_default().push(sample);
            }
        }
        let turn = stores.len().min(1);
        stores.rotate_left(turn);
    }
    stores.into_iter().try_for_each(Store::stop)?;
    Ok(rows)
}

/// Checks that the store's syncs are really slowed down. The library only delays syncs that go
/// through libc, so a store that synced in another way would look fast.
fn ensure_slow(store: &Store) -> Result<()> {
    if let Some(postgres) = &store.postgres {
        return postgres.ensure_slow(store.leader_port()?, SLOW_SYNC_US);
    }

    let mut connection = store.connect()?;
    for _ in 0..10 {
        let began = Instant::now();
        redis::Cmd::set("slow", 1).exec(&mut connection)?;
        let is_slow = began.elapsed() >= Duration::from_micros(SLOW_SYNC_US);
        ensure!(is_slow, "{} replied before a slow sync could finish", store.system.title());
    }
    Ok(())
}

fn measure(store: &Store, load: Load, options: &Options) -> Result<Sample> {
    let seconds = options.local.seconds;
    match load {
        Load::Requests { connections, pipeline, command } => {
            let redis_benchmark = &options.redis_benchmark;
            let generator = Generator { redis_benchmark, connections, pipeline, keys: KEYS };
            generator.measure(store, command, seconds)
        }
        Load::Jobs { unfinished } => sample(store, || {
            let port = store.leader_port()?;
            let backend = match store.system {
                System::Postgres => Backend::Postgres,
                _ => Backend::Redis(None),
            };
            let jobs = options.bullmq.run(port, backend, seconds.into(), unfinished)?;
            Ok((jobs.per_second, jobs.completed))
        }),
    }
}

/// The settings of `redis-benchmark`.
struct Generator<'a> {
    redis_benchmark: &'a Path,
    connections: u32,
    pipeline: u32,
    /// The number of values that `__rand_int__` can have.
    keys: u32,
}

impl Generator<'_> {
    /// Sends `command` to the store's leader for at least `seconds`.
    fn measure(&self, store: &Store, command: &[&str], seconds: u32) -> Result<Sample> {
        let port = store.leader_port()?;
        let send = |requests: u64| {
            let mut generator = Command::new(self.redis_benchmark);
            let numbers = [("-c", self.connections), ("-P", self.pipeline), ("-r", self.keys)];
            for (flag, number) in numbers {
                generator.args([flag, &number.to_string()]);
            }
            generator.args(["-p", &port.to_string(), "-n", &requests.to_string(), "--csv"]);
            let table = output(generator.args(command))?;
            rate(&table).with_context(|| format!("redis-benchmark printed {table:?}"))
        };

        let min_requests = u64::from(self.connections * self.pipeline * 50).max(500);
        sample(store, || send_for(seconds.into(), min_requests, send))
    }
}

/// Sends requests for at least `seconds`, and returns their rate and count.
///
/// `redis-benchmark` accepts a request count but no duration. `send`, which returns the rate that
/// it achieved, is therefore first called with `min_requests` requests, and then with as many as
/// should fill the remaining time.
fn send_for(
    seconds: f64,
    min_requests: u64,
    send: impl Fn(u64) -> Result<f64>,
) -> Result<(f64, u64)> {
    let mut sent = 0;
    let mut elapsed = 0.0;
    let mut requests = min_requests;
    while elapsed < seconds {
        let per_second = send(requests)?;
        sent += requests;
        elapsed += requests as f64 / per_second;
        requests = min_requests.max(((seconds - elapsed) * per_second) as u64);
    }
    Ok((sent as f64 / elapsed, sent))
}

/// Runs `load` and measures its CPU cost. `load` returns its rate and the total number of requests
/// that it sent.
fn sample(store: &Store, load: impl FnOnce() -> Result<(f64, u64)>) -> Result<Sample> {
    let leader = store.leader_process()?;
    let all_before = store.usage()?;
    let leader_before = Usage::of(leader)?;

    let (per_second, requests) = load()?;

    let per_request = |usage: Usage| usage.cpu_us as f64 / requests.max(1) as f64;
    let leader_cpu_us = Some(per_request(Usage::of(leader)?.since(&leader_before)));
    let cpu_us = per_request(store.usage()?.since(&all_before));
    Ok(Sample { per_second, cpu_us, leader_cpu_us })
}

/// Parses the rate, which is the second column of the last line of `redis-benchmark --csv` output.
fn rate(table: &str) -> Option<f64> {
    let rate: f64 = table.lines().last()?.split("\",\"").nth(1)?.parse().ok()?;
    rate.is_finite().then_some(rate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_runs_for_its_full_duration_even_if_the_first_requests_were_slow() {
        let send = |requests: u64| anyhow::Ok(if requests == 100 { 100.0 } else { 400.0 });
        // 100 requests take 1 s, the next 400 take another second, and 1,200 fill the remaining 3
        // s.
        assert_eq!(send_for(5.0, 100, send).unwrap(), (340.0, 1_700));
    }

    #[test]
    fn rate_is_found_after_a_command_with_commas() {
        let head = "\"test\",\"rps\",\"avg_latency_ms\"\n";
        assert_eq!(rate(&format!("{head}\"EVAL for i=1,5\",\"812.50\",\"1.2\"\n")), Some(812.5));
        assert_eq!(rate(head), None);
    }
}
