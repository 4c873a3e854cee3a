//! Commands on the consumer groups of streams.

use bytes::Bytes;
use flin_data::operation::{
    Claim, ConsumerGroupWrite, Delivered, EntryId, StartPosition, StreamRead, StreamWrite, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::integer;
use super::stream_arguments::{count, end, id, ids, read_stream, start, write_stream};
use super::{Plan, atomic};
use crate::errors::{self, SYNTAX};
use crate::reply::{entries, plain};

/// The default of COUNT of XAUTOCLAIM, as in Redis.
const AUTOCLAIM_COUNT: u32 = 100;

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    if command.name == "xgroup" {
        return administer(command, arguments);
    }
    let (key, group, rest) = (&arguments[0], &arguments[1], &arguments[2..]);
    let write = |write| {
        let write = StreamWrite::Group { name: group.clone(), write };
        Ok(write_stream(key, write, plain))
    };
    match command.name {
        "xack" => write(ConsumerGroupWrite::Acknowledge { ids: ids(rest)? }),
        "xautoclaim" => write(claim_all(rest)?),
        "xclaim" => write(claim(rest)?),
        "xpending" => pending(key, group, rest),
        _ => Err(SYNTAX),
    }
}

/// `CREATE key group id|$ [MKSTREAM]`, `SETID key group id|$`, `DESTROY key group`, `CREATECONSUMER key group consumer` or
/// `DELCONSUMER key group consumer`
fn administer(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let subcommand = command.subcommand(&arguments[0]).ok_or(SYNTAX)?;
    let [_, key, group, rest @ ..] = arguments else { return Err(SYNTAX) };
    let syntax = || errors::subcommand_syntax(command, &arguments[0]);
    let since = |id: &Bytes| match &id[..] {
        b"$" => Ok(StartPosition::Now),
        b"-" | b"+" if subcommand.name == "setid" => start(id).map(StartPosition::After),
        _ => self::id(id, 0).map(StartPosition::After),
    };
    let mut entries_read = None;
    let write = match (subcommand.name, rest) {
        ("create", [id, options @ ..]) => {
            let create = options_of_group(options, true, &mut entries_read)?.ok_or_else(syntax)?;
            ConsumerGroupWrite::Create { since: since(id)?, create }
        }
        ("setid", [id, options @ ..]) => {
            options_of_group(options, false, &mut entries_read)?.ok_or_else(syntax)?;
            ConsumerGroupWrite::Set { since: since(id)? }
        }
        ("destroy", []) => ConsumerGroupWrite::Delete,
        ("createconsumer", [consumer]) => {
            ConsumerGroupWrite::CreateConsumer { consumer: consumer.clone() }
        }
        ("delconsumer", [consumer]) => {
            ConsumerGroupWrite::DeleteConsumer { consumer: consumer.clone() }
        }
        _ => return Err(syntax()),
    };
    let of_group = |write| StreamWrite::Group { name: group.clone(), write };
    let Some(count) = entries_read else { return Ok(write_stream(key, of_group(write), plain)) };
    let [write, set_count] = [write, ConsumerGroupWrite::SetEntriesRead { count }]
        .map(|write| Write::Stream { key: key.clone(), write: of_group(write) });
    Ok(atomic(move |atomic| {
        atomic.write(write.clone())?;
        atomic.write(set_count.clone())?;
        Ok(Value::OK)
    }))
}

/// `[MKSTREAM] [ENTRIESREAD count]`; returns whether a missing stream is created, or `None` for other options.
fn options_of_group(
    mut options: &[Bytes],
    creates: bool,
    entries_read: &mut Option<u64>,
) -> Result<Option<bool>, Value> {
    let mut create = false;
    while let [name, rest @ ..] = options {
        let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
        options = match rest {
            rest if creates && is("mkstream") => {
                create = true;
                rest
            }
            [count, rest @ ..] if is("entriesread") => {
                if integer(count)? < -1 {
                    return Err(errors::constant(
                        "ERR value for ENTRIESREAD must be positive or -1",
                    ));
                }
                *entries_read = u64::try_from(integer(count)?).ok();
                rest
            }
            _ => return Ok(None),
        };
    }
    Ok(Some(create))
}

/// `[[IDLE min-idle-ms] start end count [consumer]]`
fn pending(key: &Bytes, group: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let group = group.clone();
    if arguments.is_empty() {
        return Ok(read_stream(key, StreamRead::Pending { group }, entries));
    }
    let (idle_ms, rest) = match arguments {
        [name, ms, rest @ ..] if name.eq_ignore_ascii_case(b"idle") && arguments.len() > 3 => {
            (u64::try_from(integer(ms)?).unwrap_or(0), rest)
        }
        rest => (0, rest),
    };
    // Redis ignores a few more arguments, too.
    let ([from, to, most, rest @ ..], ..=6) = (rest, arguments.len()) else { return Err(SYNTAX) };
    let (count, consumer) = (count(most)?, rest.first().cloned());
    let (from, to) = (start(from)?, end(to)?);
    let read = StreamRead::PendingRange { group, consumer, from, to, count, idle_ms };
    Ok(read_stream(key, read, plain))
}

/// The minimum time that an entry has been pending.
fn least_idle_ms(argument: &Bytes, command: &str) -> Result<u64, Value> {
    let words = |_| Value::error(format!("ERR Invalid min-idle-time argument for {command}"));
    integer(argument).map(|ms| u64::try_from(ms).unwrap_or(0)).map_err(words)
}

/// `consumer min-idle-ms id [id ...] [options]`
fn claim(arguments: &[Bytes]) -> Result<ConsumerGroupWrite, Value> {
    let consumer = arguments[0].clone();
    let idle_ms = least_idle_ms(&arguments[1], "XCLAIM")?;
    let names = arguments[2..].iter().map_while(|argument| EntryId::parse(argument, 0).ok());
    let ids: Vec<_> = names.collect();
    let mut options = &arguments[2 + ids.len()..];
    let (mut claim, mut last) = (Claim { idle_ms, ..Claim::default() }, EntryId::default());
    while let [name, rest @ ..] = options {
        let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
        let number = |value: &Bytes, option: &str| {
            let words =
                |_| Value::error(format!("ERR Invalid {option} option argument for XCLAIM"));
            integer(value).map_err(words)
        };
        options = match rest {
            rest if is("force") => {
                claim.force = true;
                rest
            }
            rest if is("justid") => {
                claim.names_only = true;
                rest
            }
            [ms, rest @ ..] if is("idle") => {
                let ms = u64::try_from(number(ms, "IDLE")?).unwrap_or(0);
                claim.delivered = Some(Delivered::Ago(ms));
                rest
            }
            [ms, rest @ ..] if is("time") => {
                claim.delivered = u64::try_from(number(ms, "TIME")?).ok().map(Delivered::At);
                rest
            }
            [count, rest @ ..] if is("retrycount") => {
                claim.deliveries = u64::try_from(number(count, "RETRYCOUNT")?).ok();
                rest
            }
            [id, rest @ ..] if is("lastid") => {
                last = self::id(id, 0)?;
                rest
            }
            _ => {
                let name = String::from_utf8_lossy(name).into_owned();
                return Err(Value::error(format!("ERR Unrecognized XCLAIM option '{name}'")));
            }
        };
    }
    Ok(ConsumerGroupWrite::Claim { consumer, ids, claim, last })
}

/// `consumer min-idle-ms start [COUNT count] [JUSTID]`
fn claim_all(arguments: &[Bytes]) -> Result<ConsumerGroupWrite, Value> {
    let consumer = arguments[0].clone();
    let idle_ms = least_idle_ms(&arguments[1], "XAUTOCLAIM")?;
    let (from, mut options) = (start(&arguments[2])?, &arguments[3..]);
    let (mut claim, mut count) = (Claim { idle_ms, ..Claim::default() }, AUTOCLAIM_COUNT);
    while let [name, rest @ ..] = options {
        options = match rest {
            [most, rest @ ..] if name.eq_ignore_ascii_case(b"count") => {
                let refused = || errors::constant("ERR COUNT must be > 0");
                let most = integer(most).ok().filter(|most| *most > 0).ok_or_else(refused)?;
                count = u32::try_from(most).unwrap_or(u32::MAX);
                rest
            }
            rest if name.eq_ignore_ascii_case(b"justid") => {
                claim.names_only = true;
                rest
            }
            _ => return Err(SYNTAX),
        };
    }
    Ok(ConsumerGroupWrite::ClaimAll { consumer, from, count, claim })
}
