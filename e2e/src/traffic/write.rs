//! The writer, which writes every key until the write is acknowledged and records every attempt.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use flin_bench::client::{Answer, Client, Topology};
use flin_check::{Outcome, Record, Write};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::recorder::{Clock, print_records, with_progress};
use super::{KeyOptions, Options, Tagged};

/// How long to wait after an attempt that definitely failed.
const PAUSE: Duration = Duration::from_millis(50);
/// The number of keys that are written between two overwrites of an earlier key. A lost overwrite
/// shows up as an old value.
const OVERWRITE_EVERY: usize = 10;
/// The number of keys that are written between two removals of an earlier key. A lost removal makes
/// the key reappear.
const REMOVE_EVERY: usize = 25;
/// The distance, in keys, from the current key back to the key that is overwritten or removed.
const LOOK_BACK: usize = 7;

/// Writes all keys from all connections and prints the history.
///
/// # Errors
/// Fails if a key is not acknowledged within the time limit, or if a write is rejected.
pub(super) async fn run(options: Options) -> Result<()> {
    let done = Arc::new(AtomicU64::new(0));
    let topology = Arc::new(Topology::default());
    let target = options.target.target();
    let clock = Clock::since(options.keys.epoch_us);
    let deadline = Instant::now() + Duration::from_secs(options.keys.seconds_max);

    let mut writers = JoinSet::new();
    for connection in 0..options.keys.connections {
        let client = Client::new(Arc::clone(&target), Arc::clone(&topology));
        let keys = options.keys.clone();
        let done = Arc::clone(&done);
        let writer = Writer { client, keys, clock, deadline, done, records: Vec::new() };
        writers.spawn(writer.run(connection));
    }
    let writers = with_progress(&done, writers.join_all()).await;

    let mut problems = Vec::new();
    for (records, problem) in writers {
        print_records(&records);
        problems.extend(problem);
    }
    match problems.first() {
        Some(first) => {
            bail!("{} connections gave up; the first error was: {first}", problems.len())
        }
        None => Ok(()),
    }
}

/// A connection that sequentially writes its own share of the keys.
struct Writer {
    client: Client,
    keys: KeyOptions,
    clock: Clock,
    deadline: Instant,
    done: Arc<AtomicU64>,
    records: Vec<Record>,
}

impl Writer {
    async fn run(mut self, connection: u32) -> (Vec<Record>, Option<String>) {
        let problem = self.write_all(connection).await.err();
        (self.records, problem)
    }

    async fn write_all(&mut self, connection: u32) -> Result<(), String> {
        let share: Vec<u32> = self.keys.share(connection).collect();
        let mut versions = vec![0_u32; share.len()];
        for (index, key) in share.iter().enumerate() {
            self.until_acknowledged(*key, &mut versions[index], false).await?;
            self.done.fetch_add(1, Ordering::Relaxed);

            let Some(earlier) = index.checked_sub(LOOK_BACK) else { continue };
            if index % OVERWRITE_EVERY == 0 {
                self.until_acknowledged(share[earlier], &mut versions[earlier], false).await?;
            }
            if index % REMOVE_EVERY == 1 {
                self.until_acknowledged(share[earlier], &mut versions[earlier], true).await?;
            }
        }
        Ok(())
    }

    /// Writes or removes a key until an attempt is acknowledged. Each attempt writes a new value,
    /// so that the history can tell the attempts apart.
    async fn until_acknowledged(
        &mut self,
        key: u32,
        version: &mut u32,
        removes: bool,
    ) -> Result<(), String> {
        loop {
            let tag = format!("{key}.{version}");
            *version += 1;
            let (outcome, why) = self.attempt(key, (!removes).then_some(tag)).await?;
            match outcome {
                Outcome::Acknowledged => return Ok(()),
                _ if Instant::now() > self.deadline => {
                    return Err(format!(
                        "{} was not acknowledged in time: {why}",
                        self.keys.name(key)
                    ));
                }
                Outcome::Failed => tokio::time::sleep(PAUSE).await,
                Outcome::Unknown => {}
            }
        }
    }

    async fn attempt(
        &mut self,
        key: u32,
        tag: Option<String>,
    ) -> Result<(Outcome, String), String> {
        let name = self.keys.name(key);
        let from = self.clock.now_us();
        let answer = match &tag {
            Some(tag) => {
                let value = Tagged::expand(tag, self.keys.value_bytes);
                self.client.attempt(name.as_bytes(), &[b"SET", name.as_bytes(), &value]).await
            }
            None => self.client.attempt(name.as_bytes(), &[b"DEL", name.as_bytes()]).await,
        };
        let to = self.clock.now_us();

        let (outcome, why) = match answer {
            Answer::Done(_) => (Outcome::Acknowledged, String::new()),
            Answer::Unknown(why) => (Outcome::Unknown, why),
            Answer::NotDone(why) => (Outcome::Failed, why),
            Answer::Refused(why) => return Err(format!("{name} was rejected: {why}")),
        };
        self.records.push(Write { key: name, value: tag, from, to, outcome }.into());
        Ok((outcome, why))
    }
}
