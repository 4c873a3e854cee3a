//! RENAME, COPY and MOVE. Between partitions all of them copy the value, a large one [in pages](flin_data::transaction::PagedCopy).

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, Refusal};
use flin_resp::Value;

use super::arguments::Options;
use super::databases::numbered;
use super::steps::{kind_of, rename_events};
use super::{Plan, atomic};
use crate::Mode;
use crate::errors::{SYNTAX, constant};
use crate::transaction::atomic::{Atomic, Stop};

const SAME_KEY: Value = constant("ERR source and destination objects are the same");

/// `key newkey`
pub(super) fn rename(arguments: &[Bytes], replaces: bool) -> Plan {
    let (from, to) = (arguments[0].clone(), arguments[1].clone());
    atomic(move |atomic| {
        kind_of(atomic, &from)?.ok_or(Refusal::NoSuchKey)?;
        let is_done = from != to && move_value(atomic, &from, &to, replaces)?;
        Ok(if replaces { Value::OK } else { Value::Integer(is_done.into()) })
    })
}

/// `key db`
pub(super) fn move_to_database(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (from, database) = (arguments[0].clone(), numbered(&arguments[1])?);
    Ok(atomic(move |atomic| {
        if atomic.submission.mode == Mode::Redirect {
            return Ok(constant("ERR MOVE is not allowed in cluster mode"));
        }
        Ok(Value::Integer(move_value(atomic, &from, &same_name(&from, database)?, false)?.into()))
    }))
}

/// `source destination [DB db] [REPLACE]`
pub(super) fn copy(arguments: &[Bytes], mut database: Database) -> Result<Plan, Value> {
    let (from, to, mut replaces) = (arguments[0].clone(), arguments[1].clone(), false);
    let mut options = Options::new(&arguments[2..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "DB" => database = numbered(options.value()?)?,
            "REPLACE" => replaces = true,
            _ => return Err(SYNTAX),
        }
    }
    Ok(atomic(move |atomic| {
        if atomic.submission.mode == Mode::Redirect && database != Database::DEFAULT {
            return Ok(constant("ERR Copying to another database is not allowed in cluster mode"));
        }
        let to = same_name(&to, database)?;
        let is_copied =
            is_possible(atomic, &from, &to, replaces)? && atomic.transaction.copy(&from, &to)?;
        Ok(Value::Integer(is_copied.into()))
    }))
}

/// The key with the same name in `database`.
fn same_name(key: &Bytes, database: Database) -> Result<Bytes, Refusal> {
    let key = database.key(&Database::split(key).1);
    database.check(&key).map(|()| key)
}

fn move_value(
    atomic: &mut Atomic<'_, '_>,
    from: &Bytes,
    to: &Bytes,
    replaces: bool,
) -> Result<bool, Stop> {
    let events = match Database::of(from) == Database::of(to) {
        true => [(from, "rename_from"), (to, "rename_to")],
        false => [(from, "move_from"), (to, "move_to")],
    };
    rename_events(atomic, &events, |atomic| {
        Ok(is_possible(atomic, from, to, replaces)? && atomic.transaction.rename(from, to)?)
    })
}

fn is_possible(
    atomic: &mut Atomic<'_, '_>,
    from: &Bytes,
    to: &Bytes,
    replaces: bool,
) -> Result<bool, Stop> {
    if from == to {
        return Err(SAME_KEY.into());
    }
    match (kind_of(atomic, from)?, kind_of(atomic, to)?) {
        (None, _) => Ok(false),
        (_, Some(_)) if !replaces => Ok(false),
        // Their shards are found by name, and the ids of messages belong to one partition's log.
        (Some(Kind::Queue | Kind::Topic), _) | (_, Some(Kind::Queue | Kind::Topic)) => {
            Err(constant("ERR queues and topics cannot be renamed, copied or replaced").into())
        }
        _ => Ok(true),
    }
}
