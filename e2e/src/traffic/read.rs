//! The reader, which reads every key once and retries each read until it succeeds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use flin_bench::client::{Answer, Client, Reply as _, Topology, Value};
use flin_check::{Read, Record};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::recorder::{Clock, print_records, with_progress};
use super::{KeyOptions, Options, Tagged};

/// How long to wait after a failed read.
const PAUSE: Duration = Duration::from_millis(50);

/// Reads all keys over all connections and prints the history.
///
/// # Errors
/// Fails if a key cannot be read within the time limit, or if a read is rejected.
pub(super) async fn run(options: Options) -> Result<()> {
    let done = Arc::new(AtomicU64::new(0));
    let topology = Arc::new(Topology::default());
    let target = options.target.target();
    let clock = Clock::since(options.keys.epoch_us);
    let deadline = Instant::now() + Duration::from_secs(options.keys.seconds_max);

    let mut readers = JoinSet::new();
    for connection in 0..options.keys.connections {
        let mut client = Client::new(Arc::clone(&target), Arc::clone(&topology));
        let keys = options.keys.clone();
        let done = Arc::clone(&done);
        readers.spawn(async move {
            let mut records = Vec::<Record>::new();
            for key in keys.share(connection) {
                match read_until_answered(&mut client, &keys, key, clock, deadline).await {
                    Ok(read) => records.push(read.into()),
                    Err(problem) => return (records, Some(problem)),
                }
                done.fetch_add(1, Ordering::Relaxed);
            }
            (records, None)
        });
    }
    let readers = with_progress(&done, readers.join_all()).await;

    let mut problems = Vec::new();
    for (records, problem) in readers {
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

async fn read_until_answered(
    client: &mut Client,
    keys: &KeyOptions,
    key: u32,
    clock: Clock,
    deadline: Instant,
) -> Result<Read, String> {
    let name = keys.name(key);
    loop {
        let from = clock.now_us();
        let answer = client.attempt(name.as_bytes(), &[b"GET", name.as_bytes()]).await;
        let to = clock.now_us();
        let why = match answer {
            Answer::Done(Value::Nil) => return Ok(Read { key: name, value: None, from, to }),
            Answer::Done(value) => {
                let seen = value.bytes().unwrap_or_default();
                let value = Some(Tagged::recognize(seen, keys.value_bytes));
                return Ok(Read { key: name, value, from, to });
            }
            Answer::Refused(why) => return Err(format!("reading {name} was rejected: {why}")),
            Answer::NotDone(why) | Answer::Unknown(why) => why,
        };
        if Instant::now() > deadline {
            return Err(format!("reading {name} timed out: {why}"));
        }
        tokio::time::sleep(PAUSE).await;
    }
}
