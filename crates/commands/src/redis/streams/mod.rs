//! Stream commands.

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
use crate::errors::{SYNTAX, static_error};
use crate::reply::to_resp;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const XGROUP: &[Command] = &[
        command("create", -5, &[Write, DenyOom], Stream).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key group id|$ [MKSTREAM] [ENTRIESREAD count]",
            "Creates a consumer group that reads the entries after the given id.",
        ),
        command("createconsumer", 5, &[Write, DenyOom], Stream)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs(
                "key group consumer",
                "Creates a consumer. Returns 1, or 0 if the consumer already exists.",
            ),
        command("delconsumer", 5, &[Write], Stream).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key group consumer",
            "Deletes a consumer and returns the number of entries that it had pending.",
        ),
        command("destroy", 4, &[Write], Stream).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key group",
            "Deletes a consumer group. Returns 1 if it existed, and 0 otherwise.",
        ),
        command("help", 2, &[Loading], Stream).docs("", "Lists the subcommands."),
        command("setid", -5, &[Write], Stream).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key group id|$ [ENTRIESREAD count]",
            "Moves a consumer group's position to the given id. `-` means the beginning.",
        ),
    ];
    const XINFO: &[Command] = &[
        command("consumers", 4, &[ReadOnly], Stream)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("key group", "Describes the consumers in a consumer group."),
        command("groups", 3, &[ReadOnly], Stream)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("key", "Describes a stream's consumer groups."),
        command("help", 2, &[Loading], Stream).docs("", "Lists the subcommands."),
        command("stream", -3, &[ReadOnly], Stream).key_spec(SUBCOMMAND_KEY, Scope::Key).docs(
            "key [FULL [COUNT count]]",
            "Describes a stream. `FULL` includes its entries, groups and consumers.",
        ),
    ];
    &[
        command("xack", -4, &[Write, Fast], Stream)
            .handler(consumer_groups::xack)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key group id [id ...]",
                "Acknowledges entries and returns how many of them were pending.",
            ),
        command("xackdel", -6, &[Write, Fast], Stream)
            .handler(removal::xackdel)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...]",
                "Acknowledges entries and removes them like `XDELEX`. Returns -1 for each entry \
                 that was not pending.",
            ),
        command("xadd", -5, &[Write, DenyOom, Fast], Stream)
            .handler(xadd)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT \
                 count]] *|id field value [field value ...]",
                "Appends an entry and returns its id.",
            ),
        command("xautoclaim", -6, &[Write, Fast], Stream)
            .handler(consumer_groups::xautoclaim)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key group consumer min-idle-ms start [COUNT count] [JUSTID]",
                "Transfers entries that have been idle for at least `min-idle-ms` to a consumer.",
            ),
        command("xclaim", -6, &[Write, Fast], Stream)
            .handler(consumer_groups::xclaim)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key group consumer min-idle-ms id [id ...] [IDLE ms] [TIME unix-ms] [RETRYCOUNT \
                 count] [FORCE] [JUSTID] [LASTID id]",
                "Transfers the given pending entries to a consumer, if they have been idle for at \
                 least `min-idle-ms`.",
            ),
        command("xdel", -3, &[Write, Fast], Stream)
            .handler(xdel)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key id [id ...]",
                "Removes entries and returns how many existed. An empty stream is not deleted.",
            ),
        command("xdelex", -5, &[Write, Fast], Stream)
            .handler(removal::xdelex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [KEEPREF|DELREF|ACKED] IDS numids id [id ...]",
                "Removes entries. `DELREF` also removes them from the pending lists, and `ACKED` \
                 only removes entries that all groups have acknowledged. For each id, returns 1 if \
                 the entry was removed, 2 if it was kept, or -1 if it does not exist.",
            ),
        command("xgroup", -2, &[Write], Stream)
            .handler(consumer_groups::xgroup)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("subcommand", "Manages consumer groups.")
            .subcommands(XGROUP),
        command("xinfo", -2, &[ReadOnly], Stream)
            .handler(info::xinfo)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("subcommand", "Describes a stream, its groups and their consumers.")
            .subcommands(XINFO),
        command("xlen", 2, &[ReadOnly, Fast], Stream)
            .handler(xlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the number of entries."),
        command("xpending", -3, &[ReadOnly], Stream)
            .handler(consumer_groups::xpending)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key group [[IDLE min-idle-ms] start end count [consumer]]",
                "Returns the entries that have been delivered but not yet acknowledged.",
            ),
        command("xrange", -4, &[ReadOnly], Stream)
            .handler(|tx, args| range(tx, args, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key start end [COUNT count]",
                "Returns the entries between two ids. `-` is the lowest id and `+` the highest.",
            ),
        command("xread", -4, &[ReadOnly, Blocking, MovableKeys], Stream)
            .handler(reads::xread)
            .key_spec(Keys::AfterStreams, Scope::Key)
            .docs(
                "[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]",
                "Returns the entries after the given ids, where `$` means the stream's last id. \
                 With `BLOCK`, waits for new entries.",
            ),
        command("xreadgroup", -7, &[Write, Blocking, MovableKeys], Stream)
            .handler(reads::xreadgroup)
            .key_spec(Keys::AfterStreams, Scope::Key)
            .docs(
                "GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM min-idle-ms] [NOACK] STREAMS \
                 key [key ...] id [id ...]",
                "Returns entries that have not been delivered to the group yet (`>`), or this \
                 consumer's pending entries after an id. With `CLAIM`, first claims the pending \
                 entries that have been idle for at least `min-idle-ms`.",
            ),
        command("xrevrange", -4, &[ReadOnly], Stream)
            .handler(|tx, args| range(tx, args, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key end start [COUNT count]", "Like `XRANGE`, but in reverse order."),
        command("xsetid", -3, &[Write, DenyOom, Fast], Stream)
            .handler(xsetid)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key id [ENTRIESADDED count] [MAXDELETEDID id]",
                "Sets the stream's last id. New entries get greater ids.",
            ),
        command("xtrim", -4, &[Write], Stream).handler(xtrim).key_spec(ONE_KEY, Scope::Key).docs(
            "key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]",
            "Removes the oldest entries and returns the number removed.",
        ),
    ]
};

const LIMIT_NEEDS_TILDE: Value =
    static_error("ERR syntax error, LIMIT cannot be used without the special ~ option");

/// The default value of `LIMIT` for approximate trimming, as in Redis.
const APPROXIMATE_TRIM_LIMIT: u64 = 10_000;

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
        return Ok(static_error("ERR The ID specified in XADD must be greater than 0-0"));
    }

    let fields = fields.to_vec();
    let policy = options.policy.unwrap_or_default();
    let Some(trim) = trim.filter(|trim| needs_transaction(trim, policy)) else {
        return tx
            .write_stream(key, StreamWrite::Add { id, fields, trim, if_present })
            .map(to_resp);
    };

    tx.begin()?;
    let id = tx.write_stream(key, StreamWrite::Add { id, fields, trim: None, if_present })?;
    removal::trim(tx, key, trim, policy)?;
    Ok(to_resp(id))
}

fn xtrim(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut options = TrimOptions::default();
    while options.take_next(args)? {}
    args.end()?;
    let Some(trim) = options.trim()? else {
        return Ok(static_error("ERR syntax error, XTRIM must be called with a trimming strategy"));
    };

    let policy = options.policy.unwrap_or_default();
    if !needs_transaction(&trim, policy) {
        return tx.write_stream(key, StreamWrite::Trim(trim)).map(to_resp);
    }
    tx.begin()?;
    removal::trim(tx, key, trim, policy)
}

fn xdel(tx: &mut Tx, args: &mut Args) -> Result {
    tx.write_stream(args.value()?, StreamWrite::Delete { ids: ids(args.rest())? }).map(to_resp)
}

fn xlen(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_stream(args.value()?, StreamRead::Length).map(to_resp)
}

fn range(tx: &mut Tx, args: &mut Args, reversed: bool) -> Result {
    let key = args.value()?;
    let first = args.value()?;
    let second = args.value()?;
    let (from, to) = if reversed { (second, first) } else { (first, second) };
    let from = start(from)?;
    let to = end(to)?;

    let mut limit = None;
    while args.flag("count") {
        limit = Some(count(args.value()?)?);
    }
    args.end()?;

    tx.read_stream(key, StreamRead::Range { from, to, count: limit, reversed, with_keys: false })
        .map(to_resp)
}

fn xsetid(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let last = id(args.value()?)?;
    let mut added = None;
    let mut deleted = EntryId::default();
    while let Some(name) = args.option() {
        match name.as_str() {
            "ENTRIESADDED" => {
                let negative = |_| static_error("ERR entries_added must be positive");
                added = Some(u64::try_from(args.parse::<i64>()?).map_err(negative)?);
            }
            "MAXDELETEDID" => deleted = id(args.value()?)?,
            _ => return Ok(SYNTAX),
        }
    }
    if last < deleted {
        return Ok(static_error(
            "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
        ));
    }

    tx.write_stream(key, StreamWrite::SetLastId { id: last, added, deleted }).map(to_resp)
}

/// Parses the id for a new entry, which is `*`, `ms-*` or an explicit id.
fn new_id(argument: &[u8]) -> Result<NewEntryId, Value> {
    match argument.strip_suffix(b"-*") {
        _ if argument == b"*" => Ok(NewEntryId::Now),
        Some(ms) => Ok(NewEntryId::In(id(ms)?.ms)),
        None => Ok(NewEntryId::Exactly(id(argument)?)),
    }
}

/// The trimming options `[KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold] [LIMIT count]`.
#[derive(Clone, Copy, Default)]
struct TrimOptions {
    keep: Option<TrimStrategy>,
    roughly: bool,
    limit: Option<u64>,
    policy: Option<Policy>,
}

impl TrimOptions {
    /// Consumes the next option if it is a trimming option, and returns whether it was.
    fn take_next(&mut self, args: &mut Args) -> Result<bool, Value> {
        let has_value = args.rest().len() > 1;
        if has_value && args.flag("maxlen") {
            let length = parse_non_negative("MAXLEN", self.threshold(args)?)?;
            self.keep = Some(TrimStrategy::Length(length));
        } else if has_value && args.flag("minid") {
            self.keep = Some(TrimStrategy::From(id(self.threshold(args)?)?));
        } else if has_value && args.flag("limit") {
            self.limit = Some(parse_non_negative("LIMIT", args.value()?)?);
        } else if self.policy.is_none()
            && let Some(policy) = Policy::take(args)
        {
            self.policy = Some(policy);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses `[=|~] threshold` and returns the threshold.
    fn threshold<'a>(&mut self, args: &mut Args<'a>) -> Result<&'a Bytes, Value> {
        if self.keep.is_some() {
            return Err(static_error(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        self.roughly = args.rest().len() > 1 && !args.flag("=") && args.flag("~");
        args.value()
    }

    fn trim(self) -> Result<Option<Trim>, Value> {
        let TrimOptions { keep, roughly, limit, .. } = self;
        match keep {
            None if limit.is_some_and(|limit| limit > 0) => Err(static_error(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            )),
            Some(_) if limit.is_some() && !roughly => Err(LIMIT_NEEDS_TILDE),
            None => Ok(None),
            Some(keep) => {
                let default_limit = if roughly { APPROXIMATE_TRIM_LIMIT } else { 0 };
                // A length of 0 must empty the stream, so it is never approximate.
                let roughly = roughly && keep != TrimStrategy::Length(0);
                Ok(Some(Trim { keep, roughly, most: limit.unwrap_or(default_limit) }))
            }
        }
    }
}

/// Parses the value of the option `name` as a non-negative integer.
fn parse_non_negative(name: &str, argument: &Bytes) -> Result<u64, Value> {
    let negative = |_| Value::error(format!("ERR The {name} argument must be >= 0."));
    u64::try_from(integer(argument)?).map_err(negative)
}
