//! Measures reading and setting one field of a JSON document on three nodes, relative to the same
//! access to a hash with the same fields.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use flin_bench::report::{Host, Results, Section, Spread, Table, publish};
use serde::{Deserialize, Serialize};

use super::Generator;
use crate::loopback::store::Store;
use crate::loopback::system::System;

/// The sizes of the documents in KiB, each with the number of documents.
const SIZES: [(usize, u32); 3] = [(1, 1_000), (100, 100), (1_024, 10)];
/// The length of a field's value. A field takes 64 bytes with its name and punctuation.
const VALUE_BYTES: usize = 49;
const FIELDS_PER_KIB: usize = 16;
const CONNECTIONS: u32 = 64;

/// Options of `flin-bench json`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: crate::loopback::Options,
    /// The load generator of Redis.
    #[arg(long, default_value = "redis-benchmark")]
    redis_benchmark: PathBuf,
}

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    rounds: Vec<Round>,
}

/// One measurement of a command.
#[derive(Debug, Serialize, Deserialize)]
struct Round {
    kibibytes: usize,
    command: String,
    per_second: f64,
    /// The CPU time of all nodes per request.
    cpu_us: f64,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a command is rejected.
pub(crate) fn run(Options { local, redis_benchmark }: &Options) -> Result<()> {
    local.prepare()?;
    ensure!(local.only.is_none(), "this benchmark has no --only");
    let store = Store::start(System::FlinThree, &local.data, &local.programs)?;

    let mut rounds = Vec::new();
    for (kibibytes, keys) in SIZES {
        let fields = kibibytes * FIELDS_PER_KIB;
        fill(&store, keys, fields)?;

        let field = field_name(fields / 2);
        let path = format!("$.{field}");
        let value = "y".repeat(VALUE_BYTES);
        let quoted = format!("\"{value}\"");
        let commands: [&[&str]; 4] = [
            &["HGET", "hash:__rand_int__", &field],
            &["JSON.GET", "json:__rand_int__", &path],
            &["HSET", "hash:__rand_int__", &field, &value],
            &["JSON.SET", "json:__rand_int__", &path, &quoted],
        ];

        let generator = Generator { redis_benchmark, connections: CONNECTIONS, pipeline: 1, keys };
        for command in (0..local.rounds).flat_map(|_| commands) {
            let sample = generator.measure(&store, command, local.seconds)?;
            let command = command[0].to_owned();
            println!("{kibibytes} KiB, {command}: {:.0} per second", sample.per_second);
            rounds.push(Round {
                kibibytes,
                command,
                per_second: sample.per_second,
                cpu_us: sample.cpu_us,
            });
        }
    }
    store.stop()?;

    let report = Report { host: Host::read()?, flin: env!("CARGO_PKG_VERSION").to_owned(), rounds };
    publish(&report, local.out.as_deref(), &local.page)
}

fn field_name(number: usize) -> String {
    format!("f{number:08}")
}

/// Replaces the store's contents with `keys` documents and `keys` hashes.
fn fill(store: &Store, keys: u32, fields: usize) -> Result<()> {
    let value = "x".repeat(VALUE_BYTES);
    let pairs: Vec<_> = (0..fields).map(|number| (field_name(number), &value)).collect();
    let members: Vec<_> = pairs.iter().map(|(name, value)| format!("{name:?}:{value:?}")).collect();
    let document = format!("{{{}}}", members.join(","));

    let mut connection = store.connect()?;
    redis::cmd("FLUSHALL").exec(&mut connection)?;
    for key in 0..keys {
        let mut pipeline = redis::pipe();
        pipeline.cmd("HSET").arg(format!("hash:{key:012}")).arg(&pairs);
        pipeline.cmd("JSON.SET").arg(format!("json:{key:012}")).arg("$").arg(&document);
        pipeline.exec(&mut connection).context("store the documents")?;
    }
    store.await_idle()
}

impl Report {
    fn median(&self, kibibytes: usize, command: &str, figure: fn(&Round) -> f64) -> f64 {
        let is_wanted = |round: &&Round| round.kibibytes == kibibytes && round.command == command;
        let spread = Spread::of(self.rounds.iter().filter(is_wanted).map(figure));
        spread.map_or(f64::NAN, |spread| spread.median)
    }
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --json";

    fn section(&self) -> Section {
        let mut table = Table::new(
            &["document", "command"],
            &["per second", "relative to a hash", "CPU µs per request", "CPU µs for a hash"],
        );
        for (kibibytes, _) in SIZES {
            for commands @ [command, _] in [["JSON.GET", "HGET"], ["JSON.SET", "HSET"]] {
                let medians = |figure| commands.map(|name| self.median(kibibytes, name, figure));
                let [rate, hash_rate] = medians(|round| round.per_second);
                let [cpu_us, hash_cpu_us] = medians(|round| round.cpu_us);
                table.row(
                    &[&format!("{kibibytes} KiB"), &format!("`{command}`")],
                    [
                        format!("{rate:.0}"),
                        format!("{:.2}x", rate / hash_rate),
                        format!("{cpu_us:.1}"),
                        format!("{hash_cpu_us:.1}"),
                    ],
                );
            }
        }

        let mut section = Section::new(self.host.describe(&format!("Flin {}", self.flin)));
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_rates() {
        flin_bench::report::assert_page_shows::<Report>("json.json");
    }
}
