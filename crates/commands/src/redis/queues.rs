//! Queue commands. Their names have the prefix `Q.`, in the style of Redis module commands.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    Kind, Message, PRIORITY_MAX, QUEUE_MS_MAX, QUEUE_SHARDS_MAX, QueueRead, QueueSetting,
    QueueSettings, QueueWrite, Receipt, Refusal, Reply, Write,
};
use flin_resp::Value;

use super::databases::list_names;
use crate::arguments::{NON_NEGATIVE, parse_in_range, parse_named_count, setting_position};
use crate::errors::{self, SYNTAX};
use crate::procedure::QueueAction;
use crate::reply::{fields, first, to_resp};
use crate::shards::in_transaction::on_queue;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("q.ack", -3, &[Write, Fast], Queue)
            .handler(q_ack)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key receipt [receipt ...]",
                "Removes messages that have been processed. Returns the number of valid receipts.",
            ),
        command("q.config", -2, &[Write, Fast], Queue)
            .handler(q_config)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [name value ...]",
                "Returns a queue's settings, or changes the given settings.",
            ),
        command("q.dead", -2, &[ReadOnly], Queue)
            .handler(q_dead)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [COUNT count]",
                "Returns the dead letters (messages delivered too many times) and their reasons.",
            ),
        command("q.delete", 2, &[Write], Queue)
            .handler(|tx, args| on_shards(tx, args, QueueAction::Delete))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Deletes a queue with its messages and settings. Returns 1 if it existed, or 0.",
            ),
        command("q.extend", -4, &[Write, Fast], Queue)
            .handler(q_extend)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key ms receipt [receipt ...]",
                "Sets leases to expire the given number of milliseconds from now. Returns the \
                 number of valid receipts.",
            ),
        command("q.len", 2, &[ReadOnly, Fast], Queue)
            .handler(q_len)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Returns the number of ready, leased and delayed messages and of dead letters. All \
                 counts are 0 if the key does not exist.",
            ),
        command("q.list", -1, &[ReadOnly], Queue)
            .handler(|tx, args| list_names(tx, args, Kind::Queue))
            .key_spec(Keys::None, Scope::Cluster)
            .docs(
                "[pattern]",
                "Returns the sorted names of all queues, or of the queues that match a pattern, \
                 without their shards. Like `KEYS`, this command visits every key.",
            ),
        command("q.nack", -3, &[Write, Fast], Queue)
            .handler(q_nack)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key <receipt | [DELAY ms] [REASON words] RECEIPTS receipt [receipt ...]>",
                "Releases leased messages back to the queue so that they can be taken again. \
                 Returns the number of valid receipts.",
            ),
        command("q.peek", -2, &[ReadOnly, Fast], Queue)
            .handler(q_peek)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [COUNT count]",
                "Returns the messages that would be taken next, without leasing them.",
            ),
        command("q.pop", -2, &[Write, Fast, Blocking], Queue)
            .handler(|tx, args| take(tx, args, Some(0)))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [COUNT count] [WAIT ms]",
                "Removes and returns messages. If the reply is lost, the messages are lost too.",
            ),
        command("q.purge", 2, &[Write], Queue)
            .handler(|tx, args| on_shards(tx, args, QueueAction::Write(QueueWrite::Purge)))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key",
                "Removes all messages and returns how many there were. Keeps the settings.",
            ),
        command("q.push", -3, &[Write, DenyOom, Fast], Queue)
            .handler(q_push)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key <payload | [DELAY ms] [PRIORITY 0-9] [TTL ms] [GROUP name] [HEADER name value \
                 ...] <VALUES payload [payload ...] | ID words VALUES payload>>",
                "Adds messages and returns their ids. A message with a known `ID` is not added \
                 again. Messages in the same `GROUP` are leased one at a time, in order. Fails \
                 with `QUEUEFULL` if no message fits. If only some fit, the reply contains that \
                 error in place of each rejected message's id, so check every element.",
            ),
        command("q.redrive", -2, &[Write], Queue)
            .handler(q_redrive)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [COUNT count] [REASON words]",
                "Makes up to 1,000 dead letters ready again and returns the count. With `REASON`, \
                 searches the oldest 10,000 and only selects those whose reason contains the text.",
            ),
        command("q.remove", -3, &[Write], Queue)
            .handler(q_remove)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key id [id ...]",
                "Removes up to 1,000 ready messages, delayed messages or dead letters by id, and \
                 returns the number removed. Leased messages are not removed.",
            ),
        command("q.take", -2, &[Write, Fast, Blocking], Queue)
            .handler(|tx, args| take(tx, args, None))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [COUNT count] [VISIBLE ms] [WAIT ms]",
                "Leases messages. Returns the id, receipt, payload, delivery count and headers of \
                 each message.",
            ),
    ]
};

fn q_push(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let has_options = args.rest().len() > 1;
    let mut delay_ms = 0;
    let mut ttl_ms = None;
    let mut priority = 0;
    let mut deduplication = None;
    let mut group = None;
    let mut headers = Vec::new();
    while has_options && !args.flag("values") {
        match args.option().ok_or(SYNTAX)?.as_str() {
            "DELAY" => delay_ms = milliseconds("DELAY", args.value()?)?,
            "TTL" => ttl_ms = Some(milliseconds("TTL", args.value()?)?),
            "PRIORITY" => {
                let number =
                    parse_in_range("PRIORITY", "", args.value()?, 0..=PRIORITY_MAX.into())?;
                priority = u8::try_from(number).unwrap_or(PRIORITY_MAX);
            }
            "ID" => deduplication = Some(args.parse::<Bytes>()?),
            "GROUP" => group = Some(args.parse::<Bytes>()?),
            "HEADER" => headers.extend([args.parse::<Bytes>()?, args.parse()?]),
            _ => return Ok(SYNTAX),
        }
    }

    if args.rest().is_empty() {
        return Ok(SYNTAX);
    }
    if deduplication.is_some() && args.rest().len() > 1 {
        return Ok(errors::static_error(
            "ERR syntax error: ID names one message, so VALUES takes one payload",
        ));
    }

    let message = |payload: &Bytes| Message {
        payload: payload.clone(),
        headers: headers.clone(),
        deduplication: deduplication.clone(),
        group: group.clone(),
    };
    let messages = args.rest().iter().map(message).collect();
    let push = QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false };
    on_queue(tx, key, QueueAction::Write(push)).map(if has_options { to_resp } else { first })
}

/// Implements `Q.TAKE` and `Q.POP`. `Q.POP` passes a `visible_ms` of 0, which acknowledges the
/// messages immediately.
fn take(tx: &mut Tx, args: &mut Args, mut visible_ms: Option<u64>) -> Result {
    let key = args.parse()?;
    let acknowledges = visible_ms.is_some();
    let mut count = 1;
    let mut wait = Duration::ZERO;
    while let Some(name) = args.option() {
        match name.as_str() {
            "COUNT" => count = message_count(args)?,
            "VISIBLE" if !acknowledges => {
                visible_ms = Some(milliseconds("VISIBLE", args.value()?)?).filter(|ms| *ms > 0);
            }
            "WAIT" => wait = Duration::from_millis(milliseconds("WAIT", args.value()?)?),
            _ => return Ok(SYNTAX),
        }
    }

    let wait = if count > 0 { wait } else { Duration::ZERO };
    on_queue(tx, key, QueueAction::Take(QueueWrite::Lease { count, visible_ms }, wait)).map(to_resp)
}

fn q_ack(tx: &mut Tx, args: &mut Args) -> Result {
    settle(tx, args.parse()?, args, |receipts| QueueWrite::Acknowledge { receipts })
}

fn q_extend(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let visible_ms = milliseconds("the visibility timeout", args.value()?)?;
    settle(tx, key, args, |receipts| QueueWrite::Extend { receipts, visible_ms })
}

fn q_nack(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let has_options = args.rest().len() > 1;
    let mut delay_ms = 0;
    let mut reason = Bytes::new();
    while has_options && !args.flag("receipts") {
        match args.option().ok_or(SYNTAX)?.as_str() {
            "DELAY" => delay_ms = milliseconds("DELAY", args.value()?)?,
            "REASON" => reason = args.parse()?,
            _ => return Ok(SYNTAX),
        }
    }

    let write = |receipts| QueueWrite::Return { receipts, delay_ms, reason: reason.clone() };
    settle(tx, key, args, write)
}

/// Acknowledges, extends or releases leased messages on the shards that their receipts name.
fn settle(
    tx: &mut Tx,
    key: Bytes,
    args: &Args,
    write: impl Fn(Vec<Receipt>) -> QueueWrite,
) -> Result {
    let texts = args.rest().iter().map(|receipt| str::from_utf8(receipt).unwrap_or_default());
    let mut writes = receipts_by_shard(texts, write)?;

    // Most receipts come from the first shard, which can be written directly regardless of the
    // queue's shard count.
    if writes.len() == 1
        && let Some(write) = writes.remove(&0)
    {
        return tx.write(Write::Queue { key, write }).map(to_resp);
    }
    on_queue(tx, key, QueueAction::Settle(writes)).map(to_resp)
}

fn q_config(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let names = QueueSetting::ALL.map(QueueSetting::as_str);
    if args.rest().is_empty() {
        let settings = on_queue(tx, key, QueueAction::Read(QueueRead::Settings))?;
        let all = settings.parse::<QueueSettings>()?.all();
        return Ok(fields(Reply::Array(all.map(|(_, value)| Reply::of(value)).into()), &names));
    }

    let (pairs, []) = args.rest().as_chunks::<2>() else { return Ok(SYNTAX) };
    let setting = |[name, value]: &[Bytes; 2]| {
        let setting = QueueSetting::ALL[setting_position(name, &names)?];
        let (unit, allowed) = setting.unit_and_range();
        Ok((setting, parse_in_range(setting.as_str(), unit, value, allowed)?))
    };
    let settings = pairs.iter().map(setting).collect::<Result<_, Value>>()?;
    on_queue(tx, key, QueueAction::Write(QueueWrite::Configure { settings })).map(to_resp)
}

fn q_dead(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let count = count_or(args, 10)?;
    on_queue(tx, key, QueueAction::Read(QueueRead::Dead { count })).map(to_resp)
}

fn q_peek(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let count = count_or(args, 1)?;
    on_queue(tx, key, QueueAction::Read(QueueRead::Peek { count })).map(to_resp)
}

fn q_len(tx: &mut Tx, args: &mut Args) -> Result {
    let lengths = on_queue(tx, args.parse()?, QueueAction::Read(QueueRead::Lengths))?;
    Ok(fields(lengths, &["ready", "leased", "delayed", "dead"]))
}

/// Implements the commands whose only argument is the queue's name.
fn on_shards(tx: &mut Tx, args: &mut Args, action: QueueAction) -> Result {
    on_queue(tx, args.parse()?, action).map(to_resp)
}

fn q_remove(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let ids = args.rest().iter().map(|id| parse_in_range("the id", "", id, NON_NEGATIVE));
    let remove = QueueWrite::Remove { ids: ids.collect::<Result<_, Value>>()? };
    on_queue(tx, key, QueueAction::Write(remove)).map(to_resp)
}

fn q_redrive(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let mut count = u32::MAX;
    let mut reason = Bytes::new();
    while let Some(name) = args.option() {
        match name.as_str() {
            "COUNT" => count = message_count(args)?,
            "REASON" => reason = args.parse()?,
            _ => return Ok(SYNTAX),
        }
    }

    let redrive = QueueWrite::Redrive { count, after: 0, reason };
    on_queue(tx, key, QueueAction::Write(redrive)).map(first)
}

/// Parses the value of the option `name` as a time in milliseconds.
fn milliseconds(name: &str, argument: &Bytes) -> Result<u64, Value> {
    parse_in_range(name, "milliseconds", argument, 0..=QUEUE_MS_MAX)
}

/// Parses the value of the `COUNT` option.
fn message_count(args: &mut Args) -> Result<u32, Value> {
    parse_named_count("COUNT", "messages", args.value()?)
}

/// Parses `[COUNT count]`, and returns `otherwise` if the option is missing.
fn count_or(args: &mut Args, otherwise: u32) -> Result<u32, Value> {
    match args.rest().len() {
        0 => Ok(otherwise),
        2 if args.flag("count") => message_count(args),
        _ => Err(SYNTAX),
    }
}

/// Groups `receipts` by the shard that issued them, and builds one `write` per shard. Receipts from
/// the first shard have the form that the state machine produces. Receipts from all other shards
/// have the shard number appended.
///
/// # Errors
/// Returns [`Refusal::MalformedReceipt`] if a receipt cannot be parsed.
pub fn receipts_by_shard<'r>(
    receipts: impl IntoIterator<Item = &'r str>,
    write: impl Fn(Vec<Receipt>) -> QueueWrite,
) -> Result<BTreeMap<u32, QueueWrite>, Refusal> {
    let mut found: BTreeMap<u32, Vec<Receipt>> = BTreeMap::new();
    for text in receipts {
        let (receipt, shard) = match text.rsplit_once('-') {
            Some((receipt, shard)) if receipt.contains('-') => {
                let shard = shard.parse().ok().filter(|shard| *shard < QUEUE_SHARDS_MAX);
                (receipt, shard.ok_or(Refusal::MalformedReceipt)?)
            }
            _ => (text, 0),
        };
        found.entry(shard).or_default().push(receipt.parse()?);
    }
    Ok(found.into_iter().map(|(shard, receipts)| (shard, write(receipts))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_is_routed_to_the_shard_that_issued_it() {
        let ack = |receipts| QueueWrite::Acknowledge { receipts };
        let of = |ids: &[u64]| ack(ids.iter().map(|id| Receipt { id: *id, delivery: 1 }).collect());

        let found = receipts_by_shard(["7-1", "8-1-3", "9-1", "9-1-0"], ack);
        assert_eq!(found, Ok(BTreeMap::from([(0, of(&[7, 9, 9])), (3, of(&[8]))])));
        for text in ["", "7", "7-1-", "7-1-x", "7-1-2-3", "7-1-32"] {
            assert_eq!(receipts_by_shard([text], ack), Err(Refusal::MalformedReceipt), "{text}");
        }
    }
}
