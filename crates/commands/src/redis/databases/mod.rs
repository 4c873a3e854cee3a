//! Commands on whole databases.

mod export;
mod flush;
mod listing;
mod partitions;
mod statistics;

use bytes::Bytes;
use flin_acl::User;
use flin_data::database::Database;
use flin_data::operation::{Kind, Refusal};
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use futures::future::try_join_all;

use super::arguments::{Options, integer};
use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use crate::context::Context;
use crate::errors::{self, SYNTAX, constant};
use crate::transaction::atomic::{Atomic, Stop};
use crate::transaction::optimistic::{Interrupt, Scheduling};
use crate::{Caller, Mode};
use partitions::{Filter, InTransaction, Partitions};

/// A command that visits all partitions.
pub(crate) enum DatabaseCommand {
    Count(Database),
    Export(Database, export::Cursor),
    /// `None`: all databases.
    Flush(Option<Database>),
    /// INFO, with the sections that need no partition.
    Info(Bytes),
    Keys(Filter),
    RandomKey(Filter),
    Scan {
        filter: Filter,
        cursor: u64,
        count: u32,
    },
}

impl DatabaseCommand {
    pub(super) fn parse(
        name: &str,
        arguments: &[Bytes],
        database: Database,
    ) -> Result<Self, Value> {
        let is_mode = |word: &Bytes| {
            word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync")
        };
        Ok(match name {
            "dbsize" => Self::Count(database),
            "export" => Self::Export(database, export::Cursor::parse(&arguments[0])?),
            "flushall" | "flushdb" if arguments.len() <= 1 && arguments.iter().all(is_mode) => {
                Self::Flush((name == "flushdb").then_some(database))
            }
            "keys" => {
                let pattern = Some(arguments[0].clone()).filter(|pattern| pattern != "*");
                Self::Keys(Filter { database, pattern, kind: None })
            }
            "randomkey" => Self::RandomKey(Filter::all(database)),
            "scan" => parse_scan(arguments, database)?,
            _ => return Err(SYNTAX),
        })
    }

    /// Whether it is within the limits.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Keys(filter) | Self::Scan { filter, .. } => filter.read(0, 1).check(),
            _ => Ok(()),
        }
    }

    pub(super) async fn run(&self, context: &Context<'_>) -> Value {
        let result = match self {
            Self::Export(database, cursor) => export::page(context, *database, cursor).await,
            Self::Flush(database) => flush::run(context, *database).await.map(|()| Value::OK),
            Self::Info(sections) => Ok(statistics::info(context, sections).await),
            _ => {
                let caller = context.client.caller();
                let user = caller.as_deref().map(Caller::user);
                self.execute(context, context.keyspace.partitions, user).await
            }
        };
        let Context { command, mode, topology, .. } = *context;
        result.unwrap_or_else(|error| errors::operation(&error, command, None, mode, topology))
    }

    /// Runs as a part of a transaction, which then holds up no others.
    pub(super) fn run_atomic(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        if atomic.scheduling != Scheduling::Alone {
            return Err(Stop::Interrupted(Interrupt::Slow));
        }
        let (total, user) = (atomic.transaction.partitions(), atomic.submission.user());
        pollster::block_on(self.execute(&InTransaction::new(atomic), total, user))
    }

    async fn execute<P: Partitions>(
        &self,
        partitions: &P,
        total: u16,
        user: Option<&User>,
    ) -> Result<Value, P::Error> {
        let wanted = |filter| listing::Wanted { filter, user };
        match self {
            Self::Count(database) => {
                let counts = partitions
                    .included()
                    .into_iter()
                    .map(|partition| partitions.count(partition, *database));
                Ok(Value::Integer(try_join_all(counts).await?.into_iter().sum()))
            }
            Self::Export(..) => {
                Ok(constant("ERR EXPORT is not allowed in transactions and scripts"))
            }
            Self::Flush(database) => {
                flush::key_by_key(partitions, *database).await.map(|()| Value::OK)
            }
            Self::Info(sections) => Ok(Value::Verbatim(sections.clone())),
            Self::Keys(filter) => listing::keys(partitions, wanted(filter)).await,
            Self::RandomKey(filter) => listing::random_key(partitions, wanted(filter)).await,
            Self::Scan { filter, cursor, count } => {
                listing::scan(partitions, total, wanted(filter), *cursor, *count).await
            }
        }
    }
}

/// `cursor [MATCH pattern] [COUNT count] [TYPE type]`
fn parse_scan(arguments: &[Bytes], database: Database) -> Result<DatabaseCommand, Value> {
    let cursor = parse_cursor(&arguments[0])?;
    let (mut shared, mut type_name) = (ScanOptions { count: SCAN_COUNT, pattern: None }, None);
    let mut options = Options::new(&arguments[1..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "TYPE" => type_name = Some(options.value()?),
            name => shared.option(name, &mut options)?,
        }
    }
    let kind = type_name.and_then(|name| {
        Kind::ALL.into_iter().find(|kind| name.eq_ignore_ascii_case(kind.as_str().as_bytes()))
    });
    // No key has an unknown type, so that walk begins at its end.
    let cursor = if type_name.is_some() && kind.is_none() { u64::MAX } else { cursor };
    let ScanOptions { count, pattern } = shared;
    Ok(DatabaseCommand::Scan { filter: Filter { database, pattern, kind }, cursor, count })
}

/// The database that an argument names.
pub(super) fn numbered(argument: &Bytes) -> Result<Database, Value> {
    Database::new(integer(argument)?).ok_or(constant("ERR DB index is out of range"))
}

/// `SELECT index`
pub fn select(selected: &mut Database, index: &Bytes, mode: Mode) -> Value {
    *selected = match numbered(index) {
        Ok(Database::DEFAULT) => Database::DEFAULT,
        Ok(_) if mode == Mode::Redirect => {
            return constant("ERR SELECT is not allowed in cluster mode");
        }
        Ok(database) => database,
        Err(error) => return error,
    };
    Value::OK
}
