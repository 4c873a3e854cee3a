//! The keys of a store under load. Each key is written by a single worker, whose ledger tracks
//! which values the key may hold.

use std::sync::Arc;

use anyhow::{Result, anyhow};
use flin_bench::client::Topology;
use flin_bench::load::RETRY_PAUSE;
use flin_bench::load::store::{Addresses, Put, Store, System};
use futures::future::try_join_all;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::time::sleep;

use super::ledger::{FinalRead, Ledger};
use super::report::DurabilityResult;
use crate::traffic::Tagged;

/// The maximum number of attempts for one request before the run is aborted.
const ATTEMPTS_MAX: u32 = 500;

/// A store, along with one ledger per worker that records everything written to the store.
pub(super) struct Dataset {
    addresses: Arc<Addresses>,
    value_bytes: usize,
    ledgers: Vec<Ledger>,
}

/// A connection, along with the keys that no other connection writes.
pub(super) struct Worker {
    pub(super) system: System,
    pub(super) ledger: Ledger,
    pub(super) value_bytes: usize,
    pub(super) random: SmallRng,
    /// The number of attempts that had to be retried.
    pub(super) retries: u64,
    store: Store,
}

/// Returns the name of the key with this number.
pub(super) fn key_name(number: u32) -> String {
    format!("bench:{number}")
}

impl Dataset {
    /// Writes every key once, outside the measurement, so that reads find a value.
    pub(super) async fn fill(
        addresses: Arc<Addresses>,
        system: System,
        keys: u32,
        value_bytes: usize,
        workers: u32,
    ) -> Result<Self> {
        let workers = workers.max(1);
        let share = |worker| Ledger::of((worker..keys).step_by(workers as usize).map(key_name));
        let mut dataset =
            Self { addresses, value_bytes, ledgers: (0..workers).map(share).collect() };

        let mut workers = dataset.connect(|_| system, 0).await?;
        try_join_all(workers.iter_mut().map(Worker::write_all)).await?;
        dataset.disconnect(workers);
        Ok(dataset)
    }

    /// Lends each ledger to a worker with a new connection. `system` maps a worker's index to the
    /// system that the worker connects to.
    pub(super) async fn connect(
        &mut self,
        system: impl Fn(usize) -> System,
        seed: u64,
    ) -> Result<Vec<Worker>> {
        let topology = Arc::new(Topology::default());
        let mut workers = Vec::new();
        for (index, ledger) in std::mem::take(&mut self.ledgers).into_iter().enumerate() {
            let store = self.addresses.open(system(index), index, &topology).await;
            let worker = Worker::new(
                system(index),
                store.map_err(|why| anyhow!(why))?,
                ledger,
                self.value_bytes,
            );
            workers.push(Worker {
                random: SmallRng::seed_from_u64(seed << 32 | index as u64),
                ..worker
            });
        }
        Ok(workers)
    }

    /// Takes the ledgers back from the workers.
    pub(super) fn disconnect(&mut self, workers: impl IntoIterator<Item = Worker>) {
        self.ledgers.extend(workers.into_iter().map(|worker| worker.ledger));
    }

    /// Reads every key and checks it against the ledgers.
    pub(super) async fn check(mut self, system: System) -> Result<DurabilityResult> {
        check(self.connect(|_| system, 0).await?).await
    }
}

/// Reads the keys of workers that have stopped writing, and checks them against their ledgers.
pub(super) async fn check(mut workers: Vec<Worker>) -> Result<DurabilityResult> {
    let Some(&Worker { system, value_bytes, .. }) = workers.first() else {
        return Err(anyhow!("there are no workers"));
    };
    let seen = try_join_all(workers.iter_mut().map(Worker::read_all)).await?;
    let ledgers: Vec<_> = workers.into_iter().map(|worker| worker.ledger).collect();

    let verdict = Ledger::judge(&ledgers, seen.into_iter().flatten().collect(), value_bytes);
    let verdict = verdict.map_err(|why| anyhow!(why))?;
    Ok(DurabilityResult {
        store: system.store().to_owned(),
        keys: verdict.counts.keys,
        acknowledged: ledgers.iter().map(|ledger| ledger.acknowledged).sum(),
        maybe: ledgers.iter().map(|ledger| ledger.maybe).sum(),
        lost: verdict.anomalies.len() as u64,
        verdict: verdict.to_string(),
    })
}

impl Worker {
    pub(super) fn new(system: System, store: Store, ledger: Ledger, value_bytes: usize) -> Self {
        Self { system, ledger, value_bytes, random: SmallRng::seed_from_u64(0), retries: 0, store }
    }

    /// Makes one attempt to write a new version of a key, and records the outcome in the ledger.
    pub(super) async fn try_write(&mut self, at: usize) -> Result<(), String> {
        let (key, version, tag) = self.ledger.next(at);
        match self.store.put(key, &Tagged::expand(&tag, self.value_bytes)).await {
            Put::Acknowledged => {
                self.ledger.acknowledge(at, version);
                Ok(())
            }
            Put::NotDone(why) => Err(why),
            Put::Maybe(why) => {
                self.ledger.record_unknown(at, version);
                Err(why)
            }
        }
    }

    /// Writes new versions of a key until a write is acknowledged.
    pub(super) async fn write(&mut self, at: usize) -> Result<()> {
        let mut last_error = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match self.try_write(at).await {
                Ok(()) => return Ok(()),
                Err(why) => last_error = why,
            }
            self.retries += 1;
            sleep(RETRY_PAUSE).await;
        }
        Err(anyhow!(
            "{} was not written in {ATTEMPTS_MAX} attempts: {last_error}",
            self.ledger.key(at)
        ))
    }

    /// Reads a key, retrying until the read succeeds.
    pub(super) async fn read(&mut self, key: &str) -> Result<Option<Vec<u8>>> {
        let mut last_error = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match self.store.get(key).await {
                Ok(found) => return Ok(found),
                Err(why) => last_error = why,
            }
            self.retries += 1;
            sleep(RETRY_PAUSE).await;
        }
        Err(anyhow!("{key} was not read in {ATTEMPTS_MAX} attempts: {last_error}"))
    }

    async fn write_all(&mut self) -> Result<()> {
        for at in 0..self.ledger.len() {
            self.write(at).await?;
        }
        Ok(())
    }

    async fn read_all(&mut self) -> Result<Vec<FinalRead>> {
        let mut seen = Vec::new();
        for at in 0..self.ledger.len() {
            let key = self.ledger.key(at).to_owned();
            seen.push(FinalRead { value: self.read(&key).await?, key });
        }
        Ok(seen)
    }
}
