//! `flin-bench load topic` runs publishers that each add entries to a topic one after another,
//! while a consumer group reads all entries. The reported latency is the publish latency. Entries
//! that no consumer has read by the end count as misses.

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

/// The number of distinct entry keys. Entries with the same key stay in order.
const KEYS: u32 = 1_000;
/// The interval at which to check whether all entries have been read.
const PAUSE: Duration = Duration::from_millis(10);

/// The options of `load topic`.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    common: MessagingOptions,
    /// The number of shards in the topic.
    #[arg(long, default_value_t = 8)]
    shards: u32,
    /// The number of consumers that share the shards.
    #[arg(long, default_value_t = 3)]
    consumers: u32,
    /// The number of entries published in one batch. The results count entries, not batches.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    together: u32,
    /// Publish compressible text instead of random bytes.
    #[arg(long)]
    text: bool,
}

/// A publisher and its source of values.
struct TopicWorker {
    publisher: Publisher,
    pool: ValuePool,
    rng: SmallRng,
    together: u32,
}

/// Creates a topic, measures it, and prints the results as JSON.
///
/// # Errors
/// Fails if the topic cannot be created or a consumer cannot join.
pub(super) async fn run(
    Options { common, shards, consumers, together, text }: Options,
) -> Result<()> {
    ensure!(
        common.connections > 0 && shards > 0,
        "at least one publisher and one shard are required"
    );
    // Use a new topic, because the consumers of an earlier run never left their group.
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
    let mut consumer_tasks = JoinSet::new();
    for (number, member) in common.members(consumers) {
        let consumer = Consumer::join(&member, &name, number).await.map_err(failed)?;
        consumer_tasks.spawn(consumer.read(Arc::clone(&read)));
    }

    let mut load = bench(workers, common.seconds).await?;
    load.all.answered *= u64::from(together);
    load.answered_before *= u64::from(together);
    load.all.per_second *= f64::from(together);

    // Give the consumers time to catch up before counting unread entries as misses.
    let published = load.all.answered + load.answered_before;
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    while read.load(Ordering::Relaxed) < published && Instant::now() < deadline {
        sleep(PAUSE).await;
    }
    load.misses += published.saturating_sub(read.load(Ordering::Relaxed));
    println!("{}", serde_json::to_string(&load)?);
    Ok(())
}

/// Returns a pool of compressible values made up of words.
fn text_pool(value_bytes: usize) -> ValuePool {
    /// The number of distinct words. With this many, LZ4 compresses the text to half its size.
    const WORDS: usize = 256;

    let mut rng = SmallRng::from_os_rng();
    let mut word = |_| -> Vec<u8> {
        let length = rng.random_range(3..10);
        (0..length).map(|_| rng.random_range(b'a'..=b'z')).chain([b' ']).collect()
    };
    let words: Vec<_> = (0..WORDS).map(&mut word).collect();

    let bytes = std::iter::repeat_with(|| &words[rng.random_range(0..WORDS)]).flatten();
    ValuePool::from_bytes(bytes.copied(), value_bytes)
}

impl Requester for TopicWorker {
    type Error = String;

    async fn request(&mut self) -> Result<Response, String> {
        let entry = |_| (self.rng.random_range(0..KEYS), self.pool.value(&mut self.rng));
        let entries: Vec<_> = (0..self.together).map(entry).collect();
        self.publisher.publish(&entries).await.map(|()| Response::Written)
    }
}
