//! The workloads that run against both stores.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use flin::{Durability, Options};
use flin_baseline::RocksBaseline;
use indexmap::IndexMap;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};

use crate::store::{Key, Store};

const THREADS: u64 = 4;
const VALUE_BYTES: usize = 1 << 10;
const BATCH: u64 = 100;
/// The number of keys that each thread reads repeatedly.
const HOT_KEYS: u64 = 1_000;
/// The number of reads that each thread performs in the random-key workloads.
const RANDOM_GETS: u64 = 50_000;
/// A time to live that is longer than any run.
const TTL: Duration = Duration::from_secs(3_600);

/// The results of all rounds, by measurement name, in the order of measurement.
pub type Figures = IndexMap<&'static str, Vec<f64>>;

/// One benchmark round for one store.
pub struct Round<'a> {
    /// Whether the store is Flin, as opposed to plain RocksDB.
    pub is_flin: bool,
    pub directory: &'a Path,
    pub figures: &'a mut Figures,
}

impl Round<'_> {
    /// Opens the store. If `sync` is set, writes are on disk when they return.
    pub fn open(&self, sync: bool) -> Result<Box<dyn Store>> {
        let path = self.directory.join("data");
        if !self.is_flin {
            return Ok(Box::new(RocksBaseline::open(&path, sync)?));
        }

        let durability = if sync { Durability::Fsync } else { Durability::Relaxed };
        Ok(Box::new(Options::new().durability(durability).open(path)?))
    }

    /// Opens the store, sets one of 100 small keys, and closes the store again. This is repeated
    /// `runs` times for each durability level.
    pub fn short_runs(&mut self, runs: u64) -> Result<()> {
        for (name, sync) in
            [("open, set and close, fsync", true), ("open, set and close, relaxed", false)]
        {
            let begun = Instant::now();
            for run in 0..runs {
                self.open(sync)?.set(&key(0, run % 100), &run.to_be_bytes())?;
            }
            self.figures.entry(name).or_default().push(runs as f64 / begun.elapsed().as_secs_f64());
        }
        Ok(())
    }

    /// Runs the workloads with ascending keys. Each thread uses `count` keys, which all have the
    /// same value.
    pub fn ascending(&mut self, store: &dyn Store, count: u64) -> Result<()> {
        let value = &random_value(&mut SmallRng::seed_from_u64(1));
        let hot = |random: &mut SmallRng| random.random_range(0..HOT_KEYS.min(count));

        self.time("set", count, 1, |thread, number, _| store.set(&key(thread, number), value))?;
        self.time("get", count, 1, |thread, _, random| {
            require(store.get(&key(thread, hot(random)))?)
        })?;
        self.time("70% get, 30% set", count, 1, |thread, _, random| {
            let key = key(thread, hot(random));
            if random.random_ratio(7, 10) {
                require(store.get(&key)?)
            } else {
                store.set(&key, value)
            }
        })?;
        self.time("delete", count, 1, |thread, number, _| store.delete(&key(thread, number)))?;

        let batch = |thread, number| -> Vec<Key> {
            (number * BATCH..(number + 1) * BATCH).map(|number| key(thread, number)).collect()
        };
        self.time("set, batches of 100", count, BATCH, |thread, number, _| {
            store.set_all(&batch(thread, number), value)
        })?;
        self.time("get, batches of 100", count, BATCH, |thread, number, _| {
            require(store.get_all(&batch(thread, number))?)
        })?;
        self.time("set with an expiry", count, 1, |thread, number, _| {
            store.set_with_ttl(&key(THREADS + thread, number), value, TTL)
        })
    }

    /// Runs the workloads with random keys and incompressible values. Each thread writes `count`
    /// keys and then performs `overwrites` overwrites.
    pub fn random(&mut self, store: &dyn Store, count: u64, overwrites: u64) -> Result<()> {
        let any = |thread, random: &mut SmallRng| random_key(thread, random.random_range(0..count));

        self.time("set", count, 1, |thread, number, random| {
            store.set(&random_key(thread, number), &random_value(random))
        })?;

        let directory = self.directory;
        let peak_bytes = AtomicU64::new(0);
        self.time("overwrite", overwrites, 1, |thread, number, random| {
            if number % 5_000 == 0 {
                peak_bytes.fetch_max(file_bytes(directory), Ordering::Relaxed);
            }
            store.set(&any(thread, random), &random_value(random))
        })?;
        let live_bytes = THREADS * count * (size_of::<Key>() + VALUE_BYTES) as u64;
        let files = peak_bytes.into_inner() as f64 / live_bytes as f64;
        self.figures.entry("files, in % of the live data").or_default().push(100.0 * files);

        self.time("get", RANDOM_GETS, 1, |thread, _, random| {
            require(store.get(&any(thread, random))?)
        })
    }

    /// Records the throughput in keys per second while each thread processes `count` keys,
    /// `at_once` keys per call to `work`.
    fn time(
        &mut self,
        name: &'static str,
        count: u64,
        at_once: u64,
        work: impl Fn(u64, u64, &mut SmallRng) -> Result<()> + Sync,
    ) -> Result<()> {
        // Use a different seed for each workload. Otherwise reads would follow the order of the
        // preceding writes.
        let seed: u64 = name.bytes().map(u64::from).sum();
        let worker = &|thread| {
            let mut random = SmallRng::seed_from_u64(seed * THREADS + thread);
            (0..count / at_once).try_for_each(|number| work(thread, number, &mut random))
        };

        let begun = Instant::now();
        thread::scope(|scope| {
            let workers: Vec<_> =
                (0..THREADS).map(|thread| scope.spawn(move || worker(thread))).collect();
            workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
        })?;
        let rate = (THREADS * count) as f64 / begun.elapsed().as_secs_f64();
        self.figures.entry(name).or_default().push(rate);
        Ok(())
    }
}

fn require(is_found: bool) -> Result<()> {
    ensure!(is_found, "a key is missing");
    Ok(())
}

fn key(thread: u64, number: u64) -> Key {
    (u128::from(thread) << 64 | u128::from(number)).to_be_bytes()
}

fn random_key(thread: u64, number: u64) -> Key {
    SmallRng::seed_from_u64(number * THREADS + thread).random()
}

fn random_value(random: &mut SmallRng) -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    random.fill_bytes(&mut value);
    value
}

/// Returns the total size of all files under `directory`. The store may delete files during the
/// traversal.
fn file_bytes(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => file_bytes(&entry.path()),
        metadata => metadata.map_or(0, |file| file.len()),
    };
    entries.map(size).sum()
}
