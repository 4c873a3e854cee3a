//! Topic commands. Their names have the prefix `T.`, in the style of Redis module commands.

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::operation::{
    EntryId, Kind, Position, Producer, Refusal, STREAM_LIMITS, StartPosition, TopicGroupWrite,
    TopicWrite, Write,
};
use flin_resp::Value;

use super::databases::list_names;
use super::streams::arguments::{id, position};
use super::streams::reads::{t_fetch, t_read};
use crate::arguments::{
    NON_NEGATIVE, parse_count, parse_in_range, parse_named_count, setting_position,
};
use crate::errors::{self, SYNTAX};
use crate::procedure::{Entry, GroupMember, Limits, TopicAction};
use crate::reply::to_resp;
use crate::shards::in_transaction::on_topic;
use crate::shards::publishing::ENTRIES_MAX;
use crate::shards::topics::SESSION_MS;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("t.batch", -3, &[Write, DenyOom], Topic)
            .handler(t_batch)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "stream batch [ONCE producer sequence]",
                "Appends the entries of a compressed batch to a stream or shard. The entries get \
                 consecutive ids, and the first and last id are returned.",
            ),
        command("t.commit", -6, &[Write, Fast], Topic)
            .handler(|tx, args| commit(tx, args, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "topic group shard generation id [shard generation id ...]",
                "Records the position up to which each shard has been processed. Returns 1 for \
                 each shard, or 0 if another member now owns it. A position beyond the end of the \
                 shard or before the last commit is rejected.",
            ),
        command("t.config", -2, &[Write], Topic)
            .handler(t_config)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic|stream [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT \
                 0|1]",
                "Returns or changes the limits that apply to each shard. 0 means no limit.",
            ),
        command("t.create", -3, &[Write, DenyOom], Topic)
            .handler(t_create)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic shards [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT \
                 0|1]",
                "Creates a topic. Returns 1, or 0 if the topic already exists with this number of \
                 shards. Existing shards keep their limits.",
            ),
        command("t.delete", 2, &[Write], Topic)
            .handler(|tx, args| on_shards(tx, args, TopicAction::Delete))
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic|stream",
                "Deletes a topic with its groups and shards. Returns 1 if it existed, or 0.",
            ),
        command("t.drain", -4, &[Write, Fast], Topic)
            .handler(t_drain)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic group member [CANCEL]",
                "Stops assigning shards to a member until it leaves or sends `CANCEL`. The member \
                 keeps the shards that it owns. Returns 1, or 0 if it is not a member.",
            ),
        command("t.fetch", -3, &[ReadOnly, Blocking], Topic)
            .handler(t_fetch)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "stream id|$ [COUNT count] [BLOCK ms]",
                "Returns the entries of a stream or shard after an id, each as its id, its key and \
                 its fields. The key is nil if it is empty or unknown. Fails if the stream is \
                 deleted while the command waits.",
            ),
        command("t.forget", 3, &[Write, Fast], Topic)
            .handler(t_forget)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "topic group",
                "Deletes a consumer group. Returns 1 if it existed, and 0 otherwise.",
            ),
        command("t.group", 3, &[ReadOnly], Topic)
            .handler(t_group)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic group",
                "Describes a consumer group's members and each shard's owner, position and lag.",
            ),
        command("t.groups", 2, &[ReadOnly], Topic)
            .handler(|tx, args| on_shards(tx, args, TopicAction::ListGroups))
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs("topic", "Describes all consumer groups."),
        command("t.info", 2, &[ReadOnly], Topic)
            .handler(|tx, args| on_shards(tx, args, TopicAction::Describe))
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs("topic|stream", "Describes the shards."),
        command("t.join", -4, &[Write, Fast], Topic)
            .handler(t_join)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic group member [SESSION ms] [START id|$]",
                "Joins a consumer group or renews the membership. Returns the member's shards.",
            ),
        command("t.leave", 4, &[Write, Fast], Topic)
            .handler(t_leave)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "topic group member",
                "Removes a member from a consumer group. Returns 1 if it was a member, or 0.",
            ),
        command("t.list", -1, &[ReadOnly], Topic)
            .handler(|tx, args| list_names(tx, args, Kind::Topic))
            .key_spec(Keys::None, Scope::Cluster)
            .docs(
                "[pattern]",
                "Returns the sorted names of all topics, or of the topics that match a pattern. \
                 Like `KEYS`, this command visits every key.",
            ),
        command("t.mpublish", -5, &[Write, DenyOom], Topic)
            .handler(t_mpublish)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic|stream [ONCE producer sequence] ENTRY entry-key count [field value ...] \
                 [ENTRY ...]",
                "Appends up to 10,000 entries, each with `count` fields, and returns the stream \
                 and the id of each. Each shard adds its entries atomically. An entry with a key \
                 and no fields is a deletion marker. The topic or stream must exist.",
            ),
        command("t.publish", -5, &[Write, DenyOom], Topic)
            .handler(t_publish)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic|stream entry-key [ONCE producer sequence] field value [field value ...]",
                "Appends an entry to the shard for `entry-key`, or to any shard if that is empty. \
                 Returns the stream and the id. Like `XADD`, creates a stream for an unknown name.",
            ),
        command("t.read", -4, &[ReadOnly, Blocking, MovableKeys], Topic)
            .handler(t_read)
            .key_spec(Keys::AfterStreams, Scope::Key)
            .docs(
                "[COUNT count] [BLOCK ms] [WITHKEYS] STREAMS key [key ...] id [id ...]",
                "Like `XREAD`, but returns batches still compressed, each as an id, the number of \
                 entries to skip, and the batch. The id belongs to the first entry that is not \
                 skipped. The reply may contain more than `COUNT` entries. With `WITHKEYS`, an \
                 entry outside a batch has its key as a third element, if the key is known. \
                 Fails if a shard is deleted while the command waits.",
            ),
        command("t.release", -6, &[Write, Fast], Topic)
            .handler(|tx, args| commit(tx, args, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "topic group shard generation id [shard generation id ...]",
                "Like `T.COMMIT`, but also releases the shards so that other members can own them.",
            ),
        command("t.seek", 4, &[Write, Fast], Topic)
            .handler(t_seek)
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs(
                "topic group id|$",
                "Moves a consumer group's position to an id. The group must have no members.",
            ),
        command("t.shards", 2, &[ReadOnly, Fast], Topic)
            .handler(|tx, args| on_shards(tx, args, TopicAction::ListShards))
            .key_spec(ONE_KEY, Scope::PartitionEach)
            .docs("topic|stream", "Returns the names of the shards, in order."),
    ]
};

/// Implements the commands whose only argument is the topic's name.
fn on_shards(tx: &mut Tx, args: &mut Args, action: TopicAction) -> Result {
    on_topic(tx, args.parse()?, action)
}

fn t_create(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let shards = parse_count_or(args.value()?, Refusal::ShardsOutOfRange)?;
    on_topic(tx, key, TopicAction::Create { shards, limits: limits(args.rest())? })
}

fn t_config(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let action = match args.rest() {
        [] => TopicAction::GetLimits,
        settings => TopicAction::SetLimits(limits(settings)?),
    };
    on_topic(tx, key, action)
}

fn t_publish(tx: &mut Tx, args: &mut Args) -> Result {
    let (topic, key) = args.parse()?;
    // Fields come in pairs, so only an odd number of arguments can start with the `ONCE` option.
    // This allows a field to be called `ONCE`.
    let producer = if args.rest().len().is_multiple_of(2) { None } else { once(args)? };
    if args.rest().is_empty() || !args.rest().len().is_multiple_of(2) {
        return Ok(SYNTAX);
    }

    on_topic(tx, topic, TopicAction::Publish { key, fields: args.rest().to_vec(), producer })
}

fn t_mpublish(tx: &mut Tx, args: &mut Args) -> Result {
    let topic = args.parse()?;
    let producer = once(args)?;

    let mut entries = vec![entry(args)?];
    while !args.rest().is_empty() {
        if entries.len() == ENTRIES_MAX {
            let error = format!("ERR at most {ENTRIES_MAX} entries can be published at a time");
            return Ok(Value::error(error));
        }
        entries.push(entry(args)?);
    }

    on_topic(tx, topic, TopicAction::PublishMany { entries, producer })
}

/// Parses `ENTRY key count [field value ...]`.
fn entry(args: &mut Args) -> Result<Entry, Value> {
    if !args.flag("entry") {
        return Err(errors::static_error("ERR expected ENTRY key count [field value ...]"));
    }
    let key: Bytes = args.parse()?;
    let count = parse_named_count("the number of fields", "", args.value()?)?;
    if count == 0 && key.is_empty() {
        return Err(errors::static_error("ERR an entry needs a key or at least one field"));
    }

    let too_few = errors::static_error("ERR an entry has fewer field-value pairs than its count");
    let fields = args.values(2 * count as usize).ok_or(too_few)?;
    Ok(Entry { key, fields: fields.to_vec() })
}

fn t_batch(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, frame) = args.parse()?;
    let producer = if args.rest().len() == 3 { once(args)? } else { None };
    args.end()?;

    let batch = Batch::open(frame).map_err(|error| Value::error(format!("ERR {error}")))?;
    on_topic(tx, key, TopicAction::PublishBatch { batch, producer })
}

fn t_join(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, group, member) = args.parse()?;
    let (pairs, []) = args.rest().as_chunks::<2>() else { return Ok(SYNTAX) };
    let mut session_ms = SESSION_MS;
    let mut start = StartPosition::After(EntryId::default());
    for [name, value] in pairs {
        match &name.to_ascii_uppercase()[..] {
            b"SESSION" => session_ms = parse_count_or(value, Refusal::SessionOutOfRange)?.into(),
            b"START" => start = position(value)?,
            _ => return Ok(SYNTAX),
        }
    }

    on_topic(tx, key, TopicAction::Join(GroupMember { group, member, session_ms, start }))
}

fn t_seek(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, group) = args.parse()?;
    on_topic(tx, key, TopicAction::Seek { group, start: position(args.value()?)? })
}

fn t_group(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, group) = args.parse()?;
    on_topic(tx, key, TopicAction::DescribeGroup(group))
}

fn commit(tx: &mut Tx, args: &mut Args, release: bool) -> Result {
    let (key, group) = args.parse()?;
    let (positions, []) = args.rest().as_chunks::<3>() else { return Ok(SYNTAX) };
    let parse = |[shard, generation, last]: &[Bytes; 3]| {
        let shard = parse_named_count("the shard", "", shard)?;
        let generation = number("the generation", "", generation)?;
        Ok(Position { shard, generation, id: id(last)?, release })
    };

    let positions = positions.iter().map(parse).collect::<Result<_, Value>>()?;
    on_topic(tx, key, TopicAction::Commit { group, positions })
}

fn t_drain(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, group, member) = args.parse()?;
    let cancel = args.flag("cancel");
    args.end()?;
    on_topic(tx, key, TopicAction::Drain { group, member, cancel })
}

fn t_leave(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, group, member) = args.parse()?;
    write_group(tx, key, group, TopicGroupWrite::Leave { member })
}

fn t_forget(tx: &mut Tx, args: &mut Args) -> Result {
    write_group(tx, args.parse()?, args.parse()?, TopicGroupWrite::Delete)
}

fn write_group(tx: &mut Tx, key: Bytes, name: Bytes, write: TopicGroupWrite) -> Result {
    tx.write(Write::Topic { key, write: TopicWrite::Group { name, write } }).map(to_resp)
}

/// Parses `[ONCE producer sequence]`.
fn once(args: &mut Args) -> Result<Option<Producer>, Value> {
    if !args.flag("once") {
        return Ok(None);
    }
    Ok(Some(Producer { name: args.parse()?, sequence: number("the sequence", "", args.value()?)? }))
}

/// Parses `[MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]`.
fn limits(arguments: &[Bytes]) -> Result<Limits, Value> {
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(SYNTAX) };

    let mut limits = Limits::default();
    for [name, value] in pairs {
        let index = setting_position(name, &STREAM_LIMITS)?;
        limits[index] = Some(match STREAM_LIMITS[index] {
            name @ "max-length" => number(name, "entries", value)?,
            name @ "retention-ms" => number(name, "milliseconds", value)?,
            name @ "max-bytes" => number(name, "bytes", value)?,
            name @ "compact" => parse_in_range(name, "", value, 0..=1)
                .map_err(|_| errors::static_error("ERR compact is 0 or 1"))?,
            name => number(name, "", value)?,
        });
    }
    Ok(limits)
}

fn number(name: &str, unit: &str, argument: &Bytes) -> Result<u64, Value> {
    parse_in_range(name, unit, argument, NON_NEGATIVE)
}

/// Parses a number whose range is checked later by the operation. An argument that is not a
/// non-negative integer gets the same `out_of_range` error, which states the valid range.
fn parse_count_or(argument: &Bytes, out_of_range: Refusal) -> Result<u32, Value> {
    parse_count(argument).map_err(|_| Value::error(format!("ERR {out_of_range}")))
}
