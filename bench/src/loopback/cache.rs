//! Compares the `allkeys-lru` hit rate of a single Flin node, Redis and an exact LRU cache. All
//! three replay the same trace and store the same number of bytes.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use flin_bench::report::{Host, Results, Section, Table, publish};
use rand::distr::Distribution as _;
use rand::distr::weighted::WeightedIndex;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use redis::Connection;
use serde::{Deserialize, Serialize};

use super::Options;
use super::store::Store;
use super::system::System;

const KEYS: usize = 100_000;
const LIMIT_BYTES: usize = 128 << 20;
/// The same exponent that YCSB uses.
const ZIPF_EXPONENT: f64 = 0.99;
/// The minimum and maximum value size. Sizes are distributed log-uniformly between them.
const VALUE_BYTES: [f64; 2] = [100.0, 100_000.0];
/// The number of requests per pipeline.
const BATCH: usize = 16;
/// The number of requests per phase. All phases but the last warm up the caches.
const PHASE_REQUESTS: usize = 80_000;
const PHASES: usize = 3;

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    redis: String,
    /// The number of hits in the last phase, and the total size of keys and values after it, for
    /// Flin, Redis and the exact LRU cache.
    caches: [(usize, usize); 3],
}

#[derive(Default)]
struct ExactLru {
    last_uses: BTreeMap<usize, usize>,
    by_last_use: BTreeMap<usize, usize>,
    now: usize,
    bytes: usize,
}

impl ExactLru {
    fn note_use(&mut self, key: usize, sizes: &[usize]) {
        self.now += 1;
        match self.last_uses.insert(key, self.now) {
            Some(earlier) => _ = self.by_last_use.remove(&earlier),
            None => self.bytes += name(key).len() + sizes[key],
        }
        self.by_last_use.insert(self.now, key);
        while self.bytes > LIMIT_BYTES
            && let Some((_, oldest)) = self.by_last_use.pop_first()
        {
            self.last_uses.remove(&oldest);
            self.bytes -= name(oldest).len() + sizes[oldest];
        }
    }
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a request fails.
pub(crate) fn run(local: &Options) -> Result<()> {
    local.prepare()?;
    ensure!(local.only.is_none(), "this benchmark does not support --only");
    let mut programs = local.programs.clone();
    programs.node_flags =
        vec![format!("--evict-above-bytes={LIMIT_BYTES}"), "--eviction-policy=allkeys-lru".into()];
    let start = |system| Store::start(system, &local.data, &programs);
    let stores = [start(System::FlinOne)?, start(System::RedisEverySecond)?];
    let mut flin = stores[0].connect()?;
    let mut redis = stores[1].connect()?;

    let random = &mut SmallRng::seed_from_u64(1);
    let [min_bytes, max_bytes] = VALUE_BYTES;
    let sizes: Vec<_> = (0..KEYS)
        .map(|_| (min_bytes * (max_bytes / min_bytes).powf(random.random())) as usize)
        .collect();
    let zipf = WeightedIndex::new((1..=KEYS).map(|rank| (rank as f64).powf(-ZIPF_EXPONENT)))?;

    let mut exact = ExactLru::default();
    let mut maxmemory = LIMIT_BYTES;
    let mut caches = [(0, 0); 3];
    for _ in 0..PHASES {
        let settings =
            ("appendonly", "no", "maxmemory-policy", "allkeys-lru", "maxmemory", maxmemory);
        redis::cmd("CONFIG").arg("SET").arg(settings).exec(&mut redis)?;

        let mut hits = [0; 3];
        for _ in 0..PHASE_REQUESTS / BATCH {
            let keys: Vec<_> = (0..BATCH).map(|_| zipf.sample(random)).collect();
            hits[0] += get_or_set(&mut flin, &keys, &sizes)?;
            hits[1] += get_or_set(&mut redis, &keys, &sizes)?;
            hits[2] += keys.iter().filter(|key| exact.last_uses.contains_key(key)).count();
            keys.iter().for_each(|key| exact.note_use(*key, &sizes));
        }

        let bytes =
            [stored_bytes(&mut flin, &sizes)?, stored_bytes(&mut redis, &sizes)?, exact.bytes];
        caches = [0, 1, 2].map(|cache| (hits[cache], bytes[cache]));
        // Redis also counts allocator overhead against its limit, so adjust the limit until Redis
        // stores as many bytes as Flin.
        maxmemory = maxmemory * bytes[0] / bytes[1];
    }

    let flin = env!("CARGO_PKG_VERSION").to_owned();
    let redis = programs.versions()?.remove("Redis").unwrap_or_default();
    let report = Report { host: Host::read()?, flin, redis, caches };
    stores.into_iter().try_for_each(Store::stop)?;
    publish(&report, local.out.as_deref(), &local.page)
}

fn name(key: usize) -> String {
    format!("page:{key}")
}

/// Reads `keys`, sets the missing ones, and returns the number of hits.
fn get_or_set(connection: &mut Connection, keys: &[usize], sizes: &[usize]) -> Result<usize> {
    let mut gets = redis::pipe();
    let mut sets = redis::pipe();
    keys.iter().for_each(|key| _ = gets.get(name(*key)));
    let values: Vec<Option<Vec<u8>>> = gets.query(connection)?;
    for (key, _) in keys.iter().zip(&values).filter(|(_, value)| value.is_none()) {
        sets.set(name(*key), vec![b'x'; sizes[*key]]);
    }
    if !sets.is_empty() {
        sets.exec(connection)?;
    }
    Ok(values.iter().flatten().count())
}

/// Returns the total size of the cached keys and values. It only lists the keys, which does not
/// count as an access.
fn stored_bytes(connection: &mut Connection, sizes: &[usize]) -> Result<usize> {
    let names: Vec<String> = redis::cmd("KEYS").arg("page:*").query(connection)?;
    names.iter().map(|name| Ok(name.len() + sizes[name["page:".len()..].parse::<usize>()?])).sum()
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --cache";

    fn section(&self) -> Section {
        let Report { host, flin, redis, caches } = self;
        let mut table = Table::new(&["cache"], &["hit rate", "MiB stored"]);
        for (title, (hits, bytes)) in ["Flin, one node", "Redis", "exact LRU"].iter().zip(caches) {
            let percent = 100.0 * *hits as f64 / PHASE_REQUESTS as f64;
            let mib = *bytes as f64 / f64::from(1 << 20);
            table.row(&[title], [format!("{percent:.1}%"), format!("{mib:.1}")]);
        }

        let mut section = Section::new(host.describe(&format!("Flin {flin}, Redis {redis}")));
        section.push(format!("The hit rate is measured over {PHASE_REQUESTS} requests."));
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_hit_rates() {
        flin_bench::report::assert_page_shows::<Report>("cache.json");
    }
}
