//! A load that runs until SIGTERM while the cluster is being disturbed. Half of the clients route
//! by topology, and the other half only use the Service. Each client checks the values that it
//! reads, and all keys are read again at the end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use flin_bench::load::closed_loop::{ClosedLoop, Requester, Response};
use flin_bench::load::store::System;
use rand::Rng;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::dataset::{Dataset, Worker};
use super::plan::StoreOptions;
use super::report::Second;
use crate::traffic::note::{self, Note};
use crate::traffic::recorder::unix_us;

/// The percentage of requests that are writes.
const WRITES_PERCENT: u32 = 80;
/// The time that each line of the report covers.
const SECOND: Duration = Duration::from_secs(1);

/// The options of `load sustain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    stores: StoreOptions,
    /// The number of keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
    /// The size of each value in bytes.
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// The number of connections, each with one request in flight.
    #[arg(long, default_value_t = 16)]
    connections: u32,
    /// How long each connection pauses between requests, in milliseconds.
    #[arg(long, default_value_t = 20)]
    think_ms: u64,
    /// Stop after this many seconds if no SIGTERM arrives.
    #[arg(long, default_value_t = 1_800)]
    seconds_max: u64,
}

/// Writes every key and reports that the load is steady. Then runs until SIGTERM, and finally reads
/// and checks every key.
///
/// # Errors
/// Fails if a request still fails after many attempts, or if a read returns an unexpected value.
pub(super) async fn run(options: Options) -> Result<()> {
    let Options { stores, keys, value_bytes, connections, think_ms, seconds_max } = options;
    let mut terminated = signal(SignalKind::terminate())?;
    let addresses = Arc::new(stores.addresses());
    let mut dataset =
        Dataset::fill(addresses, System::FlinRouted, keys, value_bytes, connections).await?;
    note::print(&Note::Steady { leader: None });

    let meter = Arc::new(Meter::default());
    let client = |worker| CheckingClient {
        worker,
        meter: Arc::clone(&meter),
        time_since_ack: Duration::ZERO,
    };
    let clients = dataset.connect(system, 0).await?.into_iter().map(client).collect();
    let stop = async {
        tokio::select! {
            _ = terminated.recv() => {}
            () = sleep(Duration::from_secs(seconds_max)) => {}
        }
    };
    let closed_loop =
        ClosedLoop { think_time: Duration::from_millis(think_ms), ..ClosedLoop::default() };
    let (_, clients) = tokio::select! {
        done = closed_loop.run_until(clients, stop) => done?,
        () = meter.report() => unreachable!("the report has no end"),
    };
    dataset.disconnect(clients.into_iter().map(|client| client.worker));

    let durability = dataset.check(System::FlinProxied).await?;
    let problem = (durability.lost > 0).then(|| durability.verdict.clone());
    note::print(&Note::DurabilityResult(durability));
    match problem {
        Some(verdict) => bail!("acknowledged writes are lost or altered: {verdict}"),
        None => Ok(()),
    }
}

/// Returns the system that a worker connects to. Every second worker routes by topology.
fn system(worker: usize) -> System {
    if worker.is_multiple_of(2) { System::FlinRouted } else { System::FlinProxied }
}

/// A client that reads and writes its own keys and checks the values that it reads.
struct CheckingClient {
    worker: Worker,
    meter: Arc<Meter>,
    /// The time spent on requests since the last write was acknowledged.
    time_since_ack: Duration,
}

impl Requester for CheckingClient {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let Self { worker, meter, time_since_ack } = self;
        let at = worker.random.random_range(0..worker.ledger.len());
        let writes = worker.random.random_range(0..100) < WRITES_PERCENT;
        let begin = meter.begin(worker.system, *time_since_ack);
        let retries = worker.retries;

        let response = if writes {
            worker.write(at).await?;
            Response::Written
        } else {
            let key = worker.ledger.key(at).to_owned();
            let found = worker.read(&key).await?;
            let checked = worker.ledger.expect(at, found.as_deref(), worker.value_bytes);
            checked.map_err(|why| anyhow!("a read returned an invalid value: {why}"))?;
            Response::Read { found: found.is_some() }
        };

        let waited = meter.end(begin, writes, worker.retries - retries);
        *time_since_ack = if writes { Duration::ZERO } else { waited };
        Ok(response)
    }
}

/// Counts the requests of each second.
#[derive(Default)]
struct Meter {
    second: Mutex<Second>,
    /// The requests in flight, keyed by id. Each stores when its worker's last write was
    /// acknowledged, shifted forward to exclude pauses between requests.
    waiting: Mutex<BTreeMap<u64, (System, Instant)>>,
    next: AtomicU64,
}

impl Meter {
    /// Registers the start of a request and returns its id. `time_since_ack` is the time that the
    /// worker has spent on requests since its last acknowledgement.
    fn begin(&self, system: System, time_since_ack: Duration) -> u64 {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let since = now.checked_sub(time_since_ack).unwrap_or(now);
        self.waiting().insert(number, (system, since));
        number
    }

    /// Records that a request has completed, and returns how long its worker went without an
    /// acknowledgement.
    fn end(&self, number: u64, wrote: bool, retries: u64) -> Duration {
        let waited = self.waiting().remove(&number);
        let mut second = self.second.lock().expect("no holder of the lock panics");
        *(if wrote { &mut second.writes } else { &mut second.reads }) += 1;
        second.retries += retries;
        let Some((system, since)) = waited else { return Duration::ZERO };
        if system == System::FlinProxied {
            second.proxied_retries += retries;
        }
        let time_since_ack = since.elapsed();
        second.waited(system, time_since_ack);
        time_since_ack
    }

    /// Prints a report every second. Never returns.
    async fn report(&self) {
        let mut ticks = tokio::time::interval(SECOND);
        ticks.tick().await;
        loop {
            ticks.tick().await;
            let mut second =
                std::mem::take(&mut *self.second.lock().expect("no holder of the lock panics"));
            for (system, since) in self.waiting().values() {
                second.waited(*system, since.elapsed());
            }
            note::print(&Note::Second(Second { at_us: unix_us(), ..second }));
        }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u64, (System, Instant)>> {
        self.waiting.lock().expect("no holder of the lock panics")
    }
}

impl Second {
    fn waited(&mut self, system: System, wait: Duration) {
        let longest = match system {
            System::FlinRouted => &mut self.routed_ms,
            System::FlinProxied | System::Etcd => &mut self.proxied_ms,
        };
        *longest = (*longest).max(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_second_records_the_longest_wait_of_each_kind() {
        let meter = Meter::default();
        let ms = Duration::from_millis;
        let routed = meter.begin(System::FlinRouted, Duration::ZERO);
        let proxied = meter.begin(System::FlinProxied, ms(5));
        sleep(ms(30)).await;
        assert_eq!(meter.end(routed, true, 2), ms(30));
        sleep(ms(40)).await;
        assert_eq!(meter.end(proxied, false, 0), ms(75), "the stall began before the read");
        let second = *meter.second.lock().expect("nobody panics");
        let counts = (second.writes, second.reads, second.retries);
        assert_eq!((counts, second.routed_ms, second.proxied_ms), ((1, 1, 2), 30, 75));
        assert!(meter.waiting().is_empty());
    }
}
