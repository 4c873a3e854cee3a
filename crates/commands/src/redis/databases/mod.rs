//! Commands that operate on whole databases.

mod listing;
mod partitions;
mod read_ahead;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::Kind;
use flin_resp::Value;

use self::listing::Listing;
pub use self::listing::names;
use self::partitions::InTransaction;
pub use self::partitions::{Partitions, ShardVersion};
pub(crate) use self::read_ahead::ScanReadAhead;
pub use super::scan::parse_cursor;
use super::scan::{SCAN_COUNT, ScanOptions};
use crate::arguments::integer;
use crate::errors::static_error;
use crate::procedure::{DatabaseAction, Filter};
use crate::reply::{bulks, scan_page};
use crate::{Args, Command, Mode, Procedure, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("dbsize", 1, &[ReadOnly], Server)
            .handler(dbsize)
            .key_spec(Keys::None, Scope::Partitions)
            .docs("", "Returns the number of keys in the selected database."),
        command("export", 2, &[ReadOnly], Generic)
            .handler(export)
            .key_spec(Keys::None, Scope::Partitions)
            .docs(
                "cursor",
                "Iterates over all keys in storage order, for `flin export`. Returns each key's \
                 type, its expiry in Unix milliseconds or -1, its size in bytes, and its value if \
                 it is a string. Requires permission to read all keys.",
            ),
        command("flushall", -1, &[Write], Server)
            .handler(|tx, args| flush(tx, args, None))
            .key_spec(Keys::None, Scope::Cluster)
            .docs("[ASYNC|SYNC]", "Removes all keys from all databases."),
        command("flushdb", -1, &[Write], Server)
            .handler(|tx, args| flush(tx, args, Some(tx.database)))
            .key_spec(Keys::None, Scope::Cluster)
            .docs("[ASYNC|SYNC]", "Removes all keys from the selected database."),
        command("keys", 2, &[ReadOnly], Generic)
            .handler(keys)
            .key_spec(Keys::None, Scope::Partitions)
            .docs(
                "pattern",
                "Returns all keys that match a pattern, up to a total of 64 MiB. Prefer `SCAN`.",
            ),
        command("randomkey", 1, &[ReadOnly], Generic)
            .handler(randomkey)
            .key_spec(Keys::None, Scope::Partitions)
            .docs("", "Returns a random key."),
        command("scan", -2, &[ReadOnly], Generic)
            .handler(scan)
            .key_spec(Keys::None, Scope::Partitions)
            .docs(
                "cursor [MATCH pattern] [COUNT count] [TYPE type]",
                "Iterates over all keys. A key that exists throughout is returned at least once.",
            ),
    ]
};

/// The maximum number of keys that one write removes when a flush runs inside a transaction.
const FLUSH_STEP_KEYS: u32 = 1_000;

fn dbsize(tx: &mut Tx, args: &mut Args) -> Result {
    visit(tx, args, DatabaseAction::Count(tx.database))
}

fn export(tx: &mut Tx, args: &mut Args) -> Result {
    let cursor = args.parse()?;
    visit(tx, args, DatabaseAction::Export { database: tx.database, cursor })
}

fn flush(tx: &mut Tx, args: &mut Args, database: Option<Database>) -> Result {
    let _is_any_mode = args.flag("async") || args.flag("sync");
    args.end()?;
    visit(tx, args, DatabaseAction::Flush(database))
}

fn keys(tx: &mut Tx, args: &mut Args) -> Result {
    let pattern = Some(args.parse::<Bytes>()?).filter(|pattern| pattern != "*");
    let filter = Filter { pattern, ..Filter::all(tx.database) };
    filter.read(0, 1).check()?;
    visit(tx, args, DatabaseAction::Keys(filter))
}

/// Implements `Q.LIST` and `T.LIST`.
pub(super) fn list_names(tx: &mut Tx, args: &mut Args, kind: Kind) -> Result {
    let pattern = if args.rest().is_empty() { None } else { Some(args.parse::<Bytes>()?) };
    args.end()?;
    let filter = Filter { database: tx.database, pattern, kind: Some(kind) };
    filter.read(0, 1).check()?;
    visit(tx, args, DatabaseAction::Names(filter))
}

fn randomkey(tx: &mut Tx, args: &mut Args) -> Result {
    visit(tx, args, DatabaseAction::RandomKey(Filter::all(tx.database)))
}

fn scan(tx: &mut Tx, args: &mut Args) -> Result {
    let cursor = parse_cursor(args.value()?)?;
    let mut options = ScanOptions { count: SCAN_COUNT, pattern: None };
    let mut type_name = None;
    while let Some(name) = args.option() {
        match name.as_str() {
            "TYPE" => type_name = Some(args.value()?),
            name => options.option(name, args)?,
        }
    }

    let kind = type_name.and_then(|name| {
        Kind::ALL.into_iter().find(|kind| name.eq_ignore_ascii_case(kind.as_str().as_bytes()))
    });
    let filter = Filter { database: tx.database, pattern: options.pattern, kind };
    filter.read(0, 1).check()?;

    // An unknown type matches no keys, so jump straight to the end of the iteration.
    let cursor = if type_name.is_some() && kind.is_none() { u64::MAX } else { cursor };
    visit(tx, args, DatabaseAction::Scan { filter, cursor, count: options.count })
}

/// Runs an action that visits all partitions. It runs as a procedure on the client's node, or,
/// inside a transaction, on a dedicated thread where it blocks no other requests.
fn visit(tx: &mut Tx, args: &Args, action: DatabaseAction) -> Result {
    if tx.is_dry() {
        return tx.delegate_to_client_node(args.name, Procedure::Database(action));
    }

    tx.begin()?;
    tx.require_own_thread()?;
    match action {
        DatabaseAction::Scan { filter, cursor, count } => {
            read_ahead::scan(tx, filter, cursor, count)
        }
        action => pollster::block_on(action.run(&InTransaction::new(tx)?)),
    }
}

impl DatabaseAction {
    /// Runs the action on `partitions`. Outside of transactions, the client's node uses its own
    /// implementations of flush and export instead.
    pub async fn run<P: Partitions>(&self, partitions: &P) -> Result<Value, P::Error> {
        let listing = |filter| Listing { partitions, filter };
        match self {
            Self::Count(database) => {
                let counts = partitions.counts(&partitions.included(), *database).await?;
                Ok(Value::Integer(counts.into_iter().sum()))
            }
            Self::Export { .. } => {
                Ok(static_error("ERR EXPORT is not allowed in transactions and scripts"))
            }
            Self::Flush(database) => remove_keys(partitions, *database).await.map(|()| Value::OK),
            Self::Keys(filter) => listing(filter).keys().await.map(bulks),
            Self::Names(filter) => names(partitions, filter).await.map(bulks),
            Self::RandomKey(filter) => listing(filter).random_key().await,
            Self::Scan { filter, cursor, count } => {
                let (next, keys) = listing(filter).scan(*cursor, *count).await?;
                Ok(scan_page(next, keys))
            }
        }
    }
}

/// Empties the database `only`, or all client databases if it is `None`, by removing the keys
/// individually.
async fn remove_keys<P: Partitions>(
    partitions: &P,
    only: Option<Database>,
) -> Result<(), P::Error> {
    for database in Database::selected(only) {
        for partition in partitions.included() {
            let filter = Filter::all(database);
            let mut next = Some(0);
            while let Some(position) = next {
                let page = partitions.page(partition, &filter, position, FLUSH_STEP_KEYS).await?;
                if !page.keys.is_empty() {
                    let keys = page.keys.iter().map(|name| database.key(name)).collect();
                    partitions.remove(keys).await?;
                }
                next = page.next;
            }
        }
    }
    Ok(())
}

/// Parses a database index.
pub(super) fn parse_database(argument: &Bytes) -> Result<Database, Value> {
    Database::new(integer(argument)?).ok_or(static_error("ERR DB index is out of range"))
}

/// Implements `SELECT index`.
pub fn select(selected: &mut Database, index: &Bytes, mode: Mode) -> Value {
    *selected = match parse_database(index) {
        Ok(Database::DEFAULT) => Database::DEFAULT,
        Ok(_) if mode == Mode::Redirect => {
            return static_error("ERR SELECT is not allowed in cluster mode");
        }
        Ok(database) => database,
        Err(error) => return error,
    };
    Value::OK
}
