//! Serves reads of topics.

use crate::collection::{Elements, Stored, load};
use crate::keys::Kind;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::topic::group::{TopicGroup, TopicState};
use crate::topic::operation::TopicRead;

pub(crate) fn read(view: &PartitionView<'_>, key: &[u8], read: &TopicRead) -> ReadResult {
    if *read == TopicRead::Shards
        && view.record(key)?.is_none_or(|record| record.kind != Kind::Topic)
    {
        return Ok(Reply::Nil);
    }

    let topic = view.collection(key, Kind::Topic)?;
    let state = TopicState::from_metadata(&topic.metadata)?.ok_or(Refusal::NoTopic)?;
    let group_reply = |name, mut group: TopicGroup| {
        group.remove_expired(view.now.0);
        group.reply(name, view.now.0)
    };

    Ok(match read {
        TopicRead::Shards => Reply::Int(i64::from(state.shards)),
        TopicRead::Groups => {
            let groups = topic.with_prefix(b"")?.into_iter();
            let replies =
                groups.map(|(name, value)| Ok(group_reply(name, TopicGroup::decode(value)?)));
            Reply::Array(replies.collect::<ReadResult<_>>()?)
        }
        TopicRead::Group { name } => {
            let group = load(&topic, name)?.ok_or(Refusal::NoGroup)?;
            group_reply(name.clone(), group)
        }
    })
}
