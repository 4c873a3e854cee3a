//! The consumer groups of a topic or stream, and how far behind they are.

use bytes::Bytes;
use flin_dispatch::keyspace::reply::{array, number, numbers, parts, unexpected};
use flin_dispatch::keyspace::topics::Topics;
use flin_data::operation::{EntryId, GROUPS_MAX, Read, Reply, StreamRead, shard_key};
use flin_groups::routing::requests::Operations;

use super::reader::{Gaps, ReadResult, Reader, few_at_a_time};

/// A group of a topic, or of a stream.
#[derive(Clone)]
pub(super) struct Group {
    pub(super) name: Bytes,
    pub(super) members: u64,
    /// The entries of a stream that were delivered and are not acknowledged.
    pub(super) pending: Option<u64>,
    pub(super) shards: Vec<ShardPosition>,
}

/// Where a group is in one shard.
#[derive(Clone)]
pub(super) struct ShardPosition {
    pub(super) owner: Option<Bytes>,
    pub(super) position: EntryId,
    /// `None` if the shard could not be read.
    pub(super) lag: Option<Lag>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Lag {
    pub(super) entries: u64,
    /// The age of the oldest of them.
    pub(super) ms: u64,
}

impl Group {
    /// The lag in all shards that could be read.
    pub(super) fn lag(&self) -> Lag {
        let add =
            |sum: Lag, lag: Lag| Lag { entries: sum.entries + lag.entries, ms: sum.ms.max(lag.ms) };
        self.shards.iter().filter_map(|shard| shard.lag).fold(Lag::default(), add)
    }
}

/// The request whose rights are needed to see the groups of `name`.
pub(super) fn needed_request(name: &Bytes, is_topic: bool) -> Vec<Bytes> {
    match is_topic {
        true => vec!["t.groups".into(), name.clone()],
        false => vec!["xinfo".into(), "groups".into(), name.clone()],
    }
}

/// The groups of the topic or stream at `key`. Shards that cannot be read become `gaps`.
pub(super) async fn read(
    reader: &Reader,
    key: &Bytes,
    is_topic: bool,
    gaps: &mut Gaps,
) -> ReadResult<Vec<Group>> {
    let mut groups =
        if is_topic { of_topic(reader, key).await? } else { of_stream(reader, key).await? };
    let shards = groups.first().map_or(0, |group| group.shards.len());
    let lags = (0..shards).map(|shard| {
        let stream = if is_topic { shard_key(key, shard as u32) } else { key.clone() };
        lags(reader, stream, groups.iter().map(|group| group.shards[shard].position).collect())
    });
    for (shard, lags) in few_at_a_time(lags.collect()).await.into_iter().enumerate() {
        for (group, lag) in groups.iter_mut().zip(gaps.note(lags).unwrap_or_default()) {
            group.shards[shard].lag = Some(lag);
        }
    }
    Ok(groups)
}

async fn of_topic(reader: &Reader, key: &Bytes) -> ReadResult<Vec<Group>> {
    let topics = Topics { keyspace: reader.keyspace()? };
    let mut groups = Vec::new();
    for group in reader.limited(key, topics.positions(key, None)).await? {
        let shards = group.shards.into_iter().map(|shard| {
            let position = EntryId::parse(&shard.position, 0).unwrap_or_default();
            ShardPosition { owner: shard.owner, position, lag: None }
        });
        let members = group.members.len() as u64;
        groups.push(Group { name: group.name, members, pending: None, shards: shards.collect() });
    }
    Ok(groups)
}

/// At most as many as a topic can have.
async fn of_stream(reader: &Reader, key: &Bytes) -> ReadResult<Vec<Group>> {
    let groups = reader.read(Read::Stream { key: key.clone(), read: StreamRead::Groups }).await?;
    let group = |reply| {
        let [Reply::Bytes(name), members, pending, Reply::Bytes(last), _, _] = parts(reply)? else {
            return Err(unexpected());
        };
        let shard = ShardPosition { owner: None, position: EntryId::parse(&last, 0)?, lag: None };
        let (members, pending) = (number(&members)?, Some(number(&pending)?));
        Ok(Group { name, members, pending, shards: vec![shard] })
    };
    array(groups)?.into_iter().take(GROUPS_MAX as usize).map(group).collect()
}

async fn lags(reader: &Reader, stream: Bytes, positions: Vec<EntryId>) -> ReadResult<Vec<Lag>> {
    let read = |id| Read::Stream { key: stream.clone(), read: StreamRead::Lag { id } };
    let (keyspace, reads) = (reader.keyspace()?, positions.into_iter().map(read).collect());
    let replies = reader.limited(&stream, keyspace.run(Operations::Reads(reads))).await?;
    let lag = |reply| {
        let [entries, oldest_ms] = numbers(reply)?;
        Ok(Lag {
            entries,
            ms: if entries > 0 { reader.now_ms().saturating_sub(oldest_ms) } else { 0 },
        })
    };
    replies.into_iter().map(lag).collect()
}
