//! Measures whether a command's cost is independent of the key's size. Every single-element command
//! runs on a small and a large key, on a single Flin node and on Redis. The commands then run again
//! after many elements have been added and removed.
//!
//! One connection sends one request at a time. Each sample alternates between the stores and the
//! sizes, so a change in the host's speed affects all of them equally.

pub(super) mod collection;
mod report;

use std::ops::Range;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use flin_bench::report::{Host, Results as _, Spread, publish};
use rand::seq::SliceRandom as _;
use redis::{Connection, Value};

use self::collection::{COLLECTIONS, Collection, Key, batches};
use self::report::{Report, Row, Times};
use super::store::Store;
use super::system::System;

/// The number of elements in the small key.
const SMALL: u64 = 1_000;
/// How many times a command is timed on each key per requested round.
const SAMPLES_PER_ROUND: u32 = 15;

/// Options of `flin-bench elements`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The number of elements in the large key.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(SMALL..))]
    large: u64,
    /// The number of elements that are added to and removed from each key.
    #[arg(long, default_value_t = 1_000_000)]
    churn: u64,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a command is rejected or does not find its element.
pub(crate) fn run(options: &Options) -> Result<()> {
    let local = &options.local;
    local.prepare()?;
    let is_wanted =
        |collection: &&Collection| local.only.as_ref().is_none_or(|only| only == collection.name);
    let collections: Vec<_> = COLLECTIONS.iter().filter(is_wanted).collect();
    let names = COLLECTIONS.map(|collection| collection.name).join(", ");
    ensure!(!collections.is_empty(), "unknown data type; valid types are {names}");

    let start = |system| Store::start(system, &local.data, &local.programs);
    let stores = [start(System::FlinOne)?, start(System::RedisAlways)?];
    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: local.programs.versions()?.remove("Redis").unwrap_or_default(),
        sizes: [SMALL, options.large],
        churn: options.churn,
        samples: local.rounds * SAMPLES_PER_ROUND,
        rows: Vec::new(),
    };
    for collection in collections {
        let began = Instant::now();
        let rows = measure(collection, &stores, &report).context(collection.name)?;
        report.rows.extend(rows);
        println!("{}: {:.0} s", collection.name, began.elapsed().as_secs_f64());
    }
    stores.into_iter().try_for_each(Store::stop)?;

    if local.only.is_some() {
        println!("\n{}", report.section());
        return Ok(());
    }
    publish(&report, local.out.as_deref(), &local.page)
}

fn measure(collection: &Collection, stores: &[Store; 2], report: &Report) -> Result<Vec<Row>> {
    let [flin, redis] = stores;
    let [small, large] = report.sizes;
    let fill = |store, size| Subject::fill(collection, store, size);
    let mut subjects =
        [fill(flin, small)?, fill(flin, large)?, fill(redis, small)?, fill(redis, large)?];

    let fresh = time_all(collection, &mut subjects, report.samples)?;
    for subject in &mut subjects {
        subject.churn(report.churn)?;
    }
    let churned = time_all(collection, &mut subjects, report.samples)?;

    let row = |((command, fresh), (_, churned)): ((&str, _), _)| Row {
        command: command.to_owned(),
        fresh,
        churned,
    };
    Ok(fresh.into_iter().zip(churned).map(row).collect())
}

/// Returns the median times of each command. If a command appears in several sequences, its samples
/// are pooled.
fn time_all(
    collection: &Collection,
    subjects: &mut [Subject<'_>; 4],
    samples: u32,
) -> Result<Vec<(&'static str, Times)>> {
    let mut commands: Vec<(&str, [Vec<f64>; 4])> = Vec::new();
    for sequence in collection.sequences {
        for _ in 0..samples {
            // Shuffle the order, because a store that has just replied is faster than one that has
            // to wake up.
            let mut columns = [0, 1, 2, 3];
            columns.shuffle(&mut rand::rng());
            for column in columns {
                for (template, us) in sequence.iter().zip(subjects[column].time(sequence)?) {
                    let name = template.split(' ').next().unwrap_or_default();
                    let row = commands.iter().position(|(known, _)| *known == name).unwrap_or_else(
                        || {
                            commands.push((name, Default::default()));
                            commands.len() - 1
                        },
                    );
                    commands[row].1[column].push(us);
                }
            }
        }
    }
    subjects.iter_mut().try_for_each(Subject::ensure_full)?;

    let times = |samples: [Vec<f64>; 4]| {
        let [a, b, c, d] =
            samples.map(|us| Spread::of(us).map_or(0.0, |spread| spread.median.round()));
        Times { flin_us: [a, b], redis_us: [c, d] }
    };
    Ok(commands.into_iter().map(|(name, samples)| (name, times(samples))).collect())
}

/// One key in one store.
struct Subject<'a> {
    collection: &'a Collection,
    system: System,
    connection: Connection,
    key: Key,
}

impl<'a> Subject<'a> {
    fn fill(collection: &'a Collection, store: &Store, size: u64) -> Result<Self> {
        let mut connection = store.connect()?;
        let key =
            collection.fill(&mut connection, format!("{} of {size}", collection.name), size)?;
        if let Some(setup) = collection.setup {
            key.command(setup, 0, "").exec(&mut connection)?;
        }
        Ok(Subject { collection, system: store.system, connection, key })
    }

    /// Adds `count` new elements and removes the `count` oldest.
    fn churn(&mut self, count: u64) -> Result<()> {
        let Range { start, end } = self.key.elements;
        for (old, new) in batches(start..start + count).zip(batches(end..end + count)) {
            let mut requests = redis::pipe();
            (self.collection.add)(&mut requests, &self.key, new);
            (self.collection.remove)(&mut requests, &self.key, old);
            requests.exec(&mut self.connection)?;
        }
        self.key.elements = start + count..end + count;
        Ok(())
    }

    /// Runs a sequence on a random element, and returns each command's latency in microseconds.
    fn time(&mut self, sequence: &[&str]) -> Result<Vec<f64>> {
        let index = rand::random_range(0..self.key.len());
        let mut times = Vec::new();
        let mut text = String::new();
        for template in sequence {
            let command = self.key.command(template, index, &text);
            let began = Instant::now();
            let reply = command.query::<Value>(&mut self.connection);
            times.push(began.elapsed().as_secs_f64() * 1e6);

            let what = || format!("`{template}` on {}", self.system.title());
            let reply = reply.with_context(what)?;
            let first = reply.as_sequence().map_or(Some(&reply), <[Value]>::first);
            match first.filter(|first| **first != Value::Nil) {
                Some(Value::BulkString(bytes)) => text = String::from_utf8_lossy(bytes).into(),
                found => ensure!(found.is_some(), "{} found nothing", what()),
            }
        }
        Ok(times)
    }

    /// Checks that no sequence has lost elements. Otherwise the times would not be valid for a key
    /// of this size.
    fn ensure_full(&mut self) -> Result<()> {
        let Subject { collection, connection, key, .. } = self;
        let length: u64 = redis::cmd(collection.length).arg(&key.name).query(connection)?;
        ensure!(length >= key.len(), "only {length} elements are left in the {}", key.name);
        Ok(())
    }
}
