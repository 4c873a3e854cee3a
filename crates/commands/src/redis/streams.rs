//! Commands on streams.

use bytes::Bytes;
use flin_data::operation::{
    EntryId, NewEntryId, StreamRead, StreamWrite, Trim, TrimStrategy, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::integer;
use super::stream_arguments::{count, end, id, ids, read_stream, start, write_stream};
use super::stream_removal::{self, Policy, needs_transaction};
use super::{Plan, atomic, consumer_groups, stream_info, stream_reads};
use crate::errors::{self, SYNTAX};
use crate::reply::{fields, plain, table};

const LIMIT_NEEDS_TILDE: Value =
    errors::constant("ERR syntax error, LIMIT cannot be used without the special ~ option");

/// The default of LIMIT for approximate trimming, as in Redis.
const TRIMMED_ROUGHLY_MAX: u64 = 10_000;

pub(super) fn plan(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let write = |write| Ok(write_stream(key, write, plain));
    match command.name {
        "xackdel" => stream_removal::delete(key.clone(), Some(rest[0].clone()), &rest[1..]),
        "xadd" => add(command, key, rest),
        "xdel" => write(StreamWrite::Delete { ids: ids(rest)? }),
        "xdelex" => stream_removal::delete(key.clone(), None, rest),
        "xinfo" => info(command, arguments),
        "xlen" => Ok(read_stream(key, StreamRead::Length, plain)),
        "xrange" => range(key, (&rest[0], &rest[1]), &rest[2..], false),
        "xread" | "xreadgroup" => stream_reads::plan(command, arguments),
        "xrevrange" => range(key, (&rest[1], &rest[0]), &rest[2..], true),
        "xsetid" => write(set_last_id(rest)?),
        "xtrim" => {
            let options = Options::take(rest, false)?;
            let (key, policy) = (key.clone(), options.policy.unwrap_or_default());
            match options.trim()? {
                Some(trim) if needs_transaction(&trim, policy) => {
                    Ok(atomic(move |atomic| stream_removal::trim(atomic, &key, trim, policy)))
                }
                Some(trim) => write(StreamWrite::Trim(trim)),
                None => Err(errors::constant(
                    "ERR syntax error, XTRIM must be called with a trimming strategy",
                )),
            }
        }
        _ => consumer_groups::plan(command, arguments),
    }
}

/// `[COUNT count]`
fn range(
    key: &Bytes,
    (from, to): (&Bytes, &Bytes),
    mut options: &[Bytes],
    reversed: bool,
) -> Result<Plan, Value> {
    let (from, to) = (start(from)?, end(to)?);
    let mut most = None;
    while let [name, rest @ ..] = options {
        let (true, [value, rest @ ..]) = (name.eq_ignore_ascii_case(b"count"), rest) else {
            return Err(SYNTAX);
        };
        most = Some(count(value)?);
        options = rest;
    }
    Ok(read_stream(key, StreamRead::Range { from, to, count: most, reversed }, plain))
}

/// `[options] id|* field value [field value ...]`
fn add(command: &'static Command, key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let options = Options::take(arguments, true)?;
    let (id, fields) = match options.rest {
        [] => return Err(errors::wrong_arity(command, None)),
        [id, fields @ ..] => (new_id(id)?, fields),
    };
    let trim = options.trim()?;
    if trim.is_none() && options.limit.is_some() {
        return Err(LIMIT_NEEDS_TILDE);
    }
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(errors::wrong_arity(command, None));
    }
    if id == NewEntryId::Exactly(EntryId::default()) {
        return Err(errors::constant("ERR The ID specified in XADD must be greater than 0-0"));
    }
    let (fields, if_present) = (fields.to_vec(), options.if_present);
    let policy = options.policy.unwrap_or_default();
    let Some(trim) = trim.filter(|trim| needs_transaction(trim, policy)) else {
        return Ok(write_stream(key, StreamWrite::Add { id, fields, trim, if_present }, plain));
    };
    let (key, add) = (key.clone(), StreamWrite::Add { id, fields, trim: None, if_present });
    Ok(atomic(move |atomic| {
        let id = atomic.write(Write::Stream { key: key.clone(), write: add.clone() })?;
        stream_removal::trim(atomic, &key, trim, policy)?;
        Ok(plain(id, command))
    }))
}

/// `id [ENTRIESADDED count] [MAXDELETEDID id]`
fn set_last_id(arguments: &[Bytes]) -> Result<StreamWrite, Value> {
    let (last, mut added, mut deleted) = (id(&arguments[0], 0)?, None, EntryId::default());
    for option in arguments[1..].chunks(2) {
        match option {
            [name, count] if name.eq_ignore_ascii_case(b"entriesadded") => {
                let negative = |_| errors::constant("ERR entries_added must be positive");
                added = Some(u64::try_from(integer(count)?).map_err(negative)?);
            }
            [name, value] if name.eq_ignore_ascii_case(b"maxdeletedid") => deleted = id(value, 0)?,
            _ => return Err(SYNTAX),
        }
    }
    if last < deleted {
        return Err(errors::constant(
            "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
        ));
    }
    Ok(StreamWrite::SetLastId { id: last, added, deleted })
}

/// `*`, `ms-*` or an id.
fn new_id(argument: &Bytes) -> Result<NewEntryId, Value> {
    match argument.strip_suffix(b"-*") {
        _ if argument == "*" => Ok(NewEntryId::Now),
        Some(ms) => Ok(NewEntryId::In(id(&Bytes::copy_from_slice(ms), 0)?.ms)),
        None => Ok(NewEntryId::Exactly(id(argument, 0)?)),
    }
}

/// The options of XADD and XTRIM, and the arguments behind them.
#[derive(Default)]
struct Options<'a> {
    keep: Option<TrimStrategy>,
    roughly: bool,
    limit: Option<u64>,
    if_present: bool,
    policy: Option<Policy>,
    rest: &'a [Bytes],
}

impl<'a> Options<'a> {
    /// `[NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold] [LIMIT count]`; other arguments may only follow if `is_followed`.
    fn take(arguments: &'a [Bytes], is_followed: bool) -> Result<Self, Value> {
        let mut options = Options { rest: arguments, ..Options::default() };
        while let [name, rest @ ..] = options.rest {
            let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
            options.rest = match rest {
                [_, ..] if is("maxlen") || is("minid") => options.threshold(is("maxlen"), rest)?,
                [count, rest @ ..] if is("limit") => {
                    let negative = |_| errors::constant("ERR The LIMIT argument must be >= 0.");
                    options.limit = Some(u64::try_from(integer(count)?).map_err(negative)?);
                    rest
                }
                rest if is_followed && is("nomkstream") => {
                    options.if_present = true;
                    rest
                }
                rest if options.policy.is_none() && Policy::parse(name).is_some() => {
                    options.policy = Policy::parse(name);
                    rest
                }
                _ if is_followed => break,
                _ => return Err(SYNTAX),
            };
        }
        Ok(options)
    }

    /// `[=|~] threshold`
    fn threshold(&mut self, is_length: bool, rest: &'a [Bytes]) -> Result<&'a [Bytes], Value> {
        if self.keep.is_some() {
            return Err(errors::constant(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let (sign, rest) = match rest {
            [sign, rest @ ..] if !rest.is_empty() && (sign == "~" || sign == "=") => (sign, rest),
            rest => (&Bytes::new(), rest),
        };
        self.roughly = sign == "~";
        self.keep = Some(if is_length {
            let negative = |_| errors::constant("ERR The MAXLEN argument must be >= 0.");
            TrimStrategy::Length(u64::try_from(integer(&rest[0])?).map_err(negative)?)
        } else {
            TrimStrategy::From(id(&rest[0], 0)?)
        });
        Ok(&rest[1..])
    }

    fn trim(&self) -> Result<Option<Trim>, Value> {
        let Options { keep, roughly, limit, .. } = *self;
        match keep {
            None if limit.is_some_and(|limit| limit > 0) => Err(errors::constant(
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

/// `STREAM key [FULL [COUNT count]]`, `GROUPS key` or `CONSUMERS key group`
fn info(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let subcommand = command.subcommand(&arguments[0]).ok_or(SYNTAX)?;
    let [_, key, rest @ ..] = arguments else { return Err(SYNTAX) };
    match (subcommand.name, rest) {
        ("stream", []) => Ok(read_stream(key, StreamRead::Info, |reply, command| {
            fields(reply, StreamRead::INFO, command)
        })),
        ("stream", [full]) if full.eq_ignore_ascii_case(b"full") => {
            Ok(stream_info::full(subcommand, key.clone(), None))
        }
        ("stream", [full, name, count])
            if full.eq_ignore_ascii_case(b"full") && name.eq_ignore_ascii_case(b"count") =>
        {
            Ok(stream_info::full(subcommand, key.clone(), Some(integer(count)?)))
        }
        ("groups", _) => Ok(read_stream(key, StreamRead::Groups, |reply, command| {
            table(reply, StreamRead::GROUP, command)
        })),
        ("consumers", [group]) => {
            let read = StreamRead::Consumers { group: group.clone() };
            Ok(read_stream(key, read, super::stream_info::consumers))
        }
        _ => Err(errors::subcommand_syntax(command, &arguments[0])),
    }
}
