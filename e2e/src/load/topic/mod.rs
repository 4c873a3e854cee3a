//! `flin-e2e load topic`: publishers that each add one entry after the other to a topic, while a
//! group of consumers reads all of them. The latency is that of publishing; entries that no
//! consumer has read in the end count as misses.

mod log;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use flin_load::ValuePool;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::log::{Consumer, Publisher};
use super::closed_loop::{Requester, Response};
use super::messaging::{MessagingOptions, until_accepted};
use super::{REQUEST_TIMEOUT, bench};

/// How many keys entries have: those of one key stay in order.
const KEYS: u32 = 1_000;
/// The pause between two checks whether everything was read.
const PAUSE: Duration = Duration::from_millis(10);

/// Options of `load topic`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    common: MessagingOptions,
    /// How many parts the topic has.
    #[arg(long, default_value_t = 8)]
    shards: u32,
    /// How many consumers share them.
    #[arg(long, default_value_t = 3)]
    consumers: u32,
    /// How many entries are published at once; what is counted are entries.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    together: u32,
    /// Publish text, which can be compressed, and not random bytes.
    #[arg(long)]
    text: bool,
}

/// A publisher and its values.
struct TopicWorker {
    publisher: Publisher,
    pool: ValuePool,
    rng: SmallRng,
    together: u32,
}

/// Creates a topic, measures, and prints the figures as JSON.
///
/// # Errors
/// When the topic cannot be created or joined.
pub(super) async fn run(
    Options { common, shards, consumers, together, text }: Options,
) -> Result<()> {
    ensure!(common.connections > 0 && shards > 0, "there are publishers and shards");
    // A new topic, because the consumers of an earlier load did not leave their group.
    let name = format!("topic-{:08x}", SmallRng::from_os_rng().random::<u32>());
    let failed = |why: String| anyhow!("{name}: {why}");
    let mut workers = Vec::new();
    for (number, member) in common.members(common.connections) {
        let mut publisher = Publisher::new(&member, &name, shards).await.map_err(failed)?;
        if number == 0 {
            until_accepted(async || publisher.create(consumers).await).await.map_err(failed)?;
        }
        let pool = if text { text_pool } else { ValuePool::new }(common.value_size);
        workers.push(TopicWorker { publisher, pool, rng: SmallRng::from_os_rng(), together });
    }
    let read = Arc::<AtomicU64>::default();
    let mut at_work = JoinSet::new();
    for (number, member) in common.members(consumers) {
        let consumer = Consumer::join(&member, &name, number).await.map_err(failed)?;
        at_work.spawn(consumer.read(Arc::clone(&read)));
    }
    let mut load = bench(workers, common.seconds).await?;
    load.all.answered *= u64::from(together);
    load.answered_before *= u64::from(together);
    load.all.per_second *= f64::from(together);
    let published = load.all.answered + load.answered_before;
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    while read.load(Ordering::Relaxed) < published && Instant::now() < deadline {
        sleep(PAUSE).await;
    }
    load.misses += published.saturating_sub(read.load(Ordering::Relaxed));
    println!("{}", serde_json::to_string(&load)?);
    Ok(())
}

/// A pool of words, which can be compressed.
fn text_pool(value_bytes: usize) -> ValuePool {
    /// LZ4 halves a text that has so many different words.
    const WORDS: usize = 256;

    let mut rng = SmallRng::from_os_rng();
    let mut word = |_| -> Vec<u8> {
        let length = rng.random_range(3..10);
        (0..length).map(|_| rng.random_range(b'a'..=b'z')).chain([b' ']).collect()
    };
    let words: Vec<_> = (0..WORDS).map(&mut word).collect();

    let bytes = std::iter::repeat_with(|| &words[rng.random_range(0..WORDS)]).flatten();
    ValuePool::of(bytes.copied(), value_bytes)
}

impl Requester for TopicWorker {
    type Error = String;

    async fn request(&mut self) -> Result<Response, String> {
        let entry = |_| (self.rng.random_range(0..KEYS), self.pool.value(&mut self.rng));
        let entries: Vec<_> = (0..self.together).map(entry).collect();
        self.publisher.publish(&entries).await.map(|()| Response::Written)
    }
}
