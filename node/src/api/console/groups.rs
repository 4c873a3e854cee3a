//! Reads the consumer groups of a topic or stream, and their lag.

use bytes::Bytes;
use flin_data::operation::{
    EntryId, GROUPS_MAX, Read, Reply, ShardDescription, StreamGroup, StreamRead, shard_key,
};
use flin_groups::routing::requests::Operations;

use super::reader::{Gaps, ReadResult, Reader, run_buffered};

/// A consumer group of a topic or a stream.
pub(super) struct ConsumerGroup {
    pub(super) name: Bytes,
    pub(super) members: u64,
    /// For a stream, the number of entries that have been delivered but not acknowledged.
    pub(super) pending: Option<u64>,
    pub(super) shards: Vec<ShardDescription>,
    /// The lag in each shard, or `None` if the shard could not be read.
    pub(super) lags: Vec<Option<Lag>>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Lag {
    pub(super) entries: u64,
    /// The age of the oldest unconsumed entry, in milliseconds.
    pub(super) ms: u64,
}

impl ConsumerGroup {
    /// Returns the combined lag of all shards that could be read.
    pub(super) fn lag(&self) -> Lag {
        let add =
            |sum: Lag, lag: Lag| Lag { entries: sum.entries + lag.entries, ms: sum.ms.max(lag.ms) };
        self.lags.iter().flatten().copied().fold(Lag::default(), add)
    }
}

/// Returns the request that a user must be allowed to send in order to see the consumer groups of
/// `name`.
pub(super) fn required_permission(name: &Bytes, is_topic: bool) -> Vec<Bytes> {
    match is_topic {
        true => vec!["t.groups".into(), name.clone()],
        false => vec!["xinfo".into(), "groups".into(), name.clone()],
    }
}

/// Reads the consumer groups of the topic or stream at `key`. Shards that cannot be read are
/// recorded in `gaps`.
pub(super) async fn read(
    reader: &Reader,
    key: &Bytes,
    is_topic: bool,
    gaps: &mut Gaps,
) -> ReadResult<Vec<ConsumerGroup>> {
    let mut groups = if is_topic {
        read_topic_groups(reader, key).await?
    } else {
        read_stream_groups(reader, key).await?
    };

    let shards = groups.first().map_or(0, |group| group.shards.len());
    let lags = (0..shards).map(|shard| {
        let stream = if is_topic { shard_key(key, shard as u32) } else { key.clone() };
        lags(reader, stream, groups.iter().map(|group| group.shards[shard].position).collect())
    });
    for of_shard in run_buffered(lags.collect()).await {
        let mut of_shard = gaps.note(of_shard).unwrap_or_default().into_iter();
        for group in &mut groups {
            group.lags.push(of_shard.next());
        }
    }
    Ok(groups)
}

async fn read_topic_groups(reader: &Reader, key: &Bytes) -> ReadResult<Vec<ConsumerGroup>> {
    let topics = reader.keyspace()?.topics();
    let mut groups = Vec::new();
    for group in reader.limited(key, topics.positions(key, None)).await? {
        let members = group.members.len() as u64;
        let shards = group.shards;
        groups.push(ConsumerGroup {
            name: group.name,
            members,
            pending: None,
            shards,
            lags: Vec::new(),
        });
    }
    Ok(groups)
}

/// Reads a stream's consumer groups, up to the maximum number that a topic can have.
async fn read_stream_groups(reader: &Reader, key: &Bytes) -> ReadResult<Vec<ConsumerGroup>> {
    let groups = reader.read(Read::Stream { key: key.clone(), read: StreamRead::Groups }).await?;
    let group = |StreamGroup { name, consumers, pending, last_id, .. }| {
        let shards = vec![ShardDescription { shard: 0, owner: None, position: last_id }];
        ConsumerGroup { name, members: consumers, pending: Some(pending), shards, lags: Vec::new() }
    };
    let groups: Vec<StreamGroup> = groups.parse()?;
    Ok(groups.into_iter().take(GROUPS_MAX as usize).map(group).collect())
}

async fn lags(reader: &Reader, stream: Bytes, positions: Vec<EntryId>) -> ReadResult<Vec<Lag>> {
    let read = |id| Read::Stream { key: stream.clone(), read: StreamRead::Lag { id } };
    let keyspace = reader.keyspace()?;
    let reads = positions.into_iter().map(read).collect();
    let replies = reader.limited(&stream, keyspace.run(Operations::Reads(reads))).await?;
    let lag = |reply: Reply| -> ReadResult<Lag> {
        let [entries, oldest_ms] = reply.into_parts()?;
        let entries: u64 = entries.parse()?;
        let oldest_ms: u64 = oldest_ms.parse()?;
        let ms = if entries > 0 { reader.now_ms().saturating_sub(oldest_ms) } else { 0 };
        Ok(Lag { entries, ms })
    };
    replies.into_iter().map(lag).collect()
}
