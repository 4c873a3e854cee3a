//! Commands for stream consumer groups.

use bytes::Bytes;
use flin_data::operation::{
    Claim, ConsumerGroupWrite, DeliveryTime, EntryId, StartPosition, StreamRead,
};
use flin_resp::Value;

use super::arguments::{count, end, id, ids, position, start};
use crate::arguments::integer;
use crate::errors::{SYNTAX, static_error, subcommand_syntax};
use crate::reply::{entries, to_resp};
use crate::{Args, Result, Tx};

/// The default value of `COUNT` for `XAUTOCLAIM`, as in Redis.
const AUTOCLAIM_COUNT: u32 = 100;

pub(super) fn xgroup(tx: &mut Tx, args: &mut Args) -> Result {
    let name = &args.rest()[0];
    let subcommand = args.option().unwrap_or_default();
    let key = args.value()?;
    let group = args.value()?;
    let argument = args.parse::<Bytes>().ok();
    let mut create = false;
    let mut entries_read = None;
    while let Some(option) = args.option() {
        match (subcommand.as_str(), option.as_str()) {
            ("CREATE", "MKSTREAM") => create = true,
            ("CREATE" | "SETID", "ENTRIESREAD") if !args.rest().is_empty() => {
                let count: i64 = args.parse()?;
                if count < -1 {
                    return Ok(static_error("ERR value for ENTRIESREAD must be positive or -1"));
                }
                entries_read = u64::try_from(count).ok();
            }
            _ => return Ok(subcommand_syntax(args.name, name)),
        }
    }

    let write = match (subcommand.as_str(), argument) {
        ("CREATE", Some(id)) => ConsumerGroupWrite::Create { since: position(&id)?, create },
        ("SETID", Some(id)) if id == "-" || id == "+" => {
            ConsumerGroupWrite::Set { since: StartPosition::After(start(&id)?) }
        }
        ("SETID", Some(id)) => ConsumerGroupWrite::Set { since: position(&id)? },
        ("DESTROY", None) => ConsumerGroupWrite::Delete,
        ("CREATECONSUMER", Some(consumer)) => ConsumerGroupWrite::CreateConsumer { consumer },
        ("DELCONSUMER", Some(consumer)) => ConsumerGroupWrite::DeleteConsumer { consumer },
        _ => return Ok(subcommand_syntax(args.name, name)),
    };
    let Some(count) = entries_read else { return tx.write_group(key, group, write).map(to_resp) };

    tx.begin()?;
    tx.write_group(key, group, write)?;
    tx.write_group(key, group, ConsumerGroupWrite::SetEntriesRead { count })?;
    Ok(Value::OK)
}

pub(super) fn xack(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let group = args.value()?;
    let ids = ids(args.rest())?;
    tx.write_group(key, group, ConsumerGroupWrite::Acknowledge { ids }).map(to_resp)
}

pub(super) fn xpending(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let group = args.parse()?;
    let given = args.rest().len();
    if given == 0 {
        return tx.read_stream(key, StreamRead::Pending { group }).map(entries);
    }

    let idle_ms: i64 = if given > 3 && args.flag("idle") { args.parse()? } else { 0 };
    // Like Redis, ignore a few surplus arguments.
    let ([from, to, limit, rest @ ..], ..=6) = (args.rest(), given) else { return Ok(SYNTAX) };
    let count = count(limit)?;
    let consumer = rest.first().cloned();
    let from = start(from)?;
    let to = end(to)?;
    let idle_ms = u64::try_from(idle_ms).unwrap_or(0);

    let read = StreamRead::PendingRange { group, consumer, from, to, count, idle_ms };
    tx.read_stream(key, read).map(to_resp)
}

pub(super) fn xclaim(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let group = args.value()?;
    let consumer = args.parse()?;
    let mut claim = idle_claim("XCLAIM", args.value()?)?;
    let mut last = EntryId::default();
    let ids: Vec<_> = args.rest().iter().map_while(|text| EntryId::parse(text, 0).ok()).collect();
    args.values(ids.len());

    while let [name, values @ ..] = args.rest() {
        let has_value = !values.is_empty();
        if args.flag("force") {
            claim.force = true;
        } else if args.flag("justid") {
            claim.names_only = true;
        } else if has_value && args.flag("idle") {
            claim.delivered = Some(DeliveryTime::Ago(claim_option("IDLE", args)?.unwrap_or(0)));
        } else if has_value && args.flag("time") {
            claim.delivered = claim_option("TIME", args)?.map(DeliveryTime::At);
        } else if has_value && args.flag("retrycount") {
            claim.deliveries = claim_option("RETRYCOUNT", args)?;
        } else if has_value && args.flag("lastid") {
            last = id(args.value()?)?;
        } else {
            let name = String::from_utf8_lossy(name);
            return Ok(Value::error(format!("ERR Unrecognized XCLAIM option '{name}'")));
        }
    }

    tx.write_group(key, group, ConsumerGroupWrite::Claim { consumer, ids, claim, last })
        .map(to_resp)
}

pub(super) fn xautoclaim(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let group = args.value()?;
    let consumer = args.parse()?;
    let mut claim = idle_claim("XAUTOCLAIM", args.value()?)?;
    let from = start(args.value()?)?;
    let mut count = AUTOCLAIM_COUNT;
    while !args.rest().is_empty() {
        if args.flag("count") {
            let Ok(limit @ 1..) = integer(args.value()?) else {
                return Ok(static_error("ERR COUNT must be > 0"));
            };
            count = u32::try_from(limit).unwrap_or(u32::MAX);
        } else if args.flag("justid") {
            claim.names_only = true;
        } else {
            return Ok(SYNTAX);
        }
    }

    let write = ConsumerGroupWrite::ClaimAll { consumer, from, count, claim };
    tx.write_group(key, group, write).map(to_resp)
}

/// Builds a claim for the entries that have been idle for at least `idle_ms`.
fn idle_claim(command: &str, idle_ms: &Bytes) -> Result<Claim, Value> {
    let invalid = |_| Value::error(format!("ERR Invalid min-idle-time argument for {command}"));
    let idle_ms = u64::try_from(integer(idle_ms).map_err(invalid)?).unwrap_or(0);
    Ok(Claim { idle_ms, ..Claim::default() })
}

/// Parses the value of the `XCLAIM` option `name`. Returns `None` if the value is negative.
fn claim_option(name: &str, args: &mut Args) -> Result<Option<u64>, Value> {
    let invalid = |_| Value::error(format!("ERR Invalid {name} option argument for XCLAIM"));
    Ok(u64::try_from(args.parse::<i64>().map_err(invalid)?).ok())
}
