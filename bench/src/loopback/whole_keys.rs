//! Measures whether a command on an entire large key blocks other clients. Each command that
//! removes, stores or copies a key runs on three Flin nodes and on Redis, while another client
//! increments a different key.

use std::fs::{File, read_to_string};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use flin_bench::report::{Host, Results, Section, Table, publish};
use redis::{Connection, Value};
use serde::{Deserialize, Serialize};

use super::disk::sync_page;
use super::elections;
use super::elements::collection::COLLECTIONS;
use super::store::Store;
use super::system::System;

/// The other client's pause between requests. It keeps sending for `AFTERMATH` after the measured
/// command has returned.
const PAUSE: Duration = Duration::from_millis(1);
const AFTERMATH: Duration = Duration::from_millis(300);
/// The pause between the syncs that probe the disk's latency.
const SYNC_PAUSE: Duration = Duration::from_millis(20);
/// The amount of data that pushes everything else out of the row cache.
const PADDING_BYTES: usize = 16 << 20;

/// The sequence of commands for each data type. The first command works on the key `a`, and each
/// later one on what the earlier ones left behind. The keys `a` and `b` are in different
/// partitions. `all` stands for the number of elements, `tenth` for a tenth of that, and `payload`
/// for the last reply to `DUMP`.
const SEQUENCES: [(&str, &str); 9] = [
    ("set", "SPOP a tenth"),
    ("sorted set", "ZREMRANGEBYRANK a 1 tenth"),
    (
        "stream",
        "XGROUP CREATE a readers 0; XREADGROUP GROUP readers one COUNT tenth STREAMS a >; XGROUP \
         DESTROY a readers",
    ),
    (
        "set",
        "COPY a b; DEL a; SUNIONSTORE a b; UNLINK b; SINTERSTORE b a a; SET a text; SDIFFSTORE a b \
         none; PEXPIRE b 1; DUMP a; RESTORE b 0 payload; RENAME b a; SORT a STORE b; SPOP a all",
    ),
    (
        "sorted set",
        "ZUNIONSTORE b 1 a; ZREMRANGEBYRANK a 0 -1; ZINTERSTORE a 1 b; ZREMRANGEBYSCORE b -inf \
         +inf; ZDIFFSTORE b 2 a none; ZRANGESTORE a b 0 -1; GEOSEARCHSTORE b a FROMMEMBER 1 \
         BYRADIUS 100 km; ZPOPMIN a all; DEL b",
    ),
    ("hash", "COPY a b; RENAME b a; MOVE a 1; FLUSHALL"),
    ("list", "COPY a b; LTRIM a 1 0; COPY b a; LPOP a all; DEL b"),
    ("stream", "COPY a b; XTRIM a MAXLEN 0; DEL b"),
    (
        "string",
        "SETBIT a 200000000 1; BITOP NOT b a; COPY b a REPLACE; DUMP b; RESTORE a 0 payload \
         REPLACE; DEL a",
    ),
];

/// Options of `flin-bench whole-keys`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The number of elements in each key.
    #[arg(long, default_value_t = 1_000_000)]
    elements: u64,
}

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    redis: String,
    elements: u64,
    elections: usize,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Row {
    kind: String,
    command: String,
    /// Flin's times right after the keys were written.
    fresh: Times,
    /// Flin's times after the keys were flushed to RocksDB.
    flushed: Times,
    redis: Times,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Times {
    command_ms: u64,
    /// The other client's longest wait.
    wait_ms: u64,
    /// The longest concurrent sync of a small file on the same disk. No durable write can be
    /// faster.
    #[serde(default)]
    sync_ms: u64,
}

/// Runs the benchmark, prints the table and writes the result files.
///
/// # Errors
/// Fails if a command is rejected, or if the stores return different counts.
pub(crate) fn run(Options { local, elements }: &Options) -> Result<()> {
    local.prepare()?;
    let mut programs = local.programs.clone();
    programs.node_flags = vec![format!("--log-level={}", elections::LOG_LEVEL)];
    let start = |system| Store::start(system, &local.data, &programs);
    let flin = start(System::FlinThree)?;
    let redis = start(System::RedisEverySecond)?;

    let mut rows = Vec::new();
    let is_wanted = |kind: &str| local.only.as_ref().is_none_or(|only| only == kind);
    for (kind, sequence) in SEQUENCES.into_iter().filter(|(kind, _)| is_wanted(kind)) {
        let commands: Vec<_> = sequence.split(';').map(str::trim).collect();
        let measure = |store, flushes| measure(store, (kind, *elements), &commands, flushes);
        let fresh = measure(&flin, false)?;
        let flushed = measure(&flin, true)?;
        for (at, (redis, count)) in measure(&redis, false)?.into_iter().enumerate() {
            let kind = kind.to_owned();
            let command = commands[at].to_owned();
            ensure!(
                [fresh[at].1, flushed[at].1] == [count; 2],
                "`{command}` returned different counts in Flin and Redis"
            );
            rows.push(Row { kind, command, fresh: fresh[at].0, flushed: flushed[at].0, redis });
        }
    }
    ensure!(!rows.is_empty(), "unknown data type");

    let log_of = |node| read_to_string(flin.folder().join(format!("nodes/node-{node}.log")));
    let logs = (0..3).map(log_of).collect::<Result<Vec<_>, _>>().context("read the logs")?;
    ensure!(logs.iter().all(|log| elections::shows_roles(log)), "a node logged no role changes");
    let report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: programs.versions()?.remove("Redis").unwrap_or_default(),
        elements: *elements,
        elections: logs.iter().map(|log| elections::unplanned(log).len()).sum(),
        rows,
    };
    [flin, redis].into_iter().try_for_each(Store::stop)?;
    if local.only.is_some() {
        println!("\n{}", report.section());
        return Ok(());
    }
    publish(&report, local.out.as_deref(), &local.page)
}

/// Runs the commands, and returns each one's times and the count or length that it returned.
fn measure(
    store: &Store,
    (kind, elements): (&str, u64),
    commands: &[&str],
    flushes: bool,
) -> Result<Vec<(Times, i64)>> {
    let mut connection = store.connect()?;
    let mut other = store.connect()?;
    connection.set_read_timeout(None)?;
    redis::cmd("FLUSHALL").exec(&mut connection)?;
    let collection =
        COLLECTIONS.iter().find(|candidate| candidate.name == kind).context("unknown data type")?;
    collection.fill(&mut connection, "a".to_owned(), elements)?;

    let probe = File::create(store.folder().join("probe"))?;
    let mut results = Vec::new();
    let mut payload = Vec::new();
    for words in commands {
        if flushes {
            store.fill("padding:", (PADDING_BYTES >> 14) as u32, 1 << 14)?;
            store.await_idle()?;
        }
        let mut command = redis::Cmd::new();
        for word in words.split(' ') {
            match word {
                "all" => command.arg(elements),
                "tenth" => command.arg(elements / 10),
                "payload" => command.arg(&payload),
                word => command.arg(word),
            };
        }

        let (times, reply) =
            run_alongside_counter(&mut other, &probe, || Ok(command.query(&mut connection)?))
                .with_context(|| format!("`{words}` on {}", store.system.title()))?;
        println!("{kind}, {}: `{words}`: {times:?}", store.system.title());
        results.push(match reply {
            Value::Int(count) => (times, count),
            Value::Array(items) => (times, items.len() as i64),
            Value::BulkString(bytes) => {
                payload = bytes;
                (times, 0)
            }
            _ => (times, 0),
        });
    }
    Ok(results)
}

fn run_alongside_counter(
    other: &mut Connection,
    probe: &File,
    command: impl FnOnce() -> Result<Value>,
) -> Result<(Times, Value)> {
    let is_over = AtomicBool::new(false);
    let longest_ms = |pause, step: &mut dyn FnMut() -> Result<()>| {
        let mut longest = Duration::ZERO;
        while !is_over.load(Relaxed) {
            let began = Instant::now();
            step()?;
            longest = longest.max(began.elapsed());
            sleep(pause);
        }
        anyhow::Ok(longest.as_millis() as u64)
    };
    let mut increment = || Ok(redis::cmd("INCR").arg("counter").exec(other)?);
    let mut sync = || Ok(sync_page(probe)?);
    scope(|scope| {
        let counter = scope.spawn(|| longest_ms(PAUSE, &mut increment));
        let disk = scope.spawn(|| longest_ms(SYNC_PAUSE, &mut sync));
        let began = Instant::now();
        let reply = command();
        let command_ms = began.elapsed().as_millis() as u64;
        sleep(AFTERMATH);
        is_over.store(true, Relaxed);

        let [wait_ms, sync_ms] = [counter, disk].map(|thread| thread.join().expect("no panic"));
        Ok((Times { command_ms, wait_ms: wait_ms?, sync_ms: sync_ms? }, reply?))
    })
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --whole-keys";

    fn section(&self) -> Section {
        let Report { host, flin, redis, elements, elections, rows } = self;
        let mut table = Table::new(
            &["type", "command"],
            &["wait, fresh", "wait, flushed", "wait in Redis", "time in Flin", "time in Redis"],
        );
        for Row { kind, command, fresh, flushed, redis } in rows {
            let words = if command.starts_with("XGROUP") { 2 } else { 1 };
            let name = command.split(' ').take(words).collect::<Vec<_>>().join(" ");
            let part = if command.contains("tenth") { " of a tenth" } else { "" };
            let flin_ms = fresh.command_ms.max(flushed.command_ms);
            let figures =
                [fresh.wait_ms, flushed.wait_ms, redis.wait_ms, flin_ms, redis.command_ms];
            table.row(&[kind, &format!("`{name}`{part}")], figures.map(|ms| ms.to_string()));
        }

        let mut section = Section::new(host.describe(&format!("Flin {flin}, Redis {redis}")));
        section.push(format!(
            "Each key has {elements} elements, and all times are in milliseconds. The commands \
     caused {elections} leader elections."
        ));
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_waits() {
        flin_bench::report::assert_page_shows::<Report>("whole-keys.json");
    }
}
