//! Recognizes the keys that are shards of a queue or topic.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, Read, Reply, split_shard};

use super::queues;
use super::reader::{ReadResult, Reader};
use super::text::text;

/// Returns the name of the queue or topic that has `key` as a shard, if there is one.
pub(super) async fn parent_name(reader: &Reader, key: &Bytes) -> ReadResult<Option<String>> {
    let Some((parent, shard)) = split_shard(key) else { return Ok(None) };
    let shards = match reader.read(Read::Type { key: parent.clone() }).await? {
        // A queue's first shard is its own key.
        Reply::Type(Some(Kind::Queue)) => 1..queues::shards(reader, &parent).await?,
        Reply::Type(Some(Kind::Topic)) => {
            let topics = reader.keyspace()?.topics();
            0..reader.limited(&parent, topics.shards(&parent)).await?.unwrap_or(0)
        }
        _ => return Ok(None),
    };
    Ok(shards.contains(&shard).then(|| text(Database::name_of(&parent))))
}
