//! What programs written for Redis send: scripts, transactions, sorted sets, messages and BullMQ jobs. Flin is measured beside one
//! Redis, and beside a Redis that is as durable as three nodes.

mod clients;
mod table;
mod workload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;

use self::table::{Report, Row};
use self::workload::{Load, WORKLOADS, Workload};
use super::store::Store;
use super::system::System;
use crate::bench::environment::Host;
use crate::bench::write;

const SYSTEMS: [System; 4] =
    [System::FlinThree, System::FlinOne, System::RedisThree, System::RedisAlways];

/// Options of `bench-redis`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The BullMQ benchmark, whose packages must be in `NODE_PATH`.
    #[arg(long, default_value = "e2e/frameworks/node/bullmq-throughput.js")]
    bullmq: PathBuf,
}

/// Measures, prints the table and writes the files.
///
/// # Errors
/// When something could not be measured.
pub(crate) async fn run(Options { local: options, bullmq }: &Options) -> Result<()> {
    options.prepare()?;
    let is_wanted = |id| options.only.as_ref().is_none_or(|only| only.eq_ignore_ascii_case(id));
    let workloads: Vec<&Workload> = WORKLOADS.iter().filter(|it| is_wanted(it.id)).collect();
    ensure!(!workloads.is_empty(), "there is no such workload; they are called R1 to R6");
    let start = |system: &System| Store::start(*system, &options.data, &options.programs);
    let mut stores = SYSTEMS.iter().map(start).collect::<Result<Vec<Store>>>()?;
    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: options.programs.versions()?.remove("Redis").unwrap_or_default(),
        seconds: options.seconds,
        rounds: options.rounds,
        rows: workloads.iter().map(|workload| Row::new(workload.id, workload.title)).collect(),
    };
    for round in 1..=options.rounds {
        for (Workload { id, title, load }, row) in workloads.iter().zip(&mut report.rows) {
            for store in stores.iter().filter(|store| load.suits(store.system)) {
                let run = format!("round {round} {id} {title} on {}", store.system.title());
                let rate = measure(store, load, options.seconds, bullmq).await;
                let rate = rate.with_context(|| run.clone())?.round();
                println!("{run}: {rate}/s");
                row.per_second.entry(store.system).or_default().push(rate);
            }
        }
        stores.rotate_left(1);
    }
    stores.into_iter().try_for_each(Store::stop)?;
    let figures = table::figures(&report);
    if options.only.is_some() {
        println!("\n{figures}");
        return Ok(());
    }
    write(&report, options.out.as_deref(), (&*options.page, table::PART), &figures)
}

/// Returns requests, messages or jobs per second.
async fn measure(store: &Store, load: &Load, seconds: u32, bullmq: &Path) -> Result<f64> {
    let (port, time) = (store.port(), Duration::from_secs(seconds.into()));
    match *load {
        Load::Requests(request) => {
            clients::request(port, request, store.system == System::RedisThree, time).await
        }
        Load::Messages { subscribers } => clients::publish(port, subscribers, time).await,
        Load::Jobs { prefix, unfinished } => {
            let arguments = [port.into(), seconds, clients::CONNECTIONS].map(|it| it.to_string());
            let mut node = Command::new("node");
            node.arg(bullmq).args(arguments).args([prefix, &unfinished.to_string()]);
            let output = node.output().context("start Node.js")?;
            let rate = String::from_utf8_lossy(&output.stdout).trim().parse();
            rate.with_context(|| format!("BullMQ: {}", String::from_utf8_lossy(&output.stderr)))
        }
    }
}
