//! Topics and streams. The shards of a topic are streams in several partitions.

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

/// How far ahead of the node's clock a group may be set, because that of its client may be.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The session timeout of a member that does not set one.
pub const SESSION_MS: u64 = 10_000;

/// The topics of a cluster.
pub struct Topics<S> {
    /// Where their shards are streams.
    pub store: S,
    /// The shard that a pipeline has chosen for a publication.
    pub chosen: Option<u32>,
}

/// Where entries are published.
struct Destination {
    key: Bytes,
    /// `None`: the key is a single stream.
    shards: Option<u32>,
    /// Whether its streams must exist already.
    if_present: bool,
}

/// The shard of entries without a key. A retry has to reach the one that remembers the sequence
/// number of its `producer`.
pub fn next_turn(topic: &[u8], producer: Option<&Producer>) -> u64 {
    /// With one counter for all topics, a client that alternates between two would reach only every
    /// other shard of each.
    static TURNS: [AtomicU64; 1_024] = [const { AtomicU64::new(0) }; 1_024];

    let round_robin =
        || TURNS[xxh3_64(topic) as usize % TURNS.len()].fetch_add(1, Ordering::Relaxed);
    producer.map_or_else(round_robin, |producer| producer.sequence)
}

/// The shard of an entry with this `key`, or without one in this `turn`.
pub fn shard_of(key: &[u8], turn: u64, shards: u32) -> u32 {
    // The CRC that assigns keys to hash slots would leave shards empty where keys are similar, such
    // as numbers.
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
    /// Entries with the same key go to the same shard, and a compacted topic keeps the last of
    /// them. Empty: any shard.
    pub key: Bytes,
    /// Fields and values in turn.
    pub fields: Vec<Bytes>,
}

/// The entries of a request that go to one shard, with their positions in the request.
#[derive(Default)]
struct ShardEntries {
    positions: Vec<usize>,
    /// The key of each, and its fields.
    entries: Vec<(Bytes, Vec<Bytes>)>,
}

/// Where an entry was added.
pub struct Published {
    /// The key of the shard.
    pub stream: Bytes,
    /// `None`: the producer had published it before.
    pub id: Option<Bytes>,
}

/// Where the entries of a batch were added.
pub struct PublishedBatch {
    /// The key of the shard.
    pub stream: Bytes,
    /// The ids of the first and the last entry; those between them are consecutive. `None`: the
    /// producer had published the batch before.
    pub ids: Option<[Bytes; 2]>,
}

/// A topic, or a stream as if it were one.
pub struct Topic {
    /// The values of [`STREAM_LIMITS`].
    pub limits: [u64; STREAM_LIMITS.len()],
    /// The key and the size of each shard, by number.
    pub shards: Vec<(Bytes, StreamSummary)>,
    /// Whether it has consumer groups.
    pub has_groups: bool,
}

/// A consumer group of a topic, with its lags.
pub struct Group {
    /// Its members and positions.
    pub description: GroupDescription,
    /// The number of entries after its position in each shard.
    pub lags: Vec<u64>,
}

impl<S: Store> Topics<S> {
    /// Creates a topic with its shards; false if it exists already with as many. Shards that exist
    /// keep their limits.
    pub async fn create(
        &self,
        name: &Bytes,
        shards: u32,
        limits: Limits,
    ) -> Result<bool, S::Error> {
        let write = TopicWrite::Create { shards };
        let created = self.store.write(Write::Topic { key: name.clone(), write }).await?;
        // The shards exist from now on, so that publishing never has to create one while the topic
        // is being deleted.
        let complete = |shard| async move {
            let key = shard_key(name, shard);
            match self.summary(&key).await? {
                Some(_) => Ok(Reply::Ok),
                None => self.write_stream(key, StreamWrite::Limit(limits)).await,
            }
        };
        let is_new = created == Reply::Int(1);
        let completed = S::all_done(join_all((0..shards).map(complete)).await);
        completed.map(|_| is_new).map_err(|why| S::step_failed(why, is_new))
    }

    /// Sets the given limits of all shards, or of a stream.
    pub async fn limit(&self, name: &Bytes, limits: Limits) -> Result<(), S::Error> {
        let (streams, is_topic) = self.streams(name).await?;
        if !is_topic && !self.exists(name).await? {
            return Err(Refusal::NoTopic.into());
        }
        let limit = |key| self.write_stream(key, StreamWrite::Limit(limits));
        S::all_done(join_all(streams.into_iter().map(limit)).await).map(drop)
    }

    /// The topic or stream of this name, if there is one.
    pub async fn describe(&self, name: &Bytes) -> Result<Option<Topic>, S::Error> {
        let (streams, has_groups) = self.streams(name).await?;
        let summaries = try_join_all(streams.iter().map(|key| self.summary(key))).await?;
        if !has_groups && summaries == [None] {
            return Ok(None);
        }

        let limits = summaries.iter().flatten().next_back().map(StreamSummary::limits);
        let shards = streams.into_iter().zip(summaries.into_iter().map(Option::unwrap_or_default));
        Ok(Some(Topic { limits: limits.unwrap_or_default(), shards: shards.collect(), has_groups }))
    }

    /// Adds entries, those of one shard together. If it fails, some shards may have theirs.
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

    /// Calls `append` with what `name` stands for.
    ///
    /// A pipeline, or a client that knows the shards of a topic, names one of them. Then the topic
    /// need not be read, and a shard that was deleted with its topic does not come back.
    async fn publish_with<T, F: Future<Output = Result<T, S::Error>>>(
        &self,
        name: &Bytes,
        append: impl Fn(Destination) -> F,
    ) -> Result<T, S::Error> {
        let chosen = self.chosen.map(|shard| shard_key(name, shard));
        if let Some(key) = chosen.or_else(|| split_shard(name).map(|_| name.clone())) {
            let result = append(Destination { key, shards: None, if_present: true }).await;
            match result.as_ref().err().and_then(S::refusal_in) {
                // A topic may have a name of this form, too.
                Some(Refusal::WrongType) => {}
                Some(Refusal::NoTopic) if self.chosen.is_some() => {}
                _ => return result,
            }
        }

        let shards = self.shards(name).await?;
        // While a topic is being deleted its name must not become a new stream.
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
        for (at, Entry { key, fields }) in entries.into_iter().enumerate() {
            let part = parts.entry(shard_of(&key, turn, to.shards.unwrap_or(1))).or_default();
            part.positions.push(at);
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
        let replies = S::all_done(join_all(writes).await)?;
        let mut placed = Vec::new();
        for ((stream, places), reply) in places.into_iter().zip(replies) {
            let mut ids = reply.parse::<Option<Vec<Bytes>>>()?.unwrap_or_default().into_iter();
            for at in places {
                placed.push((at, Published { stream: stream.clone(), id: ids.next() }));
            }
        }
        placed.sort_unstable_by_key(|(at, _)| *at);
        Ok(placed.into_iter().map(|(_, place)| place).collect())
    }

    /// Deletes a topic with its shards, or a stream; false if there is neither.
    pub async fn delete(&self, name: &Bytes) -> Result<bool, S::Error> {
        let Some(topic) = self.describe(name).await? else { return Ok(false) };
        let delete = |key: &Bytes| self.store.write(Write::Delete { keys: vec![key.clone()] });
        // The topic goes last, so that a retry finds the remaining shards.
        if topic.has_groups {
            S::all_done(join_all(topic.shards.iter().map(|(key, _)| delete(key))).await)?;
        }
        Ok(delete(name).await.map_err(|why| S::step_failed(why, topic.has_groups))?
            == Reply::Int(1))
    }

    /// Adds a member to a group, or renews its session; returns its shards.
    pub async fn join(
        &self,
        topic: &Bytes,
        membership: GroupMember,
    ) -> Result<Vec<AssignedShard>, S::Error> {
        let GroupMember { group, member, session_ms, start } = membership;
        let join = |start| TopicGroupWrite::Join { member: member.clone(), session_ms, start };
        if start == StartPosition::Now {
            // Only a new group needs the ends of the shards.
            match self.change(topic, &group, join(None)).await {
                Err(error) if S::refusal_in(&error) == Some(Refusal::NoGroup) => {}
                result => return Ok(result?.parse()?),
            }
        }
        let start = self.start(topic, start).await?;
        Ok(self.change(topic, &group, join(Some(start))).await?.parse()?)
    }

    /// Moves the position of a group without members.
    pub async fn seek(
        &self,
        topic: &Bytes,
        group: &Bytes,
        start: StartPosition,
    ) -> Result<(), S::Error> {
        let start = self.start(topic, start).await?;
        self.change(topic, group, TopicGroupWrite::Seek { start }).await.map(drop)
    }

    /// Changes a group. Its state is in the partition of the topic.
    pub async fn change(
        &self,
        topic: &Bytes,
        group: &Bytes,
        write: TopicGroupWrite,
    ) -> Result<Reply, S::Error> {
        let write = TopicWrite::Group { name: group.clone(), write };
        self.store.write(Write::Topic { key: topic.clone(), write }).await
    }

    /// Stores how far shards have been read, unless that is beyond the end of one.
    pub async fn commit(
        &self,
        topic: &Bytes,
        group: &Bytes,
        positions: Vec<Position>,
    ) -> Result<Reply, S::Error> {
        let is_checked = |it: &&Position| it.id != EntryId::default() && it.shard < SHARDS_MAX;
        let shards: BTreeSet<_> = positions.iter().filter(is_checked).map(|it| it.shard).collect();
        let ends = self.ends(shards.iter().map(|shard| shard_key(topic, *shard)).collect()).await?;
        let ends: BTreeMap<_, _> = shards.into_iter().zip(ends).collect();
        let mut beyond = positions.clone();
        beyond.retain(|it| ends.get(&it.shard).is_some_and(|end| it.id > *end));

        // A member that has lost its shard is told that. And a seek may have put the group there.
        if !beyond.is_empty() {
            let unmoved =
                |it: &Position| Position { id: EntryId::default(), release: false, ..*it };
            let ask = TopicGroupWrite::Commit { positions: beyond.iter().map(unmoved).collect() };
            let is_owner: Vec<bool> = self.change(topic, group, ask).await?.parse()?;
            if is_owner.contains(&true) {
                let stored = self.positions(topic, Some(group.clone())).await?.remove(0).shards;
                let moves = |it: &Position| {
                    stored.get(it.shard as usize).map(|it| it.position) != Some(it.id)
                };
                if beyond.iter().zip(is_owner).any(|(it, is_owner)| is_owner && moves(it)) {
                    return Err(Refusal::PositionBeyondEnd.into());
                }
            }
        }
        self.change(topic, group, TopicGroupWrite::Commit { positions }).await
    }

    /// The positions in all shards that `since` stands for. Each shard returns its own last id,
    /// because clocks differ.
    async fn start(&self, topic: &Bytes, since: StartPosition) -> Result<Start, S::Error> {
        if let StartPosition::After(id) = since
            && id.ms <= self.store.now().0 + CLOCK_TOLERANCE_MS
        {
            return Ok(Start::After(id));
        }
        let ends = self.ends(self.streams(topic).await?.0).await?;
        match since {
            StartPosition::Now => Ok(Start::AfterEach(ends)),
            StartPosition::After(id) if ends.iter().any(|end| id <= *end) => Ok(Start::After(id)),
            StartPosition::After(_) => Err(Refusal::PositionBeyondEnd.into()),
        }
    }

    /// The last id of each stream.
    async fn ends(&self, streams: Vec<Bytes>) -> Result<Vec<EntryId>, S::Error> {
        let last = |key| self.store.read_committed(Read::Stream { key, read: StreamRead::Last });
        let ends = try_join_all(streams.into_iter().map(last)).await?;
        Ok(ends.into_iter().map(Reply::parse).collect::<Result<_, _>>()?)
    }

    /// As [`Topics::groups`] without the lags, for which every shard has to be asked.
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

    /// All groups of a topic, or the one called `name`.
    pub async fn groups(&self, topic: &Bytes, name: Option<Bytes>) -> Result<Vec<Group>, S::Error> {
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

        let without_lags = |description| Group { description, lags: Vec::new() };
        let mut groups: Vec<_> = groups.into_iter().map(without_lags).collect();
        for of_shard in lags {
            for (group, lag) in groups.iter_mut().zip(of_shard?) {
                group.lags.push(lag.parse()?);
            }
        }
        Ok(groups)
    }

    /// The number of shards; `None` unless `name` is a topic.
    pub async fn shards(&self, name: &Bytes) -> Result<Option<u32>, S::Error> {
        let read = Read::Topic { key: name.clone(), read: TopicRead::Shards };
        Ok(self.store.read_committed(read).await?.parse()?)
    }

    /// The streams that a name stands for, and whether they are the shards of a topic.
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
