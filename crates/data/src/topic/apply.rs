//! Applies writes to topics.

use bytes::Bytes;

use crate::apply::context::{ApplyContext, WriteResult};
use crate::apply::unique_ids::UniqueIds;
use crate::collection::{Elements, Stored, load};
use crate::keys::Kind;
use crate::limits::GROUPS_MAX;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::topic::group::{TopicGroup, TopicState};
use crate::topic::operation::{TopicGroupWrite, TopicWrite};

pub(crate) fn apply(context: &mut ApplyContext<'_>, key: &Bytes, write: TopicWrite) -> WriteResult {
    let now_ms = context.now().0;
    let log_index = context.buffer.log_index();
    let rejects_rewinding = context.allows_format_4();
    let (mut topic, mut ids) =
        context.collection_with_ids(key, Kind::Topic)?.ok_or(Refusal::WrongType)?;
    let state = TopicState::from_metadata(&topic.metadata)?;

    let (shards, reply) = match (write, state) {
        (TopicWrite::Create { shards }, None) => (shards, Reply::Int(1)),
        (TopicWrite::Create { shards }, Some(state)) if state.shards == shards => {
            return Ok(Reply::Int(0));
        }
        (TopicWrite::Create { .. }, Some(_)) => return Err(Refusal::ShardsAreFixed.into()),
        (TopicWrite::Delete, None) => return Ok(Reply::Int(0)),
        (TopicWrite::Delete, Some(_)) => {
            topic.clear();
            topic.metadata = Bytes::new();
            topic.finish();
            context.buffer.event_log.record(key, "del");
            return Ok(Reply::Int(1));
        }
        (TopicWrite::Group { .. }, None) => return Err(Refusal::NoTopic.into()),
        (TopicWrite::Group { name, write }, Some(TopicState { shards, .. })) => {
            let stored: Option<TopicGroup> = load(&topic, &name)?;
            let exists = stored.is_some();
            let remains = match write {
                TopicGroupWrite::Join { .. } | TopicGroupWrite::Seek { .. } => true,
                TopicGroupWrite::Leave { .. }
                | TopicGroupWrite::Drain { .. }
                | TopicGroupWrite::Commit { .. } => exists,
                TopicGroupWrite::Delete => false,
            };

            let mut group = stored.unwrap_or_else(|| TopicGroup::new(shards));
            if let TopicGroupWrite::Commit { positions } = &write
                && rejects_rewinding
                && positions.iter().any(|position| group.is_ahead_of(position))
            {
                return Err(Refusal::PositionBehindGroup.into());
            }

            let reply = change(&mut group, key, write, exists, now_ms, &mut ids)?;
            if remains && !exists && topic.extent().count >= GROUPS_MAX {
                return Err(Refusal::TooManyGroups.into());
            }

            if remains {
                topic.put(name, group.encode())?;
            } else {
                topic.remove(name)?;
            }
            (shards, reply)
        }
    };

    topic.metadata = TopicState { shards, last_change: log_index.0 }.encode();
    topic.finish();
    Ok(reply)
}

fn change(
    group: &mut TopicGroup,
    topic: &[u8],
    write: TopicGroupWrite,
    exists: bool,
    now_ms: u64,
    ids: &mut UniqueIds<'_>,
) -> WriteResult {
    let reply = match write {
        TopicGroupWrite::Join { member, session_ms, start } => {
            if !exists {
                group.seek(&start.ok_or(Refusal::NoGroup)?);
            }
            // A member that rejoins keeps its shards, even if its session has expired.
            group.renew_session(&member, now_ms);
            group.remove_expired(now_ms);
            let index = group.join(member, session_ms, now_ms).ok_or(Refusal::GroupFull)?;
            group.assign_shards(|| ids.next());
            return Ok(group.assignment_reply(topic, index));
        }
        TopicGroupWrite::Commit { positions } => {
            let results = positions.iter().map(|position| group.commit(position, now_ms));
            Reply::Array(results.map(Reply::of).collect())
        }
        TopicGroupWrite::Leave { member } => {
            let index = group.member(&member);
            index.into_iter().for_each(|index| group.remove(index));
            Reply::of(index.is_some())
        }
        TopicGroupWrite::Drain { member, cancel } => {
            group.renew_session(&member, now_ms);
            Reply::of(group.set_draining(member, !cancel))
        }
        TopicGroupWrite::Seek { start } => {
            group.remove_expired(now_ms);
            if group.has_members() {
                return Err(Refusal::GroupInUse.into());
            }
            group.seek(&start);
            Reply::Ok
        }
        TopicGroupWrite::Delete => return Ok(Reply::of(exists)),
    };

    group.remove_expired(now_ms);
    group.assign_shards(|| ids.next());
    Ok(reply)
}
