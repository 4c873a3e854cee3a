//! Load that runs until SIGTERM while something happens to the cluster. Half of the clients use the
//! topology, half only the Service. Each checks what it reads, and all keys are read again at the
//! end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;
use rand::Rng;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::closed_loop::{ClosedLoop, Requester, Response};
use super::dataset::{Dataset, Worker};
use super::plan::StoreOptions;
use super::report::{Second, System};
use crate::traffic::note::{self, Note};
use crate::traffic::recorder::unix_us;

/// How many of a hundred requests are writes.
const WRITES_PERCENT: u32 = 80;
/// The time that each line of the report covers.
const SECOND: Duration = Duration::from_secs(1);

/// Options of `load sustain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    stores: StoreOptions,
    /// How many keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u32,
    /// The size of each value.
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// Connections, each with one request in flight.
    #[arg(long, default_value_t = 16)]
    connections: u32,
    /// The pause of each connection between two requests.
    #[arg(long, default_value_t = 20)]
    think_ms: u64,
    /// The end when there is no SIGTERM.
    #[arg(long, default_value_t = 1_800)]
    seconds_max: u64,
}

/// Writes every key, reports that, continues until SIGTERM, then reads every key and checks it.
///
/// # Errors
/// When a request was not answered after many attempts, or a read saw what it must not.
pub(super) async fn run(options: Options) -> Result<()> {
    let Options { stores, keys, value_bytes, connections, think_ms, seconds_max } = options;
    let mut terminated = signal(SignalKind::terminate())?;
    let addresses = Arc::new(stores.addresses());
    let mut dataset =
        Dataset::fill(addresses, System::FlinRouted, keys, value_bytes, connections).await?;
    note::print(&Note::Steady { leader: None });

    let meter = Arc::new(Meter::default());
    let client =
        |worker| CheckingClient { worker, meter: Arc::clone(&meter), without: Duration::ZERO };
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

    let settled = dataset.check(System::FlinProxied).await?;
    let problem = (settled.lost > 0).then(|| settled.verdict.clone());
    note::print(&Note::DurabilityResult(settled));
    match problem {
        Some(verdict) => bail!("acknowledged writes are lost or altered: {verdict}"),
        None => Ok(()),
    }
}

/// Every other client routes itself.
fn system(worker: usize) -> System {
    if worker.is_multiple_of(2) { System::FlinRouted } else { System::FlinProxied }
}

/// Reads and writes its own keys, and checks what it reads.
struct CheckingClient {
    worker: Worker,
    meter: Arc<Meter>,
    /// The time spent on requests since the last write was acknowledged.
    without: Duration,
}

impl Requester for CheckingClient {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let Self { worker, meter, without } = self;
        let at = worker.random.random_range(0..worker.ledger.len());
        let writes = worker.random.random_range(0..100) < WRITES_PERCENT;
        let begin = meter.begin(worker.system, *without);
        let retries = worker.retries;

        let response = if writes {
            worker.write(at).await?;
            Response::Written
        } else {
            let key = worker.ledger.key(at).to_owned();
            let found = worker.read(&key).await?;
            let fit = worker.ledger.expect(at, found.as_deref(), worker.value_bytes);
            fit.map_err(|why| anyhow!("a read saw what it must not: {why}"))?;
            Response::Read { found: found.is_some() }
        };

        let waited = meter.end(begin, writes, worker.retries - retries);
        *without = if writes { Duration::ZERO } else { waited };
        Ok(response)
    }
}

/// Counts the requests of each second.
#[derive(Default)]
struct Meter {
    second: Mutex<Second>,
    /// Requests in flight by number, and since when their workers have had no acknowledgement,
    /// pauses between requests excluded.
    waiting: Mutex<BTreeMap<u64, (System, Instant)>>,
    next: AtomicU64,
}

impl Meter {
    /// A request begins of a worker that has spent `without` since its last acknowledgement;
    /// returns its number.
    fn begin(&self, system: System, without: Duration) -> u64 {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let since = now.checked_sub(without).unwrap_or(now);
        self.waiting().insert(number, (system, since));
        number
    }

    /// A request was answered; returns how long its worker was without an acknowledgement.
    fn end(&self, number: u64, wrote: bool, retries: u64) -> Duration {
        let waited = self.waiting().remove(&number);
        let mut second = self.second.lock().expect("no holder of the lock panics");
        *(if wrote { &mut second.writes } else { &mut second.reads }) += 1;
        second.retries += retries;
        let Some((system, since)) = waited else { return Duration::ZERO };
        if system == System::FlinProxied {
            second.proxied_retries += retries;
        }
        let without = since.elapsed();
        second.waited(system, without);
        without
    }

    /// Reports every second, without end.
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
    async fn second_has_the_longest_wait_of_each_kind() {
        let meter = Meter::default();
        let ms = Duration::from_millis;
        let routed = meter.begin(System::FlinRouted, Duration::ZERO);
        let proxied = meter.begin(System::FlinProxied, ms(5));
        sleep(ms(30)).await;
        assert_eq!(meter.end(routed, true, 2), ms(30));
        sleep(ms(40)).await;
        assert_eq!(meter.end(proxied, false, 0), ms(75), "it was without one before the read");
        let second = *meter.second.lock().expect("nobody panics");
        let counts = (second.writes, second.reads, second.retries);
        assert_eq!((counts, second.routed_ms, second.proxied_ms), ((1, 1, 2), 30, 75));
        assert!(meter.waiting().is_empty());
    }
}
