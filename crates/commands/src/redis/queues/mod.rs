//! Queue commands. Their names have the prefix `Q.`, in the style of Redis module commands.

mod config;
mod jobs;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    Kind, QUEUE_MS_MAX, QUEUE_SHARDS_MAX, QueueRead, QueueWrite, Receipt, Refusal, Taker, Write,
};
use flin_resp::Value;

use self::config::q_config;
use self::jobs::{q_add, q_cancel, q_find, q_push};
use super::databases::list_names;
use crate::arguments::{NON_NEGATIVE, parse_in_range, parse_named_count};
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
        command("q.add", -4, &[Write, DenyOom], Queue)
            .handler(q_add)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key <[ID words [UNIQUE|REPLACE]] [TOKEN words] [GROUP name] [PRIORITY 0-9] [DELAY \
                 ms] [TTL ms] [TIMEOUT ms] [HEADER name value ...] PAYLOAD payload> ...",
                "Adds up to 1,000 messages, each with its own options. For each message, returns \
                 its id and whether it was `added`, was a `duplicate` or `replaced` another one. \
                 If only some messages are rejected, the reply contains their errors instead.",
            ),
        command("q.cancel", 3, &[Write], Queue)
            .handler(q_cancel)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key words",
                "Removes the messages with this `ID`, and returns 1, or 0 if there are none. A \
                 leased message can no longer be extended, and is not retried.",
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
        command("q.find", 3, &[ReadOnly], Queue)
            .handler(q_find)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key words", "Describes the newest message with this `ID`, if any."),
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
                "key <receipt | [DELAY ms | POSTPONE ms | DEAD] [REASON words] RECEIPTS receipt \
                 [receipt ...]>",
                "Releases leased messages back to the queue so that they can be taken again. \
                 `POSTPONE` does not use up an attempt, and `DEAD` makes them dead letters. \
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
                 only selects those whose reason contains the text.",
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
                "key [COUNT count] [VISIBLE ms] [WAIT ms] [ONCE worker sequence [RETRY]]",
                "Leases messages. Returns the id, receipt, payload, delivery count and headers of \
                 each message. `ONCE` makes the command safe to retry, and adds the lease duration \
                 and the remaining time limit to each message.",
            ),
    ]
};

/// Implements `Q.TAKE` and `Q.POP`. `Q.POP` passes a `visible_ms` of 0, which acknowledges the
/// messages immediately.
fn take(tx: &mut Tx, args: &mut Args, mut visible_ms: Option<u64>) -> Result {
    let key = args.parse()?;
    let acknowledges = visible_ms.is_some();
    let mut count = 1;
    let mut wait = Duration::ZERO;
    let mut taker = None;
    while let Some(name) = args.option() {
        match name.as_str() {
            "COUNT" => count = message_count(args)?,
            "VISIBLE" if !acknowledges => {
                visible_ms = Some(milliseconds("VISIBLE", args.value()?)?).filter(|ms| *ms > 0);
            }
            "WAIT" => wait = Duration::from_millis(milliseconds("WAIT", args.value()?)?),
            "ONCE" if !acknowledges => {
                let name = args.parse()?;
                let sequence = parse_in_range("the sequence", "", args.value()?, NON_NEGATIVE)?;
                taker = Some(Taker { name, sequence, is_retry: args.flag("retry") });
            }
            _ => return Ok(SYNTAX),
        }
    }

    let wait = if count > 0 { wait } else { Duration::ZERO };
    let lease = QueueWrite::Lease { count, visible_ms, taker };
    on_queue(tx, key, QueueAction::Take(lease, wait)).map(to_resp)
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
    let mut delay_ms = None;
    let mut postpone_ms = None;
    let mut is_dead = false;
    let mut reason = Bytes::new();
    while has_options && !args.flag("receipts") {
        match args.option().ok_or(SYNTAX)?.as_str() {
            "DELAY" => delay_ms = Some(milliseconds("DELAY", args.value()?)?),
            "POSTPONE" => postpone_ms = Some(milliseconds("POSTPONE", args.value()?)?),
            "DEAD" => is_dead = true,
            "REASON" => reason = args.parse()?,
            _ => return Ok(SYNTAX),
        }
    }
    if [delay_ms.is_some(), postpone_ms.is_some(), is_dead].iter().filter(|is_set| **is_set).count()
        > 1
    {
        return Ok(errors::static_error(
            "ERR syntax error: use only one of DELAY, POSTPONE and DEAD",
        ));
    }

    settle(tx, key, args, |receipts| match postpone_ms {
        Some(delay_ms) => QueueWrite::Postpone { receipts, delay_ms },
        None if is_dead => QueueWrite::Reject { receipts, reason: reason.clone() },
        None => {
            QueueWrite::Return { receipts, delay_ms: delay_ms.unwrap_or(0), reason: reason.clone() }
        }
    })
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
