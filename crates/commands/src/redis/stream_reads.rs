//! XREAD, XREADGROUP and T.READ: reading new entries, and waiting for them.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    ConsumerGroupWrite, EntryId, Read, StreamRead, StreamWrite, WaitFor, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::integer;
use super::stream_arguments::{count, id};
use super::{Plan, Procedure};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::redis::blocking::{BlockingCommand, BlockingReply, LAST_ENTRY, Source};
use crate::reply::entries;

/// The options before the word `STREAMS`.
#[derive(Default)]
struct Options<'a> {
    block: Option<Option<Duration>>,
    count: u32,
    /// The group and the consumer that read.
    group: Option<(&'a Bytes, &'a Bytes)>,
    acknowledged: bool,
    claim_idle_ms: Option<u64>,
}

/// `[GROUP group consumer] [COUNT count] [BLOCK ms] [CLAIM ms] [NOACK] STREAMS key [key ...] id [id ...]`
pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let is_for_group = command.name == "xreadgroup";
    let mut options = Options::default();
    let mut rest = arguments;
    let streams = loop {
        let [name, following @ ..] = rest else { return Err(SYNTAX) };
        let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
        rest = match following {
            [ms, rest @ ..] if is("block") => {
                options.block = Some(timeout(ms)?);
                rest
            }
            [most, rest @ ..] if is("count") => {
                options.count = count(most)?;
                rest
            }
            [_, ..] if is("claim") && !is_for_group => return Err(only_for_groups("CLAIM")),
            [ms, rest @ ..] if is("claim") => {
                options.claim_idle_ms = Some(least_idle_ms(ms)?);
                rest
            }
            [_, ..] if is("streams") => break following,
            [_, _, ..] if is("group") && !is_for_group => return Err(only_for_groups("GROUP")),
            [group, consumer, rest @ ..] if is("group") => {
                options.group = Some((group, consumer));
                rest
            }
            _ if is("noack") && !is_for_group => return Err(only_for_groups("NOACK")),
            rest if is("noack") => {
                options.acknowledged = true;
                rest
            }
            _ => return Err(SYNTAX),
        };
    };
    if !streams.len().is_multiple_of(2) {
        return Err(errors::constant(
            "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
        ));
    }
    if is_for_group && options.group.is_none() {
        return Err(errors::constant("ERR Missing GROUP option for XREADGROUP"));
    }
    let (keys, ids) = streams.split_at(streams.len() / 2);
    let read: fn(EntryId, u32) -> StreamRead = match command.name {
        "t.read" => |id, count| StreamRead::Batches { id, count },
        _ => |id, count| StreamRead::After { id, count },
    };
    let sources = keys.iter().zip(ids).map(|(key, id)| match options.group {
        None if id == "+" && command.name == "xread" => Ok(read_last(key)),
        None => read_after(key, id, |id| read(id, options.count)),
        Some((group, consumer)) => deliver(key, id, group, consumer, &options),
    });
    Ok(Plan::Procedure(Procedure::Blocking(BlockingCommand {
        sources: sources.collect::<Result<_, _>>()?,
        // Without BLOCK the command does not wait.
        timeout: options.block.unwrap_or(Some(Duration::ZERO)),
        format: entries,
        reply: BlockingReply::AllWithKeys,
    })))
}

fn only_for_groups(option: &str) -> Value {
    Value::error(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

fn read_last(key: &Bytes) -> Source {
    let (from, to) = (EntryId::default(), EntryId::MAX);
    let read = StreamRead::Range { from, to, count: Some(1), reversed: true };
    Source {
        key: key.clone(),
        awaited: WaitFor::Entry { after: from },
        operation: Operation::Read(Read::Stream { key: key.clone(), read }),
        replies_always: false,
    }
}

fn read_after(
    key: &Bytes,
    after: &Bytes,
    read: impl FnOnce(EntryId) -> StreamRead,
) -> Result<Source, Value> {
    let after = match &after[..] {
        b"$" => LAST_ENTRY,
        b">" => {
            return Err(errors::constant(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                 <group> <consumer> option.",
            ));
        }
        _ => id(after, 0)?,
    };
    Ok(Source {
        key: key.clone(),
        awaited: WaitFor::Entry { after },
        operation: Operation::Read(Read::Stream { key: key.clone(), read: read(after) }),
        replies_always: false,
    })
}

fn deliver(
    key: &Bytes,
    after: &Bytes,
    group: &Bytes,
    consumer: &Bytes,
    &Options { count, acknowledged, claim_idle_ms, .. }: &Options<'_>,
) -> Result<Source, Value> {
    let consumer = consumer.clone();
    let (write, replies_always) = match &after[..] {
        b">" => match claim_idle_ms {
            None => (ConsumerGroupWrite::Deliver { consumer, count, acknowledged }, false),
            Some(idle_ms) => (
                ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms },
                false,
            ),
        },
        b"$" => {
            return Err(errors::constant(
                "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
                 history of this consumer by specifying a proper ID, or use the > ID to get new \
                 messages. The $ ID would just return an empty result set.",
            ));
        }
        _ => (ConsumerGroupWrite::Redeliver { consumer, after: id(after, 0)?, count }, true),
    };
    let write = StreamWrite::Group { name: group.clone(), write };
    Ok(Source {
        key: key.clone(),
        awaited: WaitFor::Delivery { group: group.clone() },
        operation: Operation::Write(Write::Stream { key: key.clone(), write }),
        replies_always,
    })
}

fn least_idle_ms(ms: &Bytes) -> Result<u64, Value> {
    let no_number = |_| errors::constant("ERR min-idle-time is not an integer or out of range");
    let negative = |_| errors::constant("ERR min-idle-time must be a positive integer");
    u64::try_from(integer(ms).map_err(no_number)?).map_err(negative)
}

/// Milliseconds; 0 means no timeout.
fn timeout(ms: &Bytes) -> Result<Option<Duration>, Value> {
    let no_number = |_| errors::constant("ERR timeout is not an integer or out of range");
    match u64::try_from(integer(ms).map_err(no_number)?) {
        Ok(0) => Ok(None),
        Ok(ms) => Ok(Some(Duration::from_millis(ms))),
        Err(_negative) => Err(errors::constant("ERR timeout is negative")),
    }
}
