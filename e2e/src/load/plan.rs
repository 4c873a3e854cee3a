//! Runs the phases of a benchmark: it fills the stores, runs rounds of all workloads that alternate
//! between the systems, and finally reads every key back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use flin_bench::client::Login;
use flin_bench::load::closed_loop::{ClosedLoop, Requester, Response};
use flin_bench::load::store::{Addresses, System};
use flin_bench::load::warm_up;
use rand::Rng;

use super::dataset::{Dataset, Worker, key_name};
use super::report::{Run, Workload};
use crate::traffic::note::{self, Note};

/// The options of `load measure`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    stores: StoreOptions,
    /// How long to measure each run, in seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// How long to warm up before each run, in seconds. Defaults to 20% of the measured time, up to
    /// 2 s.
    #[arg(long)]
    warmup_seconds: Option<u64>,
    /// How many times to repeat all measurements.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The number of connections, each with one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: u32,
    /// The size of each value in bytes.
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// The number of keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
}

/// The options that locate the stores.
#[derive(Debug, Clone, Args)]
pub(super) struct StoreOptions {
    /// The `host:port` of the Flin cluster's Service (port 6380).
    #[arg(long)]
    target: String,
    #[command(flatten)]
    login: Login,
    /// The comma-separated URLs of the etcd members.
    #[arg(long, value_delimiter = ',')]
    etcd: Vec<String>,
}

impl StoreOptions {
    /// Returns the addresses of the stores.
    pub(super) fn addresses(self) -> Addresses {
        Addresses { flin: self.target, login: self.login, etcd: self.etcd }
    }
}

/// Runs the benchmark and prints a note per run and one per store.
///
/// # Errors
/// Fails if a store stops responding.
pub(super) async fn run(options: Options) -> Result<()> {
    let addresses = Arc::new(options.stores.clone().addresses());
    let systems = addresses.systems();
    let mut datasets = BTreeMap::new();
    for system in &systems {
        let store = system.store();
        let Options { keys, value_bytes, connections, .. } = &options;
        if !datasets.contains_key(store) {
            let fill =
                Dataset::fill(Arc::clone(&addresses), *system, *keys, *value_bytes, *connections);
            datasets.insert(store, fill.await.with_context(|| format!("fill {store}"))?);
        }
    }

    for round in 1..=options.rounds {
        for workload in Workload::ALL {
            for system in order(&systems, round) {
                let dataset = datasets.get_mut(system.store()).context("a store was not filled")?;
                let run = measure(dataset, &options, system, workload, round).await;
                let run = run.with_context(|| format!("{workload:?} on {system:?}"))?;
                note::print(&Note::Run(run));
            }
        }
    }

    for (store, dataset) in datasets {
        let system = if store == System::Etcd.store() { System::Etcd } else { System::FlinProxied };
        let checked = dataset.check(system).await.with_context(|| format!("check {store}"))?;
        note::print(&Note::DurabilityResult(checked));
    }
    Ok(())
}

async fn measure(
    dataset: &mut Dataset,
    options: &Options,
    system: System,
    workload: Workload,
    round: u32,
) -> Result<Run> {
    let workers = dataset.connect(|_| system, round.into()).await?;
    let client = |worker| MeasuredClient { worker, workload, keys: options.keys };
    let clients = workers.into_iter().map(client).collect();

    let warm_up = options.warmup_seconds.map_or(warm_up(options.seconds), Duration::from_secs);
    let closed_loop = ClosedLoop { warm_up, ..ClosedLoop::default() };
    let (outcome, clients) = closed_loop.run(clients, Duration::from_secs(options.seconds)).await?;
    let retries = clients.iter().map(|client| client.worker.retries).sum();
    dataset.disconnect(clients.into_iter().map(|client| client.worker));

    let all = outcome.measurements.all();
    let us = |quantile| all.latency_ns.value_at_quantile(quantile) / 1_000;
    Ok(Run {
        system,
        workload,
        round,
        operations: all.answered,
        seconds: outcome.seconds,
        per_second: outcome.per_second(),
        p50_us: us(0.5),
        p99_us: us(0.99),
        p999_us: us(0.999),
        max_us: us(1.0),
        retries,
    })
}

/// A client that writes only its own keys but reads any key. A request's latency includes its
/// retries.
struct MeasuredClient {
    worker: Worker,
    workload: Workload,
    keys: u32,
}

impl Requester for MeasuredClient {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let worker = &mut self.worker;
        if worker.random.random_range(0..100) < self.workload.writes_percent() {
            let at = worker.random.random_range(0..worker.ledger.len());
            return worker.write(at).await.map(|()| Response::Written);
        }
        let key = key_name(worker.random.random_range(0..self.keys));
        let found = worker.read(&key).await?;
        found.with_context(|| format!("{key} is absent, though every key was written"))?;
        Ok(Response::Read { found: true })
    }
}

/// Returns the order of the systems in a round. Each round starts with a different system, so that
/// no system always runs when the host is at its warmest or its most worn down.
fn order(systems: &[System], round: u32) -> Vec<System> {
    let mut order = systems.to_vec();
    let turns = round as usize % order.len().max(1);
    order.rotate_left(turns);
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_starts_with_a_different_system() {
        let systems = [System::FlinRouted, System::FlinProxied, System::Etcd];
        let firsts: Vec<_> = (1..=3).map(|round| order(&systems, round)[0]).collect();
        assert_eq!(firsts, [System::FlinProxied, System::Etcd, System::FlinRouted]);
    }
}
