//! Topics and streams. The shards of a topic are streams in several partitions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use flin_batch::Batch;
pub use flin_commands::procedure::Limits;
use flin_data::ReplyForm;
use flin_data::operation::{
    AssignedShard, GroupDescription, Producer, Read, Refusal, Reply, STREAM_LIMITS, Start,
    StartPosition, StreamRead, StreamSummary, StreamWrite, TopicGroupWrite, TopicRead, TopicWrite,
    Write, shard_key,
};
use flin_groups::routing::requests::Operations;
use futures::future::{join_all, try_join_all};
use xxhash_rust::xxh3::xxh3_64;

use super::reply::{parse, unexpected};
use super::{Keyspace, OperationError, all_writes};

/// The session timeout of a member that does not set one.
pub const SESSION_MS: u64 = 10_000;

/// The topics of a cluster.
pub struct Topics<'a> {
    /// Where their shards are streams.
    pub keyspace: Keyspace<'a>,
}

/// A member of a group, as it joins.
pub struct GroupMember {
    /// The name of the group.
    pub group: Bytes,
    /// The name of the member.
    pub member: Bytes,
    /// How long it may send nothing before its shards go to others.
    pub session_ms: u64,
    /// Where a new group starts to read.
    pub start: StartPosition,
}

/// An entry to be added.
#[derive(Clone)]
pub struct Entry {
    /// Entries with the same key go to the same shard, and a compacted topic keeps the last of them. Empty: any shard.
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
    /// The ids of the first and the last entry; those between them are consecutive. `None`: the producer had published the batch
    /// before.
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

impl Topics<'_> {
    /// Creates a topic with its shards; false if it exists already with as many.
    pub async fn create(
        &self,
        name: &Bytes,
        shards: u32,
        limits: Limits,
    ) -> Result<bool, OperationError> {
        let write = TopicWrite::Create { shards };
        let created = self.keyspace.write(Write::Topic { key: name.clone(), write }).await?;
        // The shards exist from now on, so that publishing never has to create one while the topic is being deleted.
        self.limit(name, limits).await.map_err(OperationError::after_a_change)?;
        Ok(created == Reply::Int(1))
    }

    /// Sets the given limits of all shards, and creates those that do not exist.
    pub async fn limit(&self, name: &Bytes, limits: Limits) -> Result<(), OperationError> {
        let (streams, _) = self.streams(name).await?;
        let limit =
            |key: &Bytes| Write::Stream { key: key.clone(), write: StreamWrite::Limit(limits) };
        all_writes(join_all(streams.iter().map(|key| self.keyspace.write(limit(key)))).await)
            .map(drop)
    }

    /// The topic or stream of this name, if there is one.
    pub async fn describe(&self, name: &Bytes) -> Result<Option<Topic>, OperationError> {
        let (streams, has_groups) = self.streams(name).await?;
        let summaries = streams.iter().map(|key| self.read_stream(key, StreamRead::Summary));
        let summaries: Vec<Option<StreamSummary>> = try_join_all(summaries).await?;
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
    ) -> Result<Vec<Published>, OperationError> {
        self.publish_with(name, |streams, if_present| {
            self.append(streams, if_present, entries.clone(), producer.clone())
        })
        .await
    }

    /// Adds a batch to a stream or a shard.
    pub async fn publish_batch(
        &self,
        name: &Bytes,
        batch: Batch,
        producer: Option<Producer>,
    ) -> Result<PublishedBatch, OperationError> {
        self.publish_with(name, |streams, if_present| {
            self.append_batch(streams, if_present, batch.clone(), producer.clone())
        })
        .await
    }

    /// Calls `append` with the streams that `name` stands for, and whether they must exist.
    ///
    /// A client that knows the shards of a topic names one of them. Then the topic need not be read, and a shard that was deleted
    /// with its topic does not come back.
    async fn publish_with<T, F: Future<Output = Result<T, OperationError>>>(
        &self,
        name: &Bytes,
        append: impl Fn(Vec<Bytes>, bool) -> F,
    ) -> Result<T, OperationError> {
        if split_shard(name).is_some() {
            match append(vec![name.clone()], true).await {
                // A topic may have a name of this form, too.
                Err(OperationError::Refused(Refusal::WrongType)) => {}
                result => return result,
            }
        }
        let (streams, is_topic) = self.destinations(name).await?;
        append(streams, is_topic).await
    }

    async fn append_batch(
        &self,
        streams: Vec<Bytes>,
        if_present: bool,
        batch: Batch,
        producer: Option<Producer>,
    ) -> Result<PublishedBatch, OperationError> {
        let [stream] = &streams[..] else { return Err(Refusal::BatchNeedsShard.into()) };
        let write = StreamWrite::AppendBatch { batch, producer, if_present };
        let write = Write::Stream { key: stream.clone(), write };
        let ids = match self.keyspace.write(write).await? {
            Reply::Nil => None,
            reply => match reply.into_parts()? {
                [Reply::Bytes(first), Reply::Bytes(last)] => Some([first, last]),
                _ => return Err(unexpected()),
            },
        };
        Ok(PublishedBatch { stream: stream.clone(), ids })
    }

    /// The streams that entries published to `name` go to, and whether they are the shards of a topic.
    async fn destinations(&self, name: &Bytes) -> Result<(Vec<Bytes>, bool), OperationError> {
        let (streams, is_topic) = self.streams(name).await?;
        // While a topic is being deleted its name must not become a new stream.
        if !is_topic && !self.exists(name).await? && self.exists(&shard_key(name, 0)).await? {
            return Err(Refusal::NoTopic.into());
        }
        Ok((streams, is_topic))
    }

    /// Adds each entry to the stream that its key selects.
    async fn append(
        &self,
        streams: Vec<Bytes>,
        if_present: bool,
        entries: Vec<Entry>,
        producer: Option<Producer>,
    ) -> Result<Vec<Published>, OperationError> {
        /// Entries without a key go round robin. With one counter for all topics, a client that
        /// alternates between two topics would reach only every other shard of each.
        static TURNS: [AtomicU64; 1_024] = [const { AtomicU64::new(0) }; 1_024];

        let count = streams.len() as u64;
        // A retry has to reach the shard that remembers the producer's sequence number.
        let turn = match &producer {
            Some(producer) => producer.sequence,
            None => {
                let topic = xxh3_64(streams.first().map_or(&[][..], |first| first)) as usize;
                TURNS[topic % TURNS.len()].fetch_add(1, Ordering::Relaxed)
            }
        };
        let mut parts: BTreeMap<usize, ShardEntries> = BTreeMap::new();
        for (at, Entry { key, fields }) in entries.into_iter().enumerate() {
            // The CRC that assigns keys to hash slots would leave shards empty where keys are similar, such as numbers.
            let number = if key.is_empty() { turn } else { xxh3_64(&key) };
            let shard = (number % count) as usize;
            let part = parts.entry(shard).or_default();
            part.positions.push(at);
            part.entries.push((key, fields));
        }
        let added =
            join_all(parts.into_iter().map(|(shard, ShardEntries { positions, entries })| {
                let (key, producer) = (streams[shard].clone(), producer.clone());
                async move {
                    let write = StreamWrite::Append { entries, producer, if_present };
                    let reply =
                        self.keyspace.write(Write::Stream { key: key.clone(), write }).await;
                    ((key, positions), reply)
                }
            }));
        let (parts, replies): (Vec<_>, _) = added.await.into_iter().unzip();
        let mut placed = Vec::new();
        for ((stream, places), reply) in parts.into_iter().zip(all_writes(replies)?) {
            let mut ids = reply.parse::<Option<Vec<Bytes>>>()?.unwrap_or_default().into_iter();
            for at in places {
                placed.push((at, Published { stream: stream.clone(), id: ids.next() }));
            }
        }
        placed.sort_unstable_by_key(|(at, _)| *at);
        Ok(placed.into_iter().map(|(_, place)| place).collect())
    }

    /// Deletes a topic with its shards, or a stream; false if there is neither.
    pub async fn delete(&self, name: &Bytes) -> Result<bool, OperationError> {
        if self.describe(name).await?.is_none() {
            return Ok(false);
        }
        let (mut streams, is_topic) = self.streams(name).await?;
        let delete = |key: &Bytes| Write::Delete { keys: vec![key.clone()] };
        // The topic goes last, so that a retry finds the remaining shards.
        let last = if is_topic { Some(name.clone()) } else { streams.pop() };
        all_writes(join_all(streams.iter().map(|key| self.keyspace.write(delete(key)))).await)?;
        let Some(last) = last else { return Ok(false) };
        let deleted = self.keyspace.write(delete(&last)).await;
        Ok(deleted.map_err(|failure| if is_topic { failure.after_a_change() } else { failure })?
            == Reply::Int(1))
    }

    /// Adds a member to a group, or renews its session; returns its shards.
    pub async fn join(
        &self,
        topic: &Bytes,
        membership: GroupMember,
    ) -> Result<Vec<AssignedShard>, OperationError> {
        let GroupMember { group, member, session_ms, start } = membership;
        let join = |start| TopicGroupWrite::Join { member: member.clone(), session_ms, start };
        if start == StartPosition::Now {
            // Only a new group needs the ends of the shards.
            match self.change(topic, &group, join(None)).await {
                Err(OperationError::Refused(Refusal::NoGroup)) => {}
                result => return parse(result?),
            }
        }
        let start = self.start(topic, start).await?;
        parse(self.change(topic, &group, join(Some(start))).await?)
    }

    /// Moves the position of a group without members.
    pub async fn seek(
        &self,
        topic: &Bytes,
        group: &Bytes,
        start: StartPosition,
    ) -> Result<(), OperationError> {
        let start = self.start(topic, start).await?;
        self.change(topic, group, TopicGroupWrite::Seek { start }).await.map(drop)
    }

    /// Changes a group. Its state is in the partition of the topic.
    pub async fn change(
        &self,
        topic: &Bytes,
        group: &Bytes,
        write: TopicGroupWrite,
    ) -> Result<Reply, OperationError> {
        let write = TopicWrite::Group { name: group.clone(), write };
        self.keyspace.write(Write::Topic { key: topic.clone(), write }).await
    }

    /// The positions in all shards that `since` stands for. Each shard returns its own last id, because clocks differ.
    async fn start(&self, topic: &Bytes, since: StartPosition) -> Result<Start, OperationError> {
        let StartPosition::After(id) = since else {
            let (streams, _) = self.streams(topic).await?;
            let ends = streams.iter().map(|key| self.read_stream(key, StreamRead::Last));
            return try_join_all(ends).await.map(Start::AfterEach);
        };
        Ok(Start::After(id))
    }

    /// As [`Topics::groups`] without the lags, for which every shard has to be asked.
    pub async fn positions(
        &self,
        topic: &Bytes,
        name: Option<Bytes>,
    ) -> Result<Vec<GroupDescription>, OperationError> {
        let (key, is_one) = (topic.clone(), name.is_some());
        let read = name.map_or(TopicRead::Groups, |name| TopicRead::Group { name });
        let reply = self.keyspace.read(Read::Topic { key, read }).await?;
        if is_one { Ok(vec![parse(reply)?]) } else { parse(reply) }
    }

    /// All groups of a topic, or the one called `name`.
    pub async fn groups(
        &self,
        topic: &Bytes,
        name: Option<Bytes>,
    ) -> Result<Vec<Group>, OperationError> {
        let groups = self.positions(topic, name).await?;
        let shards = groups.first().map_or(0, |group| group.shards.len());
        let lags = (0..shards).map(|shard| {
            let key = shard_key(topic, u32::try_from(shard).unwrap_or(u32::MAX));
            let behind = groups.iter().map(|group| {
                let id = group.shards[shard].position;
                Read::Stream { key: key.clone(), read: StreamRead::Behind { id } }
            });
            let behind = behind.collect();
            async move { self.keyspace.run(Operations::Reads(behind)).await }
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

    /// The streams that a name stands for, and whether they are the shards of a topic.
    pub async fn streams(&self, name: &Bytes) -> Result<(Vec<Bytes>, bool), OperationError> {
        let read = Read::Topic { key: name.clone(), read: TopicRead::Shards };
        Ok(match self.keyspace.read(read).await?.parse::<Option<u32>>()? {
            Some(count) => ((0..count).map(|shard| shard_key(name, shard)).collect(), true),
            None => (vec![name.clone()], false),
        })
    }

    async fn read_stream<T: ReplyForm>(
        &self,
        key: &Bytes,
        read: StreamRead,
    ) -> Result<T, OperationError> {
        parse(self.keyspace.read(Read::Stream { key: key.clone(), read }).await?)
    }

    async fn exists(&self, key: &Bytes) -> Result<bool, OperationError> {
        Ok(self.keyspace.read(Read::Exists { keys: vec![key.clone()] }).await? == Reply::Int(1))
    }
}

/// The inverse of [`shard_key`]; `None` for a key that has not the name of a shard.
pub fn split_shard(key: &Bytes) -> Option<(Bytes, u32)> {
    let open = key.iter().rposition(|byte| *byte == b'[')?;
    let shard = str::from_utf8(key[open + 1..].strip_suffix(b"]")?).ok()?.parse().ok()?;
    (shard_key(&key[..open], shard) == *key).then(|| (key.slice(..open), shard))
}
