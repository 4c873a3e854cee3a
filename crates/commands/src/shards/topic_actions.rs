//! Runs topic commands and builds their replies.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Reply, STREAM_LIMITS, TopicGroupWrite, TopicRead};
use flin_resp::Value;

use super::publishing::{Entry, PublishOptions, Published};
use super::store::Store;
use super::topics::{ConsumerGroup, Topics};
use crate::command::procedure::TopicAction as Action;
use crate::reply::{key_name, table, to_resp};

impl<S: Store> Topics<S> {
    /// Runs `action` and returns the reply to its command.
    pub async fn run(&self, name: &Bytes, action: Action) -> Result<Value, S::Error> {
        Ok(match action {
            Action::Create { shards, limits } => flag(self.create(name, shards, limits).await?),
            Action::SetLimits(limits) => self.limit(name, limits).await.map(|()| Value::OK)?,
            Action::GetLimits => self.describe(name).await?.map_or(Value::Null, |topic| {
                Value::map(STREAM_LIMITS.into_iter().zip(topic.limits.map(count)))
            }),
            Action::Describe => self.describe(name).await?.map_or(Value::Null, |topic| {
                let shards = topic.shards.into_iter().map(|(stream, summary)| {
                    Value::map([
                        ("stream", key_name(&stream)),
                        ("length", count(summary.entries)),
                        ("bytes", count(summary.bytes)),
                        ("last-id", Value::bulk(summary.last_id.to_string())),
                    ])
                });
                Value::Array(shards.collect())
            }),
            Action::ListShards => {
                let (streams, _) = self.streams(name).await?;
                Value::Array(streams.iter().map(key_name).collect())
            }
            Action::Publish { key, fields, producer } => {
                let options = PublishOptions { producer, ..PublishOptions::default() };
                let mut places = self.publish(name, vec![Entry { key, fields }], &options).await?;
                places.pop().map_or(Value::Null, place)
            }
            Action::PublishMany { entries, producer } => {
                let options = PublishOptions { producer, must_exist: true, spreads: true };
                let places = self.publish(name, entries, &options).await?;
                Value::Array(places.into_iter().map(place).collect())
            }
            Action::PublishBatch { batch, producer } => {
                let options = PublishOptions { producer, ..PublishOptions::default() };
                let place = self.publish_batch(name, batch, &options).await?;
                place.ids.map_or(Value::NullArray, |ids| Value::Array(ids.map(Value::Bulk).into()))
            }
            Action::Delete => flag(self.delete(name).await?),
            Action::Join(member) => {
                let mut shards = self.join(name, member).await?;
                for shard in &mut shards {
                    shard.stream = Database::split(&shard.stream).1;
                }
                table(Reply::of(shards), TopicGroupWrite::ASSIGNMENT_FIELDS)
            }
            Action::Drain { group, member, cancel } => {
                to_resp(self.change(name, &group, TopicGroupWrite::Drain { member, cancel }).await?)
            }
            Action::Commit { group, positions } => {
                to_resp(self.commit(name, &group, positions).await?)
            }
            Action::Seek { group, start } => {
                self.seek(name, &group, start).await.map(|()| Value::OK)?
            }
            Action::ListGroups => {
                Value::Array(self.groups(name, None).await?.into_iter().map(group).collect())
            }
            Action::DescribeGroup(group_name) => {
                self.groups(name, Some(group_name)).await?.pop().map_or(Value::Null, group)
            }
        })
    }
}

fn place(Published { stream, id }: Published) -> Value {
    Value::Array(vec![key_name(&stream), id.map_or(Value::Null, Value::Bulk)])
}

fn flag(is_done: bool) -> Value {
    Value::Integer(i64::from(is_done))
}

fn count(number: u64) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

fn group(ConsumerGroup { description: group, lags }: ConsumerGroup) -> Value {
    let shards = group.shards.into_iter().zip(lags).map(|(share, lag)| {
        Value::map([
            ("shard", count(share.shard.into())),
            ("owner", share.owner.map_or(Value::Null, Value::Bulk)),
            ("position", Value::bulk(share.position.to_string())),
            ("lag", count(lag)),
        ])
    });
    Value::map([
        ("name", Value::Bulk(group.name)),
        ("members", table(Reply::of(group.members), TopicRead::MEMBER)),
        ("shards", Value::Array(shards.collect())),
    ])
}
