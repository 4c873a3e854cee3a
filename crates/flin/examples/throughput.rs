//! Compares Flin with plain RocksDB: the same work on the same machine, in turns, with four threads
//! and 1 KiB values.
//!
//! ```text
//! cargo run --release -p flin --example throughput -- [relaxed|fsync] [rounds]
//! ```
//! Both have the same memory and the same durability: with `relaxed` writes are left to the
//! operating system, with `fsync` they are on the disk on return. Each round begins with an empty
//! directory. The program prints the medians of all rounds.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use flin::{Batch, Durability, Flin, Options};
use flin_baseline::RocksBaseline;
use flin_engine::rocks::RocksOptions;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};

const THREADS: u64 = 4;
const VALUE_BYTES: usize = 1 << 10;
const BATCH: u64 = 100;

/// Keys of each thread that are read again and again.
const HOT_KEYS: u64 = 1_000;

type Key = [u8; 16];

/// The measured operations.
trait Store: Sync {
    fn get(&self, key: &Key) -> Result<bool>;
    fn get_all(&self, keys: &[Key]) -> Result<bool>;
    fn set(&self, key: &Key, value: &[u8]) -> Result<()>;
    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()>;
    fn delete(&self, key: &Key) -> Result<()>;
}

impl Store for Flin {
    fn get(&self, key: &Key) -> Result<bool> {
        Ok(Flin::get(self, key)?.is_some())
    }

    fn get_all(&self, keys: &[Key]) -> Result<bool> {
        Ok(self.get_many(keys)?.iter().all(Option::is_some))
    }

    fn set(&self, key: &Key, value: &[u8]) -> Result<()> {
        Ok(Flin::set(self, key, value)?)
    }

    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        let mut batch = Batch::new();
        for key in keys {
            batch.set(key, value);
        }
        Ok(self.write(batch)?)
    }

    fn delete(&self, key: &Key) -> Result<()> {
        Ok(Flin::delete(self, key).map(drop)?)
    }
}

impl Store for RocksBaseline {
    fn get(&self, key: &Key) -> Result<bool> {
        Ok(RocksBaseline::get(self, key)?.is_some())
    }

    fn get_all(&self, keys: &[Key]) -> Result<bool> {
        keys.iter().try_fold(true, |all, key| Ok(all & Store::get(self, key)?))
    }

    fn set(&self, key: &Key, value: &[u8]) -> Result<()> {
        Ok(self.write([(&key[..], Some(value))])?)
    }

    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        Ok(self.write(keys.iter().map(|key| (&key[..], Some(value))))?)
    }

    fn delete(&self, key: &Key) -> Result<()> {
        Ok(self.write([(&key[..], None)])?)
    }
}

/// Keys per second by workload.
type Figures = BTreeMap<&'static str, Vec<f64>>;

/// Runs every workload once, with `count` keys for each thread.
fn measure(store: &dyn Store, count: u64, figures: &mut Figures) -> Result<()> {
    let mut value = vec![0; VALUE_BYTES];
    SmallRng::seed_from_u64(1).fill_bytes(&mut value);
    let value = &value[..];
    let hot = |random: &mut SmallRng| random.random_range(0..HOT_KEYS.min(count));
    let require = |found| if found { Ok(()) } else { anyhow::bail!("a key is missing") };

    let mut time =
        |name, keys: u64, work: &(dyn Fn(u64, u64, &mut SmallRng) -> Result<()> + Sync)| {
            let begun = Instant::now();
            thread::scope(|scope| {
                let worker = |thread| {
                    let mut random = SmallRng::seed_from_u64(thread);
                    (0..count / keys).try_for_each(|number| work(thread, number, &mut random))
                };
                let workers: Vec<_> =
                    (0..THREADS).map(|thread| scope.spawn(move || worker(thread))).collect();
                workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
            })?;
            let rate = (THREADS * count) as f64 / begun.elapsed().as_secs_f64();
            figures.entry(name).or_default().push(rate);
            anyhow::Ok(())
        };
    time("E1 set", 1, &|thread, number, _| store.set(&key(thread, number), value))?;
    time("E2 get", 1, &|thread, _, random| require(store.get(&key(thread, hot(random)))?))?;
    time("E3 70% get, 30% set", 1, &|thread, _, random| {
        let key = key(thread, hot(random));
        if random.random_ratio(7, 10) { require(store.get(&key)?) } else { store.set(&key, value) }
    })?;
    time("E4 delete", 1, &|thread, number, _| store.delete(&key(thread, number)))?;
    let batch = |thread, number| -> Vec<Key> {
        (number * BATCH..(number + 1) * BATCH).map(|number| key(thread, number)).collect()
    };
    time("E5 set, batches of 100", BATCH, &|thread, number, _| {
        store.set_all(&batch(thread, number), value)
    })?;
    time("E5 get, batches of 100", BATCH, &|thread, number, _| {
        require(store.get_all(&batch(thread, number))?)
    })
}

fn key(thread: u64, number: u64) -> Key {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&thread.to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

fn open(flin: bool, path: &Path, sync: bool) -> Result<Box<dyn Store>> {
    if flin {
        let durability = if sync { Durability::Fsync } else { Durability::Relaxed };
        return Ok(Box::new(Options::new().durability(durability).open(path)?));
    }
    Ok(Box::new(RocksBaseline::open(path, &RocksOptions::default(), sync)?))
}

fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let durability = arguments.next().unwrap_or_else(|| "relaxed".to_owned());
    ensure!(
        ["relaxed", "fsync"].contains(&&*durability),
        "`{durability}` is neither relaxed nor fsync"
    );
    let rounds: usize = arguments.next().map_or(Ok(5), |text| text.parse()).context("rounds")?;
    ensure!(rounds > 0, "no rounds, no figures");
    let sync = durability == "fsync";
    let count = if sync { 2_000 } else { 50_000 };

    let mut figures = [Figures::new(), Figures::new()];
    for round in 0..rounds {
        // They also take turns in being first.
        for subject in [round % 2, (round + 1) % 2] {
            let directory = tempfile::tempdir_in(".")?;
            let store = open(subject == 0, &directory.path().join("data"), sync)?;
            measure(&*store, count, &mut figures[subject])?;
        }
    }
    println!("| {durability}, keys/s | Flin | RocksDB alone | Flin to RocksDB |");
    println!("|---|---:|---:|---:|");
    for (name, flin) in &figures[0] {
        let (flin, baseline) = (median(flin), median(&figures[1][name]));
        println!("| {name} | {flin:.0} | {baseline:.0} | {:.2}x |", flin / baseline);
    }
    Ok(())
}
