//! EXPORT: a walk over the keys in the order in which they are stored. Unlike SCAN and GET it reads the disk sequentially, and once.

use bytes::Bytes;
use flin_commands::errors::constant;
use flin_data::database::Database;
use flin_data::operation::{Browse, BrowsePage, BrowseRow, DatabaseRead, Read};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::Context;
use crate::keyspace::OperationError;
use crate::keyspace::reply::unexpected;

/// Where a page begins. For clients it is `PARTITION:NAME`, and `0` at both ends of the walk.
#[derive(Default)]
struct Cursor {
    partition: u16,
    name: Bytes,
}

impl Cursor {
    fn parse(text: &Bytes) -> Option<Cursor> {
        let parse = || {
            let colon = text.iter().position(|byte| *byte == b':')?;
            let partition = str::from_utf8(&text[..colon]).ok()?.parse().ok()?;
            Some(Cursor { partition, name: text.slice(colon + 1..) })
        };
        parse().or((text == "0").then(Cursor::default))
    }

    fn encode(&self) -> Value {
        Value::bulk([format!("{}:", self.partition).as_bytes(), &self.name].concat())
    }
}

/// The next cursor, and the keys of one partition from `cursor` on.
pub(super) async fn page(
    context: &Context<'_>,
    database: Database,
    cursor: &Bytes,
) -> Result<Value, OperationError> {
    if !context.caller.as_ref().is_some_and(|caller| caller.user().reads_all_under(b"")) {
        return Ok(constant("NOPERM EXPORT needs the right to read all keys"));
    }
    let partitions = context.keyspace.partitions;
    let Some(cursor) = Cursor::parse(cursor).filter(|it| it.partition < partitions) else {
        return Ok(constant("ERR invalid cursor"));
    };

    let partition = cursor.partition;
    let browse = Browse {
        database,
        prefix: Bytes::new(),
        delimiter: None,
        from: cursor.name.clone(),
        count: u32::MAX,
        with_values: true,
    };
    let read = Read::Database(DatabaseRead::Browse(Box::new(browse)));
    let page = context.keyspace.read_partition(PartitionId(partition), read).await?;
    let BrowsePage { next, rows } = page.parse()?;
    let next = match next {
        Some(name) => Cursor { partition, name }.encode(),
        None if partition + 1 == partitions => Value::text("0"),
        None => Cursor { partition: partition + 1, name: Bytes::new() }.encode(),
    };
    let keys = rows.into_iter().map(describe).collect::<Result<_, _>>()?;
    Ok(Value::Array(vec![next, Value::Array(keys)]))
}

fn describe(row: BrowseRow) -> Result<Value, OperationError> {
    Ok(Value::Array(vec![
        Value::Bulk(row.name),
        Value::text(row.kind.ok_or_else(unexpected)?.as_str()),
        Value::Integer(if row.expires_ms > 0 { row.expires_ms.cast_signed() } else { -1 }),
        Value::Integer(row.bytes.cast_signed()),
        row.value.map_or(Value::Null, Value::Bulk),
    ]))
}
