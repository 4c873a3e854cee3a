//! Fills one store with a family's keys, and measures rows on them.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::pipeline::{Reply, exchange};
use super::rows::{Family, Row};
use super::template::{PLAIN_KEYS, Size, Template, Values};
use crate::loopback::Options;
use crate::loopback::process::precise_cpu_time;
use crate::loopback::store::Store;
use crate::loopback::system::System;

/// The maximum number of repetitions in a pipeline, and of elements in a request that fills a key.
const BATCH: usize = 500;
/// A row is repeated until it reaches one of these limits. The limit on the duration is generous,
/// because a slow sync must not end a row after a few repetitions.
const REPETITIONS_MAX: usize = 1_000;
const CPU_TIME_MAX: Duration = Duration::from_millis(30);
const DURATION_MAX: Duration = Duration::from_millis(500);
/// The time after the last reply during which the server's background work still counts.
const AFTERMATH: Duration = Duration::from_millis(20);
/// The time limit for one pipeline.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A store, and the connection that measures it. Dropping it kills the store.
pub(super) struct Subject {
    store: Store,
    stream: TcpStream,
    /// The names of the commands that the store has, in upper case.
    commands: BTreeSet<String>,
}

/// The result of repeating a row.
#[derive(Debug)]
pub(super) struct Sample {
    /// The server's CPU time per repetition.
    pub(super) cpu_us: f64,
    /// For each measured command, whether any of its replies had content.
    pub(super) has_content: Vec<bool>,
}

impl Subject {
    /// Starts an empty store.
    pub(super) fn start(system: System, options: &Options) -> Result<Subject> {
        let store = Store::start(system, &options.data, &options.programs)?;
        if !system.is_flin() {
            // A rewrite of the append-only file would be charged to whichever row triggers it.
            let no_rewrites = ["SET", "auto-aof-rewrite-percentage", "0"];
            redis::cmd("CONFIG").arg(&no_rewrites).exec(&mut store.connect()?)?;
        }

        let names: Vec<String> = redis::cmd("COMMAND").arg("LIST").query(&mut store.connect()?)?;
        let commands = names.iter().map(|name| name.to_uppercase()).collect();

        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, store.leader_port()?))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Subject { store, stream, commands })
    }

    /// Returns whether the store has all of these commands.
    pub(super) fn supports(&self, commands: &[Template]) -> bool {
        commands.iter().all(|command| self.commands.contains(command.name()))
    }

    /// Creates the keys of `family`.
    pub(super) fn fill(&self, family: &Family, size: Size) -> Result<()> {
        for command in &family.fill {
            self.run_fill(command, size).with_context(|| format!("`fill {}`", command.text))?;
        }
        self.store.await_idle()
    }

    fn run_fill(&self, command: &Template, size: Size) -> Result<()> {
        let count = |placeholder, count| if command.mentions(placeholder) { count } else { 1 };
        let elements = count('e', size.elements);
        let per_request = if command.repeats() { BATCH } else { 1 };
        let mut requests = Vec::new();
        let mut pending = 0;

        for key in 0..count('k', size.keys).max(count('K', PLAIN_KEYS)) {
            let values_of = |element| Values {
                keys: [key; 2],
                plain_keys: [key; 2],
                elements: [element; 2],
                ..Values::default()
            };
            let values: Vec<_> = (1..=elements).map(values_of).collect();

            for values in values.chunks(per_request) {
                command.encode(values, &mut requests)?;
                pending += 1;
                if pending == BATCH {
                    exchange(&self.stream, &requests, pending)?;
                    requests.clear();
                    pending = 0;
                }
            }
        }
        exchange(&self.stream, &requests, pending).map(drop)
    }

    /// Repeats a row in pipelines of growing length, so that a slow row stops early. Every store
    /// gets the same keys and elements for the same `seed`.
    pub(super) fn measure(&self, row: &Row, size: Size, seed: u64) -> Result<Sample> {
        let process = self.store.leader_process()?;
        let mut random = SmallRng::seed_from_u64(seed);
        let mut has_content = vec![false; row.measured.len()];
        let mut cpu = Duration::ZERO;
        let mut repetitions = 0;
        let mut length = 1;

        let began = Instant::now();
        while repetitions < REPETITIONS_MAX && cpu < CPU_TIME_MAX && began.elapsed() < DURATION_MAX
        {
            let mut batch: Vec<_> =
                (0..length).map(|_| Values::random(size, &mut random)).collect();
            if !row.preparation.is_empty() {
                let replies = self.send(&row.preparation, &batch)?;
                for (values, replies) in batch.iter_mut().zip(replies.chunks(row.preparation.len()))
                {
                    values.reply.clone_from(&replies[replies.len() - 1].parts);
                }
            }

            let before = precise_cpu_time(process)?;
            let replies = self.send(&row.measured, &batch)?;
            cpu += precise_cpu_time(process)? - before;

            for (index, reply) in replies.iter().enumerate() {
                has_content[index % row.measured.len()] |= reply.has_content;
            }
            repetitions += length;
            length = BATCH.min(length * 4);
        }

        let before = precise_cpu_time(process)?;
        sleep(AFTERMATH);
        cpu += precise_cpu_time(process)? - before;
        Ok(Sample { cpu_us: cpu.as_secs_f64() * 1e6 / repetitions as f64, has_content })
    }

    /// Sends `commands` once for each element of `batch`, all in one pipeline.
    fn send(&self, commands: &[Template], batch: &[Values]) -> Result<Vec<Reply>> {
        let mut requests = Vec::new();
        for values in batch.chunks(1) {
            for command in commands {
                command.encode(values, &mut requests)?;
            }
        }
        exchange(&self.stream, &requests, commands.len() * batch.len())
    }
}
