//! Commands on topics. Their names begin with `T.`, as those of Redis modules do.

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::database::Database;
use flin_data::operation::{
    EntryId, Position, Producer, Refusal, Reply, STREAM_LIMITS, StartPosition, TopicGroupWrite,
    TopicWrite, Write,
};
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{NOT_NEGATIVE, named_natural, natural, number_in};
use super::stream_arguments::id;
use super::{Plan, Procedure, stream_reads};
use crate::Mode;
use crate::context::Context;
use crate::errors::{self, SYNTAX};
use crate::keyspace::OperationError;
use crate::keyspace::topics::{Entry, Group, GroupMember, Limits, SESSION_MS, Topics};
use crate::operation::Operation;
use crate::reply::{plain, table, value};

/// A command on a topic that concerns several partitions.
pub(crate) struct TopicCommand {
    topic: Bytes,
    action: Action,
}

enum Action {
    Create { shards: u32, limits: Limits },
    SetLimits(Limits),
    GetLimits,
    Describe,
    ListShards,
    Publish { key: Bytes, fields: Vec<Bytes>, producer: Option<Producer> },
    PublishBatch { batch: Batch, producer: Option<Producer> },
    Delete,
    Join { group: Bytes, member: Bytes, session_ms: u64, start: StartPosition },
    Seek { group: Bytes, start: StartPosition },
    ListGroups,
    DescribeGroup(Bytes),
}

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (name, rest) = (&arguments[0], &arguments[1..]);
    let act = |action| {
        let command = TopicCommand { topic: name.clone(), action };
        Ok(Plan::Procedure(Procedure::Topic(command)))
    };
    let change_group = |write| Ok(change_group(name, &rest[0], write));
    match command.name {
        "t.batch" => act(batch(rest)?),
        "t.commit" => change_group(commit(&rest[1..], false)?),
        "t.config" if rest.is_empty() => act(Action::GetLimits),
        "t.config" => act(Action::SetLimits(limits(rest)?)),
        "t.create" => {
            let shards = natural_or(&rest[0], Refusal::ShardsOutOfRange)?;
            act(Action::Create { shards, limits: limits(&rest[1..])? })
        }
        "t.delete" => act(Action::Delete),
        "t.forget" => change_group(TopicGroupWrite::Delete),
        "t.group" => act(Action::DescribeGroup(rest[0].clone())),
        "t.groups" => act(Action::ListGroups),
        "t.info" => act(Action::Describe),
        "t.join" => act(join(rest)?),
        "t.leave" => change_group(TopicGroupWrite::Leave { member: rest[1].clone() }),
        "t.publish" => act(publish(rest)?),
        "t.read" => stream_reads::plan(command, arguments),
        "t.release" => change_group(commit(&rest[1..], true)?),
        "t.shards" => act(Action::ListShards),
        "t.seek" => act(Action::Seek { group: rest[0].clone(), start: start(&rest[1])? }),
        _ => Err(SYNTAX),
    }
}

fn change_group(topic: &Bytes, group: &Bytes, write: TopicGroupWrite) -> Plan {
    let write = TopicWrite::Group { name: group.clone(), write };
    Plan::One(Operation::Write(Write::Topic { key: topic.clone(), write }), plain)
}

fn number(name: &str, unit: &str, argument: &Bytes) -> Result<u64, Value> {
    number_in(name, unit, argument, NOT_NEGATIVE)
}

/// A number whose range the operation checks. Anything else gets the same error, which names the range.
fn natural_or(argument: &Bytes, out_of_range: Refusal) -> Result<u32, Value> {
    natural(argument).map_err(|_| Value::error(format!("ERR {out_of_range}")))
}

/// `id|$`
fn start(argument: &Bytes) -> Result<StartPosition, Value> {
    if argument == "$" { Ok(StartPosition::Now) } else { id(argument, 0).map(StartPosition::After) }
}

/// `[MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]`
fn limits(arguments: &[Bytes]) -> Result<Limits, Value> {
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(SYNTAX) };
    let mut limits = Limits::default();
    for [name, value] in pairs {
        let known =
            STREAM_LIMITS.iter().position(|limit| name.eq_ignore_ascii_case(limit.as_bytes()));
        let Some(known) = known else {
            return Err(errors::unknown_setting(name, &STREAM_LIMITS));
        };
        let value = match STREAM_LIMITS[known] {
            name @ "max-length" => number(name, "entries", value)?,
            name @ "retention-ms" => number(name, "milliseconds", value)?,
            name @ "max-bytes" => number(name, "bytes", value)?,
            name @ "compact" => number_in(name, "", value, 0..=1)
                .map_err(|_| errors::constant("ERR compact is 0 or 1"))?,
            name => number(name, "", value)?,
        };
        limits[known] = Some(value);
    }
    Ok(limits)
}

/// `group member [SESSION ms] [START id|$]`
fn join(arguments: &[Bytes]) -> Result<Action, Value> {
    let [group, member, options @ ..] = arguments else { return Err(SYNTAX) };
    let (pairs, []) = options.as_chunks::<2>() else { return Err(SYNTAX) };
    let (mut session_ms, mut start) = (SESSION_MS, StartPosition::After(EntryId::default()));
    for [name, value] in pairs {
        match &name.to_ascii_uppercase()[..] {
            b"SESSION" => session_ms = u64::from(natural_or(value, Refusal::SessionOutOfRange)?),
            b"START" => start = self::start(value)?,
            _ => return Err(SYNTAX),
        }
    }
    Ok(Action::Join { group: group.clone(), member: member.clone(), session_ms, start })
}

/// `shard generation id [shard generation id ...]`
fn commit(arguments: &[Bytes], release: bool) -> Result<TopicGroupWrite, Value> {
    let (positions, []) = arguments.as_chunks::<3>() else { return Err(SYNTAX) };
    let position = |[shard, generation, last]: &[Bytes; 3]| {
        let shard = named_natural("the shard", "", shard)?;
        let generation = number("the generation", "", generation)?;
        Ok(Position { shard, generation, id: id(last, 0)?, release })
    };
    let positions = positions.iter().map(position).collect::<Result<_, Value>>()?;
    Ok(TopicGroupWrite::Commit { positions })
}

/// `batch [ONCE producer sequence]`
fn batch(arguments: &[Bytes]) -> Result<Action, Value> {
    let producer = match arguments {
        [_] => None,
        [_, once, name, sequence] if once.eq_ignore_ascii_case(b"once") => {
            Some(Producer { name: name.clone(), sequence: number("the sequence", "", sequence)? })
        }
        _ => return Err(SYNTAX),
    };
    let batch = Batch::open(arguments[0].clone());
    let batch = batch.map_err(|error| Value::error(format!("ERR {error}")))?;
    Ok(Action::PublishBatch { batch, producer })
}

/// `key [ONCE producer sequence] field value [field value ...]`
fn publish(arguments: &[Bytes]) -> Result<Action, Value> {
    let (key, mut fields) = arguments.split_first().ok_or(SYNTAX)?;
    let mut producer = None;
    // Fields come in pairs, so that a field may have this name.
    if let [once, name, sequence, rest @ ..] = fields
        && once.eq_ignore_ascii_case(b"once")
        && !fields.len().is_multiple_of(2)
    {
        producer =
            Some(Producer { name: name.clone(), sequence: number("the sequence", "", sequence)? });
        fields = rest;
    }
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(SYNTAX);
    }
    Ok(Action::Publish { key: key.clone(), fields: fields.to_vec(), producer })
}

impl TopicCommand {
    pub(super) async fn run(self, context: Context<'_>) -> Value {
        let Context { command, keyspace, topology, .. } = context;
        let done = self.execute(Topics { keyspace }, command).await;
        done.unwrap_or_else(|error| errors::operation(&error, command, None, Mode::Proxy, topology))
    }

    async fn execute(
        self,
        topics: Topics<'_>,
        command: &'static Command,
    ) -> Result<Value, OperationError> {
        let name = self.topic;
        Ok(match self.action {
            Action::Create { shards, limits } => flag(topics.create(&name, shards, limits).await?),
            Action::SetLimits(limits) => topics.limit(&name, limits).await.map(|()| Value::OK)?,
            Action::GetLimits => topics.describe(&name).await?.map_or(Value::Null, |topic| {
                let limits = topic.limits.into_iter().map(count);
                Value::Map(STREAM_LIMITS.iter().map(|name| Value::text(name)).zip(limits).collect())
            }),
            Action::Describe => topics.describe(&name).await?.map_or(Value::Null, |topic| {
                let shards = topic.shards.into_iter().map(|shard| {
                    named([
                        ("stream", stream_name(&shard.stream)),
                        ("length", count(shard.length)),
                        ("bytes", count(shard.bytes)),
                        ("last-id", Value::Bulk(shard.last_id)),
                    ])
                });
                Value::Array(shards.collect())
            }),
            Action::ListShards => {
                let (streams, _) = topics.streams(&name).await?;
                Value::Array(streams.iter().map(stream_name).collect())
            }
            Action::Publish { key, fields, producer } => {
                let places = topics.publish(&name, vec![Entry { key, fields }], producer).await?;
                let place = places.into_iter().next().map(|place| {
                    let id = place.id.map_or(Value::Null, Value::Bulk);
                    Value::Array(vec![stream_name(&place.stream), id])
                });
                place.unwrap_or(Value::Null)
            }
            Action::PublishBatch { batch, producer } => {
                let place = topics.publish_batch(&name, batch, producer).await?;
                place.ids.map_or(Value::NullArray, |ids| Value::Array(ids.map(Value::Bulk).into()))
            }
            Action::Delete => flag(topics.delete(&name).await?),
            Action::Join { group, member, session_ms, start } => {
                let member = GroupMember { group, member, session_ms, start };
                let shares = topics.join(&name, member).await?;
                value(shares, assigned_shards, command)
            }
            Action::Seek { group, start } => {
                topics.seek(&name, &group, start).await.map(|()| Value::OK)?
            }
            Action::ListGroups => {
                Value::Array(topics.groups(&name, None).await?.into_iter().map(group).collect())
            }
            Action::DescribeGroup(one) => {
                topics.groups(&name, Some(one)).await?.pop().map_or(Value::Null, group)
            }
        })
    }
}

fn stream_name(key: &Bytes) -> Value {
    Value::Bulk(Database::split(key).1)
}

/// The reply of `T.JOIN`.
fn assigned_shards(mut reply: Reply, command: &'static Command) -> Value {
    if let Reply::Array(rows) = &mut reply {
        for row in rows {
            if let Reply::Array(fields) = row
                && let [_, Reply::Bytes(stream), ..] = &mut fields[..]
            {
                *stream = Database::split(stream).1;
            }
        }
    }
    table(reply, TopicGroupWrite::SHARE, command)
}

fn flag(is_done: bool) -> Value {
    Value::Integer(i64::from(is_done))
}

fn count(number: u64) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

fn named<const N: usize>(pairs: [(&'static str, Value); N]) -> Value {
    Value::Map(pairs.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
}

fn group(group: Group) -> Value {
    let members = group.members.into_iter().map(|member| {
        named([
            ("name", Value::Bulk(member.name)),
            ("shards", count(member.shards)),
            ("idle", count(member.idle_ms)),
        ])
    });
    let shards = group.shards.into_iter().enumerate().map(|(shard, share)| {
        named([
            ("shard", count(shard as u64)),
            ("owner", share.owner.map_or(Value::Null, Value::Bulk)),
            ("position", Value::Bulk(share.position)),
            ("lag", count(share.lag)),
        ])
    });
    named([
        ("name", Value::Bulk(group.name)),
        ("members", Value::Array(members.collect())),
        ("shards", Value::Array(shards.collect())),
    ])
}
