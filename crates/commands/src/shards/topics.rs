//! Topic and stream operations. A topic's shards are streams that are spread over several
//! partitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::operation::{
    AssignedShard, EntryId, GroupDescription, Position, Read, Refusal, Reply, SHARDS_MAX,
    STREAM_LIMITS, Start, StartPosition, StreamRead, StreamSummary, StreamWrite, TopicGroupWrite,
    TopicRead, TopicWrite, Write, shard_key,
};
use futures::future::{join_all, try_join_all};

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

        // A topic's key rejects a plain deletion from feature level 6 on. Asking the partition
        // avoids a race with the finalization of an upgrade, which its leader may hear of first.
        let deleted = match delete(name).await {
            Err(error) if S::as_rejection(&error) == Some(Refusal::TopicHasShards) => {
                self.store
                    .write(Write::Topic { key: name.clone(), write: TopicWrite::Delete })
                    .await
            }
            deleted => deleted,
        };
        let deleted =
            deleted.map_err(|error| S::error_after_steps(error, topic.has_consumer_groups))?;
        Ok(deleted == Reply::Int(1))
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
        self.store.check_level(write.required_level())?;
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

    pub(super) async fn write_stream(
        &self,
        key: Bytes,
        write: StreamWrite,
    ) -> Result<Reply, S::Error> {
        self.store.write(Write::Stream { key, write }).await
    }

    pub(super) async fn exists(&self, key: &Bytes) -> Result<bool, S::Error> {
        Ok(self.store.read_committed(Read::Exists { keys: vec![key.clone()] }).await?
            == Reply::Int(1))
    }
}
