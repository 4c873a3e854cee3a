//! Implements `XREAD`, `XREADGROUP`, `T.READ` and `T.FETCH`, which read new entries and can wait
//! for them.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    ConsumerGroupWrite, ENTRIES_MAX, EntryId, Read, StreamEntry, StreamRead, StreamWrite, WaitFor,
    Write, split_shard,
};
use flin_resp::Value;

use super::arguments::{count, id};
use crate::arguments::integer;
use crate::errors::{SYNTAX, static_error};
use crate::procedure::{LAST_ENTRY, Source, Wait};
use crate::reply::{bulks, entries};
use crate::{Args, Operation, Result, Tx};

pub(super) fn xread(tx: &mut Tx, args: &mut Args) -> Result {
    let options = ReadOptions::parse(args, Reader::Plain)?;
    read_streams(tx, args, options.timeout, |key, id| {
        if id == "+" {
            let from = EntryId::default();
            let to = EntryId::MAX;
            let last =
                StreamRead::Range { from, to, count: Some(1), reversed: true, with_keys: false };
            return Ok(stream_source(key, from, last));
        }
        Ok(xread_source(key, last_seen(id)?, &options))
    })
}

/// Returns the source for the entries after `id`.
///
/// A client may take a short reply for the end of the stream, so it gets all the entries that it
/// asked for if they fit in a reply. It must also make progress however far behind it is, so it
/// gets a page otherwise. A client that blocks without a count will ask again, and always gets one.
fn xread_source(key: &Bytes, id: EntryId, options: &ReadOptions<'_>) -> Source {
    let page = StreamRead::After { id, count: options.count, with_keys: false };
    let count = match options.count {
        0 if options.timeout != Some(Duration::ZERO) => return stream_source(key, id, page),
        0 => Some(ENTRIES_MAX),
        count => Some(count.min(ENTRIES_MAX)),
    };
    let Some(from) = id.next() else { return stream_source(key, id, page) };

    let to = EntryId::MAX;
    let all = StreamRead::Range { from, to, count, reversed: false, with_keys: false };
    let first_page = Some(Read::Stream { key: key.clone(), read: page });
    Source { first_page, ..stream_source(key, id, all) }
}

pub(crate) fn t_read(tx: &mut Tx, args: &mut Args) -> Result {
    let options = ReadOptions::parse(args, Reader::Batches)?;
    read_streams(tx, args, options.timeout, |key, id| {
        let id = last_seen(id)?;
        let read = StreamRead::Batches { id, count: options.count, with_keys: options.with_keys };

        // A plain stream is followed by its name, as in `XREAD`.
        let ends_on_deletion = split_shard(key).is_some();
        Ok(Source { ends_on_deletion, ..stream_source(key, id, read) })
    })
}

pub(crate) fn t_fetch(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let id = last_seen(args.value()?)?;

    // Without `BLOCK`, the command does not wait.
    let mut wait = Some(Duration::ZERO);
    let mut limit = 0;
    while let Some(name) = args.option() {
        match name.as_str() {
            "BLOCK" => wait = timeout(args.value()?)?,
            "COUNT" => limit = count(args.value()?)?,
            _ => return Ok(SYNTAX),
        }
    }

    let read = StreamRead::After { id, count: limit, with_keys: true };
    let source = Source { ends_on_deletion: true, ..stream_source(key, id, read) };
    let wait = Wait { sources: vec![source], timeout: wait, uses_all: true };
    let found: Vec<StreamEntry> = match tx.wait(wait)?.pop() {
        Some((_, reply)) => reply.parse()?,
        None => Vec::new(),
    };

    let entry = |StreamEntry { id, fields, key }| {
        let key = key.map_or(Value::Null, Value::Bulk);
        Value::Array(vec![Value::Bulk(id), key, bulks(fields.unwrap_or_default())])
    };
    Ok(Value::Array(found.into_iter().map(entry).collect()))
}

pub(super) fn xreadgroup(tx: &mut Tx, args: &mut Args) -> Result {
    let ReadOptions { timeout, count, group, acknowledged, claim_idle_ms, .. } =
        ReadOptions::parse(args, Reader::Group)?;
    let (group, consumer) = group.ok_or(static_error("ERR Missing GROUP option for XREADGROUP"))?;

    read_streams(tx, args, timeout, |key, after| {
        let consumer = consumer.clone();
        let write = match (&after[..], claim_idle_ms) {
            (b">", None) => ConsumerGroupWrite::Deliver { consumer, count, acknowledged },
            (b">", Some(idle_ms)) => {
                ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms }
            }
            (b"$", _) => {
                return Err(static_error(
                    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read \
                     the history of this consumer by specifying a proper ID, or use the > ID to \
                     get new messages. The $ ID would just return an empty result set.",
                ));
            }
            _ => ConsumerGroupWrite::Redeliver { consumer, after: id(after)?, count },
        };

        let write = StreamWrite::Group { name: group.clone(), write };
        Ok(Source {
            key: key.clone(),
            awaited: WaitFor::Delivery { group: group.clone() },
            operation: Operation::Write(Write::Stream { key: key.clone(), write }),
            replies_always: after != ">",
            // The write itself is rejected once the consumer group is gone.
            ends_on_deletion: false,
            first_page: None,
        })
    })
}

/// Parses `key [key ...] id [id ...]` and reads the streams. `source` builds the read for each key
/// and its id.
fn read_streams(
    tx: &mut Tx,
    args: &Args,
    timeout: Option<Duration>,
    source: impl Fn(&Bytes, &Bytes) -> Result<Source, Value>,
) -> Result {
    let (keys, ids) = args.rest().split_at(args.rest().len() / 2);
    let sources = keys.iter().zip(ids).map(|(key, id)| source(key, id));
    let sources = sources.collect::<Result<_, Value>>()?;

    let found = tx.wait(Wait { sources, timeout, uses_all: true })?;
    if found.is_empty() {
        return Ok(Value::NullArray);
    }
    Ok(Value::Named(found.into_iter().map(|(name, reply)| (name, entries(reply))).collect()))
}

/// Returns a source that runs `read`, and that has data once the stream contains an entry with an
/// id greater than `after`.
fn stream_source(key: &Bytes, after: EntryId, read: StreamRead) -> Source {
    Source {
        key: key.clone(),
        awaited: WaitFor::Entry { after },
        operation: Operation::Read(Read::Stream { key: key.clone(), read }),
        replies_always: false,
        ends_on_deletion: false,
        first_page: None,
    }
}

/// Parses `id|$`.
fn last_seen(argument: &[u8]) -> Result<EntryId, Value> {
    match argument {
        b"$" => Ok(LAST_ENTRY),
        b">" => Err(static_error(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
             <consumer> option.",
        )),
        _ => id(argument),
    }
}

/// The command whose options are parsed: `XREAD`, `XREADGROUP` or `T.READ`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    Plain,
    Group,
    Batches,
}

/// The options `[GROUP group consumer] [COUNT count] [BLOCK ms] [CLAIM ms] [NOACK] [WITHKEYS]
/// STREAMS`.
#[derive(Default)]
struct ReadOptions<'a> {
    timeout: Option<Duration>,
    count: u32,
    /// The consumer group and the consumer to read as.
    group: Option<(&'a Bytes, &'a Bytes)>,
    acknowledged: bool,
    claim_idle_ms: Option<u64>,
    with_keys: bool,
}

impl<'a> ReadOptions<'a> {
    /// Parses the options, and checks that they are followed by equal numbers of keys and ids.
    fn parse(args: &mut Args<'a>, reader: Reader) -> Result<Self, Value> {
        let only_for_groups = |option: &str| match reader == Reader::Group {
            true => Ok(()),
            false => Err(Value::error(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))),
        };

        // Without `BLOCK`, the command does not wait.
        let mut options = ReadOptions { timeout: Some(Duration::ZERO), ..ReadOptions::default() };
        loop {
            let left = args.rest().len();
            if left > 1 && args.flag("streams") {
                break;
            } else if args.flag("block") {
                options.timeout = timeout(args.value()?)?;
            } else if args.flag("count") {
                options.count = count(args.value()?)?;
            } else if left > 1 && args.flag("claim") {
                only_for_groups("CLAIM")?;
                options.claim_idle_ms = Some(min_idle_ms(args.value()?)?);
            } else if left > 2 && args.flag("group") {
                only_for_groups("GROUP")?;
                options.group = Some((args.value()?, args.value()?));
            } else if args.flag("noack") {
                only_for_groups("NOACK")?;
                options.acknowledged = true;
            } else if reader == Reader::Batches && args.flag("withkeys") {
                options.with_keys = true;
            } else {
                return Err(SYNTAX);
            }
        }

        if !args.rest().len().is_multiple_of(2) {
            return Err(static_error(
                "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be \
                 specified.",
            ));
        }
        Ok(options)
    }
}

fn min_idle_ms(ms: &Bytes) -> Result<u64, Value> {
    let no_number = |_| static_error("ERR min-idle-time is not an integer or out of range");
    let negative = |_| static_error("ERR min-idle-time must be a positive integer");
    u64::try_from(integer(ms).map_err(no_number)?).map_err(negative)
}

/// Parses a timeout in milliseconds. Returns `None` for 0, which means no timeout.
fn timeout(ms: &Bytes) -> Result<Option<Duration>, Value> {
    let no_number = |_| static_error("ERR timeout is not an integer or out of range");
    match u64::try_from(integer(ms).map_err(no_number)?) {
        Ok(0) => Ok(None),
        Ok(ms) => Ok(Some(Duration::from_millis(ms))),
        Err(_negative) => Err(static_error("ERR timeout is negative")),
    }
}
