//! Topic and stream operations. A topic's shards are streams that are spread over several
//! partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::operation::{
    AssignedShard, EntryId, GroupDescription, Position, Producer, Read, Refusal, Reply, SHARDS_MAX,
    STREAM_LIMITS, Start, StartPosition, StreamRead, StreamSummary, StreamWrite, TopicGroupWrite,
    TopicRead, TopicWrite, Write, shard_key, split_shard,
};
use futures::future::{join_all, try_join_all};
use xxhash_rust::xxh3::xxh3_64;

use super::store::Store;
pub use crate::command::procedure::GroupMember;
use crate::command::procedure::Limits;

/// How far ahead of the node's clock a consumer group's position may be set. The tolerance exists
/// because the client's clock may be ahead.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The session timeout of a member that does not set one.
pub const SESSION_MS: u64 = 10_000;

/// The topics of a cluster.
pub struct Topics<S> {
    /// The store that holds each shard as a stream.
    pub store: S,
    /// The shard that the pipeline has already chosen to publish to, if any.
    pub chosen: Option<u32>,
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

impl Destination {
    fn stream(&self, shard: u32) -> Bytes {
        self.shards.map_or_else(|| self.key.clone(), |_| shard_key(&self.key, shard))
    }
}

/// An entry to be added.
#[derive(Clone)]
pub struct Entry {
    /// The entry's key. Entries with the same key go to the same shard, and a compacted topic keeps
    /// only the latest of them. If the key is empty, the entry may go to any shard.
    pub key: Bytes,
    /// Alternating field names and values.
    pub fields: Vec<Bytes>,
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

/// A description of a topic, or of a plain stream treated as a topic.
pub struct Topic {
    /// The values of [`STREAM_LIMITS`].
    pub limits: [u64; STREAM_LIMITS.len()],
    /// The key and size of each shard, ordered by shard number.
    pub shards: Vec<(Bytes, StreamSummary)>,
    /// Whether consumer groups are supported, which is true for a topic and false for a plain
    /// stream.
    pub has_consumer_groups: bool,
}

/// A topic's consumer group, with its lag in each shard.
pub struct ConsumerGroup {
    /// The group's members and positions.
    pub description: GroupDescription,
    /// The number of entries after the group's position, for each shard.
    pub lags: Vec<u64>,
}

impl<S: Store> Topics<S> {
    /// Creates a topic and its shards. Returns false if the topic already exists with the same
    /// number of shards. Existing shards keep their limits.
    pub async fn create(
        &self,
        name: &Bytes,
        shards: u32,
        limits: Limits,
    ) -> Result<bool, S::Error> {
        let write = TopicWrite::Create { shards };
        let created = self.store.write(Write::Topic { key: name.clone(), write }).await?;

        // Create the shards up front, so that publishing never has to create a shard while the
        // topic is being deleted.
        let complete = |shard| async move {
            let key = shard_key(name, shard);
            match self.summary(&key).await? {
                Some(_) => Ok(Reply::Ok),
                None => self.write_stream(key, StreamWrite::Limit(limits)).await,
            }
        };

        let is_new = created == Reply::Int(1);
        let completed = S::collect_step_results(join_all((0..shards).map(complete)).await);
        completed.map(|_| is_new).map_err(|error| S::error_after_steps(error, is_new))
    }

    /// Sets the given limits on every shard of a topic, or on a plain stream.
    pub async fn limit(&self, name: &Bytes, limits: Limits) -> Result<(), S::Error> {
        let (streams, is_topic) = self.streams(name).await?;
        if !is_topic && !self.exists(name).await? {
            return Err(Refusal::NoTopic.into());
        }
        let limit = |key| self.write_stream(key, StreamWrite::Limit(limits));
        S::collect_step_results(join_all(streams.into_iter().map(limit)).await).map(drop)
    }

    /// Describes the topic or stream with this name, if it exists.
    pub async fn describe(&self, name: &Bytes) -> Result<Option<Topic>, S::Error> {
        let (streams, has_consumer_groups) = self.streams(name).await?;
        let summaries = try_join_all(streams.iter().map(|key| self.summary(key))).await?;
        if !has_consumer_groups && summaries == [None] {
            return Ok(None);
        }

        let limits = summaries.iter().flatten().next_back().map(StreamSummary::limits);
        let shards = streams.into_iter().zip(summaries.into_iter().map(Option::unwrap_or_default));
        Ok(Some(Topic {
            limits: limits.unwrap_or_default(),
            shards: shards.collect(),
            has_consumer_groups,
        }))
    }

    /// Publishes entries, with one write per shard. If the call fails, some shards may still have
    /// received their entries.
    pub async fn publish(
        &self,
        name: &Bytes,
        entries: Vec<Entry>,
        producer: Option<Producer>,
    ) -> Result<Vec<Published>, S::Error> {
        self.publish_with(name, |to| self.append(to, entries.clone(), producer.clone())).await
    }

    /// Adds a batch to a stream or a shard.
    pub async fn publish_batch(
        &self,
        name: &Bytes,
        batch: Batch,
        producer: Option<Producer>,
    ) -> Result<PublishedBatch, S::Error> {
        self.publish_with(name, |to| self.append_batch(to, batch.clone(), producer.clone())).await
    }

    /// Resolves `name` to a destination and calls `append` with it.
    ///
    /// A pipeline, or a client that knows the topic's shards, names a shard directly. In that case
    /// the topic does not have to be read, and a shard that was deleted along with its topic is not
    /// recreated.
    async fn publish_with<T, F: Future<Output = Result<T, S::Error>>>(
        &self,
        name: &Bytes,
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
        // While a topic is being deleted, publishing must not create a new stream under its name.
        if shards.is_none() && !self.exists(name).await? && self.exists(&shard_key(name, 0)).await?
        {
            return Err(Refusal::NoTopic.into());
        }
        append(Destination { key: name.clone(), shards, if_present: shards.is_some() }).await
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
        producer: Option<Producer>,
    ) -> Result<Vec<Published>, S::Error> {
        let turn = to.shards.map_or(0, |_| next_turn(&to.key, producer.as_ref()));
        let mut parts: BTreeMap<u32, ShardEntries> = BTreeMap::new();
        for (position, Entry { key, fields }) in entries.into_iter().enumerate() {
            let part = parts.entry(shard_of(&key, turn, to.shards.unwrap_or(1))).or_default();
            part.positions.push(position);
            part.entries.push((key, fields));
        }

        let mut places = Vec::new();
        let mut writes = Vec::new();
        for (shard, ShardEntries { positions, entries }) in parts {
            let key = to.stream(shard);
            let producer = producer.clone();
            let if_present = to.if_present;
            places.push((key.clone(), positions));
            let write = StreamWrite::Append { entries, producer, if_present };
            writes.push(self.write_stream(key, write));
        }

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

    /// Deletes a topic and its shards, or a plain stream. Returns false if neither exists.
    pub async fn delete(&self, name: &Bytes) -> Result<bool, S::Error> {
        let Some(topic) = self.describe(name).await? else { return Ok(false) };
        let delete = |key: &Bytes| self.store.write(Write::Delete { keys: vec![key.clone()] });
        // Delete the topic's key last, so that a retry can still find the remaining shards.
        if topic.has_consumer_groups {
            S::collect_step_results(
                join_all(topic.shards.iter().map(|(key, _)| delete(key))).await,
            )?;
        }
        Ok(delete(name)
            .await
            .map_err(|error| S::error_after_steps(error, topic.has_consumer_groups))?
            == Reply::Int(1))
    }

    /// Adds a member to a consumer group, or renews its session. Returns the shards assigned to the
    /// member.
    pub async fn join(
        &self,
        topic: &Bytes,
        membership: GroupMember,
    ) -> Result<Vec<AssignedShard>, S::Error> {
        let GroupMember { group, member, session_ms, start } = membership;
        let join = |start| TopicGroupWrite::Join { member: member.clone(), session_ms, start };
        if start == StartPosition::Now {
            // Only a new consumer group needs each shard's last id, so try without them first.
            match self.change(topic, &group, join(None)).await {
                Err(error) if S::as_rejection(&error) == Some(Refusal::NoGroup) => {}
                result => return Ok(result?.parse()?),
            }
        }
        let start = self.resolve_start(topic, start).await?;
        Ok(self.change(topic, &group, join(Some(start))).await?.parse()?)
    }

    /// Moves the position of a consumer group that has no members.
    pub async fn seek(
        &self,
        topic: &Bytes,
        group: &Bytes,
        start: StartPosition,
    ) -> Result<(), S::Error> {
        let start = self.resolve_start(topic, start).await?;
        self.change(topic, group, TopicGroupWrite::Seek { start }).await.map(drop)
    }

    /// Applies a write to a consumer group. The group's state is stored in the topic's partition.
    pub async fn change(
        &self,
        topic: &Bytes,
        group: &Bytes,
        write: TopicGroupWrite,
    ) -> Result<Reply, S::Error> {
        let write = TopicWrite::Group { name: group.clone(), write };
        self.store.write(Write::Topic { key: topic.clone(), write }).await
    }

    /// Commits a consumer group's read positions. Rejects a position beyond the end of its shard.
    pub async fn commit(
        &self,
        topic: &Bytes,
        group: &Bytes,
        positions: Vec<Position>,
    ) -> Result<Reply, S::Error> {
        let is_checked =
            |position: &&Position| position.id != EntryId::default() && position.shard < SHARDS_MAX;
        let shards: BTreeSet<_> =
            positions.iter().filter(is_checked).map(|position| position.shard).collect();
        let ends =
            self.last_ids(shards.iter().map(|shard| shard_key(topic, *shard)).collect()).await?;
        let ends: BTreeMap<_, _> = shards.into_iter().zip(ends).collect();
        let mut beyond = positions.clone();
        beyond.retain(|position| ends.get(&position.shard).is_some_and(|end| position.id > *end));

        // A position beyond the end is not an error in two cases. Either the member has lost the
        // shard, in which case the reply says so, or a seek has already put the group at that
        // position.
        if !beyond.is_empty() {
            let unmoved = |position: &Position| Position {
                id: EntryId::default(),
                release: false,
                ..*position
            };
            let probe = TopicGroupWrite::Commit { positions: beyond.iter().map(unmoved).collect() };
            let is_owner: Vec<bool> = self.change(topic, group, probe).await?.parse()?;
            if is_owner.contains(&true) {
                let stored = self.positions(topic, Some(group.clone())).await?.remove(0).shards;
                let moves = |position: &Position| {
                    stored.get(position.shard as usize).map(|shard| shard.position)
                        != Some(position.id)
                };
                if beyond
                    .iter()
                    .zip(is_owner)
                    .any(|(position, is_owner)| is_owner && moves(position))
                {
                    return Err(Refusal::PositionBeyondEnd.into());
                }
            }
        }

        self.change(topic, group, TopicGroupWrite::Commit { positions }).await
    }

    /// Resolves `since` to a start position in every shard. Each shard reports its own last id,
    /// because the shards' clocks differ.
    async fn resolve_start(&self, topic: &Bytes, since: StartPosition) -> Result<Start, S::Error> {
        if let StartPosition::After(id) = since
            && id.ms <= self.store.now().0 + CLOCK_TOLERANCE_MS
        {
            return Ok(Start::After(id));
        }
        let ends = self.last_ids(self.streams(topic).await?.0).await?;
        match since {
            StartPosition::Now => Ok(Start::AfterEach(ends)),
            StartPosition::After(id) if ends.iter().any(|end| id <= *end) => Ok(Start::After(id)),
            StartPosition::After(_) => Err(Refusal::PositionBeyondEnd.into()),
        }
    }

    /// Returns the last id of each stream.
    async fn last_ids(&self, streams: Vec<Bytes>) -> Result<Vec<EntryId>, S::Error> {
        let last = |key| self.store.read_committed(Read::Stream { key, read: StreamRead::Last });
        let ends = try_join_all(streams.into_iter().map(last)).await?;
        Ok(ends.into_iter().map(Reply::parse).collect::<Result<_, _>>()?)
    }

    /// Returns the same as [`Topics::groups`] but without the lags, which require a read of every
    /// shard.
    pub async fn positions(
        &self,
        topic: &Bytes,
        name: Option<Bytes>,
    ) -> Result<Vec<GroupDescription>, S::Error> {
        let key = topic.clone();
        let is_one = name.is_some();
        let read = name.map_or(TopicRead::Groups, |name| TopicRead::Group { name });
        let reply = self.store.read(Read::Topic { key, read }).await?;
        Ok(if is_one { vec![reply.parse()?] } else { reply.parse()? })
    }

    /// Returns all consumer groups of a topic, or only the group called `name`.
    pub async fn groups(
        &self,
        topic: &Bytes,
        name: Option<Bytes>,
    ) -> Result<Vec<ConsumerGroup>, S::Error> {
        let groups = self.positions(topic, name).await?;
        let shards = groups.first().map_or(0, |group| group.shards.len());
        let lags = (0..shards).map(|shard| {
            let key = shard_key(topic, u32::try_from(shard).unwrap_or(u32::MAX));
            let behind = groups.iter().map(|group| {
                let id = group.shards[shard].position;
                Read::Stream { key: key.clone(), read: StreamRead::Behind { id } }
            });
            self.store.read_all(behind.collect())
        });
        let lags = join_all(lags).await;

        let without_lags = |description| ConsumerGroup { description, lags: Vec::new() };
        let mut groups: Vec<_> = groups.into_iter().map(without_lags).collect();
        for shard_lags in lags {
            for (group, lag) in groups.iter_mut().zip(shard_lags?) {
                group.lags.push(lag.parse()?);
            }
        }
        Ok(groups)
    }

    /// Returns the number of shards, or `None` if `name` is not a topic.
    pub async fn shards(&self, name: &Bytes) -> Result<Option<u32>, S::Error> {
        let read = Read::Topic { key: name.clone(), read: TopicRead::Shards };
        Ok(self.store.read_committed(read).await?.parse()?)
    }

    /// Returns the streams that `name` refers to, and whether they are the shards of a topic.
    pub async fn streams(&self, name: &Bytes) -> Result<(Vec<Bytes>, bool), S::Error> {
        Ok(match self.shards(name).await? {
            Some(count) => ((0..count).map(|shard| shard_key(name, shard)).collect(), true),
            None => (vec![name.clone()], false),
        })
    }

    async fn summary(&self, key: &Bytes) -> Result<Option<StreamSummary>, S::Error> {
        let read = Read::Stream { key: key.clone(), read: StreamRead::Summary };
        Ok(self.store.read(read).await?.parse()?)
    }

    async fn write_stream(&self, key: Bytes, write: StreamWrite) -> Result<Reply, S::Error> {
        self.store.write(Write::Stream { key, write }).await
    }

    async fn exists(&self, key: &Bytes) -> Result<bool, S::Error> {
        Ok(self.store.read_committed(Read::Exists { keys: vec![key.clone()] }).await?
            == Reply::Int(1))
    }
}
