//! Publishes entries to a topic or a stream, and chooses the shard for each entry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::operation::{Producer, Refusal, StreamWrite, Write, shard_key, split_shard};
use futures::future::join_all;
use xxhash_rust::xxh3::xxh3_64;

use super::store::Store;
use super::topics::Topics;
pub use crate::command::procedure::Entry;

/// The maximum number of entries in one request.
pub const ENTRIES_MAX: usize = 10_000;

/// The options of a request to publish.
#[derive(Default)]
pub struct PublishOptions {
    /// The producer, if it may retry the request.
    pub producer: Option<Producer>,
    /// Whether to reject an unknown name instead of creating a stream.
    pub must_exist: bool,
    /// Whether entries without a key are spread over all shards instead of going to a single one.
    pub spreads: bool,
}

/// The stream or topic to which entries are published.
struct Destination {
    key: Bytes,
    /// The number of shards, or `None` if the key is a single stream.
    shards: Option<u32>,
    /// Whether the destination's streams must already exist.
    if_present: bool,
}

/// Returns the round-robin number that selects the shard for entries without a key. If there is a
/// `producer`, its sequence number is used, so that a retry reaches the shard that remembers that
/// number.
pub fn next_turn(topic: &[u8], producer: Option<&Producer>) -> u64 {
    /// Round-robin counters, indexed by a hash of the topic. With a single counter, a client that
    /// alternates between two topics would reach only every other shard of each.
    static TURNS: [AtomicU64; 1_024] = [const { AtomicU64::new(0) }; 1_024];

    let round_robin =
        || TURNS[xxh3_64(topic) as usize % TURNS.len()].fetch_add(1, Ordering::Relaxed);
    producer.map_or_else(round_robin, |producer| producer.sequence)
}

/// Returns the shard for an entry with this `key`. If the key is empty, `turn` selects the shard.
pub fn shard_of(key: &[u8], turn: u64, shards: u32) -> u32 {
    // The CRC that maps keys to hash slots would leave some shards empty when keys are similar, as
    // numeric keys are.
    let number = if key.is_empty() { turn } else { xxh3_64(key) };
    (number % u64::from(shards)) as u32
}

impl PublishOptions {
    /// Returns the round-robin number for the request's first entry without a key.
    fn first_turn(&self, topic: &[u8]) -> u64 {
        let turn = next_turn(topic, self.producer.as_ref());
        match &self.producer {
            // Without the name, the first request of every producer would start at the same shard.
            Some(producer) if self.spreads => turn.wrapping_add(xxh3_64(&producer.name)),
            _ => turn,
        }
    }
}

impl Destination {
    fn stream(&self, shard: u32) -> Bytes {
        self.shards.map_or_else(|| self.key.clone(), |_| shard_key(&self.key, shard))
    }
}

/// The entries of a request that go to one shard, with their positions in the request.
#[derive(Default)]
struct ShardEntries {
    positions: Vec<usize>,
    /// The key and the fields of each entry.
    entries: Vec<(Bytes, Vec<Bytes>)>,
}

/// The location of a published entry.
pub struct Published {
    /// The key of the shard.
    pub stream: Bytes,
    /// The entry's id, or `None` if the producer had already published the entry.
    pub id: Option<Bytes>,
}

/// The location of a published batch of entries.
pub struct PublishedBatch {
    /// The key of the shard.
    pub stream: Bytes,
    /// The ids of the first and last entries, between which all ids are consecutive. `None` if the
    /// producer had already published the batch.
    pub ids: Option<[Bytes; 2]>,
}

impl<S: Store> Topics<S> {
    /// Publishes entries, with one write per shard. If the call fails, some shards may still have
    /// received their entries.
    pub async fn publish(
        &self,
        name: &Bytes,
        entries: Vec<Entry>,
        options: &PublishOptions,
    ) -> Result<Vec<Published>, S::Error> {
        self.publish_with(name, options, |to| self.append(to, entries.clone(), options)).await
    }

    /// Adds a batch to a stream or a shard.
    pub async fn publish_batch(
        &self,
        name: &Bytes,
        batch: Batch,
        options: &PublishOptions,
    ) -> Result<PublishedBatch, S::Error> {
        let append = |to| self.append_batch(to, batch.clone(), options.producer.clone());
        self.publish_with(name, options, append).await
    }

    /// Resolves `name` to a destination and calls `append` with it.
    ///
    /// A pipeline, or a client that knows the topic's shards, names a shard directly. In that case
    /// the topic does not have to be read, and a shard that was deleted along with its topic is not
    /// recreated.
    async fn publish_with<T, F: Future<Output = Result<T, S::Error>>>(
        &self,
        name: &Bytes,
        options: &PublishOptions,
        append: impl Fn(Destination) -> F,
    ) -> Result<T, S::Error> {
        let chosen = self.chosen.map(|shard| shard_key(name, shard));
        if let Some(key) = chosen.or_else(|| split_shard(name).map(|_| name.clone())) {
            let result = append(Destination { key, shards: None, if_present: true }).await;
            match result.as_ref().err().and_then(S::as_rejection) {
                // The name only looks like a shard's name, and may belong to a topic.
                Some(Refusal::WrongType) => {}
                Some(Refusal::NoTopic) if self.chosen.is_some() => {}
                _ => return result,
            }
        }

        let shards = self.shards(name).await?;
        let if_present = shards.is_some() || options.must_exist;
        // While a topic is being deleted, publishing must not create a new stream under its name.
        if !if_present && !self.exists(name).await? && self.exists(&shard_key(name, 0)).await? {
            return Err(Refusal::NoTopic.into());
        }
        append(Destination { key: name.clone(), shards, if_present }).await
    }

    async fn append_batch(
        &self,
        to: Destination,
        batch: Batch,
        producer: Option<Producer>,
    ) -> Result<PublishedBatch, S::Error> {
        if to.shards.is_some_and(|shards| shards > 1) {
            return Err(Refusal::BatchNeedsShard.into());
        }
        let write = StreamWrite::AppendBatch { batch, producer, if_present: to.if_present };
        let stream = to.stream(0);
        let reply = self.write_stream(stream.clone(), write).await?;
        let ids = reply.parse::<Option<Vec<Bytes>>>()?.and_then(|ids| ids.try_into().ok());
        Ok(PublishedBatch { stream, ids })
    }

    /// Adds each entry to the stream that its key selects.
    async fn append(
        &self,
        to: Destination,
        entries: Vec<Entry>,
        options: &PublishOptions,
    ) -> Result<Vec<Published>, S::Error> {
        let mut turn = to.shards.map_or(0, |_| options.first_turn(&to.key));
        let mut parts: BTreeMap<u32, ShardEntries> = BTreeMap::new();
        for (position, Entry { key, fields }) in entries.into_iter().enumerate() {
            let part = parts.entry(shard_of(&key, turn, to.shards.unwrap_or(1))).or_default();
            turn = turn.wrapping_add(u64::from(options.spreads && key.is_empty()));
            part.positions.push(position);
            part.entries.push((key, fields));
        }

        let mut places = Vec::new();
        let mut writes = Vec::new();
        for (shard, ShardEntries { positions, entries }) in parts {
            let key = to.stream(shard);
            let producer = options.producer.clone();
            let if_present = to.if_present;
            places.push((key.clone(), positions));
            let write = StreamWrite::Append { entries, producer, if_present };
            writes.push(Write::Stream { key, write });
        }

        // Reject an invalid entry before any shard has received its entries.
        writes.iter().try_for_each(Write::check)?;
        let writes = writes.into_iter().map(|write| self.store.write(write));
        let replies = S::collect_step_results(join_all(writes).await)?;

        // Return the results in the order of the request.
        let mut placed = Vec::new();
        for ((stream, places), reply) in places.into_iter().zip(replies) {
            let mut ids = reply.parse::<Option<Vec<Bytes>>>()?.unwrap_or_default().into_iter();
            for position in places {
                placed.push((position, Published { stream: stream.clone(), id: ids.next() }));
            }
        }
        placed.sort_unstable_by_key(|(position, _)| *position);
        Ok(placed.into_iter().map(|(_, place)| place).collect())
    }
}
