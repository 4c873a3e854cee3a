//! Commands on streams.

pub(super) mod arguments;
mod consumer_groups;
mod info;
pub(super) mod reads;
mod removal;

use bytes::Bytes;
use flin_data::operation::{EntryId, NewEntryId, StreamRead, StreamWrite, Trim, TrimStrategy};
use flin_resp::Value;

use self::arguments::{count, end, id, ids, start};
use self::removal::{Policy, needs_transaction};
use crate::arguments::integer;
use crate::errors::{SYNTAX, constant};
use crate::reply::plain;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const XGROUP: &[Command] = &[
        command("create", -5, &[Write, DenyOom], Stream).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key group id|$ [MKSTREAM] [ENTRIESREAD count]",
            "Creates a group that reads the entries after this id.",
        ),
        command("createconsumer", 5, &[Write, DenyOom], Stream)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key group consumer", "Creates a consumer; returns 1, or 0 if it exists."),
        command("delconsumer", 5, &[Write], Stream).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key group consumer",
            "Removes a consumer and returns the number of its pending entries.",
        ),
        command("destroy", 4, &[Write], Stream)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key group", "Removes a group; returns 1 if it existed, else 0."),
        command("help", 2, &[Loading], Stream).docs("", "Returns the subcommands."),
        command("setid", -5, &[Write], Stream).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key group id|$ [ENTRIESREAD count]",
            "Sets the position of a group to this id; `-` is the beginning.",
        ),
    ];
    const XINFO: &[Command] = &[
        command("consumers", 4, &[ReadOnly], Stream)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key group", "Describes the consumers of a group."),
        command("groups", 3, &[ReadOnly], Stream)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("key", "Describes the groups."),
        command("help", 2, &[Loading], Stream).docs("", "Returns the subcommands."),
        command("stream", -3, &[ReadOnly], Stream).keys(KEY_OF_SUBCOMMAND, Scope::Key).docs(
            "key [FULL [COUNT count]]",
            "Describes the stream; `FULL` adds its entries, groups and consumers.",
        ),
    ];
    &[
        command("xack", -4, &[Write, Fast], Stream)
            .handler(consumer_groups::xack)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key group id [id ...]",
                "Acknowledges entries; returns how many of them were pending.",
            ),
        command("xackdel", -6, &[Write, Fast], Stream)
            .handler(removal::xackdel)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...]",
                "Acknowledges entries and removes them as `XDELEX` does; returns -1 for one that \
                 was not pending.",
            ),
        command("xadd", -5, &[Write, DenyOom, Fast], Stream)
            .handler(xadd)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT \
                 count]] *|id field value [field value ...]",
                "Adds an entry and returns its id.",
            ),
        command("xautoclaim", -6, &[Write, Fast], Stream)
            .handler(consumer_groups::xautoclaim)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key group consumer min-idle-ms start [COUNT count] [JUSTID]",
                "Assigns entries that were pending for at least this time to another consumer.",
            ),
        command("xclaim", -6, &[Write, Fast], Stream)
            .handler(consumer_groups::xclaim)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key group consumer min-idle-ms id [id ...] [IDLE ms] [TIME unix-ms] [RETRYCOUNT \
                 count] [FORCE] [JUSTID] [LASTID id]",
                "Assigns these entries to another consumer, if they were pending for at least this \
                 time.",
            ),
        command("xdel", -3, &[Write, Fast], Stream).handler(xdel).keys(ONE_KEY, Scope::Key).docs(
            "key id [id ...]",
            "Removes entries and returns how many existed; an empty stream stays.",
        ),
        command("xdelex", -5, &[Write, Fast], Stream)
            .handler(removal::xdelex)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key [KEEPREF|DELREF|ACKED] IDS numids id [id ...]",
                "Removes entries: with `DELREF` also from the pending entries, with `ACKED` only \
                 if all groups have acknowledged them. Returns for each 1, 2 if it stays, -1 if it \
                 is absent.",
            ),
        command("xgroup", -2, &[Write], Stream)
            .handler(consumer_groups::xgroup)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("subcommand", "Manages consumer groups.")
            .subcommands(XGROUP),
        command("xinfo", -2, &[ReadOnly], Stream)
            .handler(info::xinfo)
            .keys(KEY_OF_SUBCOMMAND, Scope::Key)
            .docs("subcommand", "Describes a stream, its groups and their consumers.")
            .subcommands(XINFO),
        command("xlen", 2, &[ReadOnly, Fast], Stream)
            .handler(xlen)
            .keys(ONE_KEY, Scope::Key)
            .docs("key", "Counts the entries."),
        command("xpending", -3, &[ReadOnly], Stream)
            .handler(consumer_groups::xpending)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key group [[IDLE min-idle-ms] start end count [consumer]]",
                "Returns the entries that consumers have not acknowledged.",
            ),
        command("xrange", -4, &[ReadOnly], Stream)
            .handler(|tx, args| range(tx, args, false))
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key start end [COUNT count]",
                "Returns the entries between two ids; `-` is the first, `+` the last.",
            ),
        command("xread", -4, &[ReadOnly, Blocking, MovableKeys], Stream)
            .handler(reads::xread)
            .keys(Keys::BehindStreams, Scope::Key)
            .docs(
                "[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]",
                "Returns the entries after these ids, and waits for some with `BLOCK`; `$` is the \
                 last id.",
            ),
        command("xreadgroup", -7, &[Write, Blocking, MovableKeys], Stream)
            .handler(reads::xreadgroup)
            .keys(Keys::BehindStreams, Scope::Key)
            .docs(
                "GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM min-idle-ms] [NOACK] STREAMS \
                 key [key ...] id [id ...]",
                "Returns entries that were not delivered to the group yet (`>`), or the pending \
                 entries of this consumer after an id. With `CLAIM` it first takes over entries \
                 that were pending for so long.",
            ),
        command("xrevrange", -4, &[ReadOnly], Stream)
            .handler(|tx, args| range(tx, args, true))
            .keys(ONE_KEY, Scope::Key)
            .docs("key end start [COUNT count]", "The same as `XRANGE` in reverse order."),
        command("xsetid", -3, &[Write, DenyOom, Fast], Stream)
            .handler(xsetid)
            .keys(ONE_KEY, Scope::Key)
            .docs(
                "key id [ENTRIESADDED count] [MAXDELETEDID id]",
                "Sets the id after which new entries follow.",
            ),
        command("xtrim", -4, &[Write], Stream).handler(xtrim).keys(ONE_KEY, Scope::Key).docs(
            "key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]",
            "Removes the oldest entries, and returns how many. At most 100,000 go at a time, \
                 unless few stay.",
        ),
    ]
};

const LIMIT_NEEDS_TILDE: Value =
    constant("ERR syntax error, LIMIT cannot be used without the special ~ option");

/// The default of LIMIT for approximate trimming, as in Redis.
const TRIMMED_ROUGHLY_MAX: u64 = 10_000;

fn xadd(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut options = TrimOptions::default();
    let mut if_present = false;
    loop {
        if args.flag("nomkstream") {
            if_present = true;
        } else if !options.take_next(args)? {
            break;
        }
    }

    let id = new_id(args.value().map_err(|_| args.wrong_arity())?)?;
    let trim = options.trim()?;
    let fields = args.rest();
    if trim.is_none() && options.limit.is_some() {
        return Ok(LIMIT_NEEDS_TILDE);
    }
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Ok(args.wrong_arity());
    }
    if id == NewEntryId::Exactly(EntryId::default()) {
        return Ok(constant("ERR The ID specified in XADD must be greater than 0-0"));
    }

    let fields = fields.to_vec();
    let policy = options.policy.unwrap_or_default();
    let Some(trim) = trim.filter(|trim| needs_transaction(trim, policy)) else {
        return tx.write_stream(key, StreamWrite::Add { id, fields, trim, if_present }).map(plain);
    };

    tx.begin()?;
    let id = tx.write_stream(key, StreamWrite::Add { id, fields, trim: None, if_present })?;
    removal::trim(tx, key, trim, policy)?;
    Ok(plain(id))
}

fn xtrim(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut options = TrimOptions::default();
    while options.take_next(args)? {}
    args.end()?;
    let Some(trim) = options.trim()? else {
        return Ok(constant("ERR syntax error, XTRIM must be called with a trimming strategy"));
    };

    let policy = options.policy.unwrap_or_default();
    if !needs_transaction(&trim, policy) {
        return tx.write_stream(key, StreamWrite::Trim(trim)).map(plain);
    }
    tx.begin()?;
    removal::trim(tx, key, trim, policy)
}

fn xdel(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write_stream(args.value()?, StreamWrite::Delete { ids: ids(args.rest())? }).map(plain)
}

fn xlen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_stream(args.value()?, StreamRead::Length).map(plain)
}

fn range(tx: &mut Tx, args: &mut Args, reversed: bool) -> Result {
    let key = args.value()?;
    let first = args.value()?;
    let second = args.value()?;
    let (from, to) = if reversed { (second, first) } else { (first, second) };
    let from = start(from)?;
    let to = end(to)?;
    let mut most = None;
    while args.flag("count") {
        most = Some(count(args.value()?)?);
    }
    args.end()?;

    tx.read_stream(key, StreamRead::Range { from, to, count: most, reversed }).map(plain)
}

fn xsetid(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let last = id(args.value()?)?;
    let mut added = None;
    let mut deleted = EntryId::default();
    while let Some(name) = args.option() {
        match name.as_str() {
            "ENTRIESADDED" => {
                let negative = |_| constant("ERR entries_added must be positive");
                added = Some(u64::try_from(args.parse::<i64>()?).map_err(negative)?);
            }
            "MAXDELETEDID" => deleted = id(args.value()?)?,
            _ => return Ok(SYNTAX),
        }
    }
    if last < deleted {
        return Ok(constant(
            "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
        ));
    }

    tx.write_stream(key, StreamWrite::SetLastId { id: last, added, deleted }).map(plain)
}

/// `*`, `ms-*` or an id.
fn new_id(argument: &[u8]) -> Result<NewEntryId, Value> {
    match argument.strip_suffix(b"-*") {
        _ if argument == b"*" => Ok(NewEntryId::Now),
        Some(ms) => Ok(NewEntryId::In(id(ms)?.ms)),
        None => Ok(NewEntryId::Exactly(id(argument)?)),
    }
}

/// `[KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold] [LIMIT count]`
#[derive(Clone, Copy, Default)]
struct TrimOptions {
    keep: Option<TrimStrategy>,
    roughly: bool,
    limit: Option<u64>,
    policy: Option<Policy>,
}

impl TrimOptions {
    /// Takes the option that comes next, and returns whether there is one.
    fn take_next(&mut self, args: &mut Args) -> Result<bool, Value> {
        let has_value = args.rest().len() > 1;
        if has_value && args.flag("maxlen") {
            let length = not_negative("MAXLEN", self.threshold(args)?)?;
            self.keep = Some(TrimStrategy::Length(length));
        } else if has_value && args.flag("minid") {
            self.keep = Some(TrimStrategy::From(id(self.threshold(args)?)?));
        } else if has_value && args.flag("limit") {
            self.limit = Some(not_negative("LIMIT", args.value()?)?);
        } else if self.policy.is_none()
            && let Some(policy) = Policy::take(args)
        {
            self.policy = Some(policy);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// `[=|~] threshold`
    fn threshold<'a>(&mut self, args: &mut Args<'a>) -> Result<&'a Bytes, Value> {
        if self.keep.is_some() {
            return Err(constant(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        self.roughly = args.rest().len() > 1 && !args.flag("=") && args.flag("~");
        args.value()
    }

    fn trim(self) -> Result<Option<Trim>, Value> {
        let TrimOptions { keep, roughly, limit, .. } = self;
        match keep {
            None if limit.is_some_and(|limit| limit > 0) => Err(constant(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            )),
            Some(_) if limit.is_some() && !roughly => Err(LIMIT_NEEDS_TILDE),
            None => Ok(None),
            Some(keep) => {
                let otherwise = if roughly { TRIMMED_ROUGHLY_MAX } else { 0 };
                // With a length of 0 nothing may be left.
                let roughly = roughly && keep != TrimStrategy::Length(0);
                Ok(Some(Trim { keep, roughly, most: limit.unwrap_or(otherwise) }))
            }
        }
    }
}

/// The value of the option `name`.
fn not_negative(name: &str, argument: &Bytes) -> Result<u64, Value> {
    let negative = |_| Value::error(format!("ERR The {name} argument must be >= 0."));
    u64::try_from(integer(argument)?).map_err(negative)
}
