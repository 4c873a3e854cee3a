//! Implements `RENAME`, `COPY` and `MOVE`. Across partitions, all three commands copy the value,
//! and large values are copied [in pages](flin_data::transaction::PagedCopy).

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, Refusal};
use flin_resp::Value;

use crate::errors::{SYNTAX, static_error};
use crate::redis::databases::parse_database;
use crate::redis::steps::{kind_of, rename_events};
use crate::{Args, Mode, Result, Tx};

const SAME_KEY: Value = static_error("ERR source and destination objects are the same");

pub(super) fn rename(tx: &mut Tx, args: &mut Args, replaces: bool) -> Result {
    let from = args.value()?;
    let to = args.value()?;

    tx.begin()?;
    kind_of(tx, from)?.ok_or(Refusal::NoSuchKey)?;
    let is_done = from != to && move_value(tx, from, to, replaces)?;
    Ok(if replaces { Value::OK } else { Value::Integer(is_done.into()) })
}

pub(super) fn move_to_database(tx: &mut Tx, args: &mut Args) -> Result {
    let from = args.value()?;
    let database = parse_database(args.value()?)?;

    tx.begin()?;
    if tx.environment()?.mode() == Mode::Redirect {
        return Ok(static_error("ERR MOVE is not allowed in cluster mode"));
    }
    Ok(Value::Integer(move_value(tx, from, &key_in_database(from, database)?, false)?.into()))
}

pub(super) fn copy(tx: &mut Tx, args: &mut Args) -> Result {
    let from = args.value()?;
    let to = args.value()?;
    let mut database = tx.database;
    let mut replaces = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "DB" => database = parse_database(args.value()?)?,
            "REPLACE" => replaces = true,
            _ => return Ok(SYNTAX),
        }
    }

    tx.begin()?;
    if tx.environment()?.mode() == Mode::Redirect && database != Database::DEFAULT {
        return Ok(static_error("ERR Copying to another database is not allowed in cluster mode"));
    }

    let to = key_in_database(to, database)?;
    let is_copied = can_copy(tx, from, &to, replaces)? && tx.transaction()?.copy(from, &to)?;
    Ok(Value::Integer(is_copied.into()))
}

/// Returns the stored key that has the same name as `key`, but in `database`.
fn key_in_database(key: &Bytes, database: Database) -> Result<Bytes, Refusal> {
    let key = database.key(&Database::split(key).1);
    database.check(&key).map(|()| key)
}

fn move_value(tx: &mut Tx, from: &Bytes, to: &Bytes, replaces: bool) -> Result<bool> {
    let events = match Database::of(from) == Database::of(to) {
        true => [(from, "rename_from"), (to, "rename_to")],
        false => [(from, "move_from"), (to, "move_to")],
    };
    rename_events(tx, &events, |tx| {
        Ok(can_copy(tx, from, to, replaces)? && tx.transaction()?.rename(from, to)?)
    })
}

/// Returns whether `from` can be copied or moved to `to`. The source must exist, and the
/// destination may only exist if `replaces` is true.
fn can_copy(tx: &mut Tx, from: &Bytes, to: &Bytes, replaces: bool) -> Result<bool> {
    if from == to {
        return Err(SAME_KEY.into());
    }
    match (kind_of(tx, from)?, kind_of(tx, to)?) {
        (None, _) => Ok(false),
        (_, Some(_)) if !replaces => Ok(false),
        // Queues and topics find their shards by name, and message ids are tied to one partition's
        // log.
        (Some(Kind::Queue | Kind::Topic), _) | (_, Some(Kind::Queue | Kind::Topic)) => {
            Err(static_error("ERR queues and topics cannot be renamed, copied or replaced").into())
        }
        _ => Ok(true),
    }
}
