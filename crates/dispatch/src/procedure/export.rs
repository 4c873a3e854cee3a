//! Implements `EXPORT`, which iterates over the keys in storage order. Unlike `SCAN` followed by
//! `GET`, it reads the disk sequentially and only once.

use bytes::Bytes;
use flin_commands::errors::static_error;
use flin_data::database::Database;
use flin_data::operation::{Browse, BrowsePage, BrowseRow, DatabaseRead, Read};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::Context;
use crate::keyspace::Result;
use crate::keyspace::reply::unexpected;

/// Parses a cursor into the partition and the key name at which a page starts. A cursor has the
/// form `PARTITION:NAME`, or is `0` at the start and the end of the iteration.
fn parse_cursor(text: &Bytes) -> Option<(u16, Bytes)> {
    if text == "0" {
        return Some((0, Bytes::new()));
    }
    let colon = text.iter().position(|byte| *byte == b':')?;
    Some((str::from_utf8(&text[..colon]).ok()?.parse().ok()?, text.slice(colon + 1..)))
}

fn encode_cursor(partition: u16, name: &[u8]) -> Value {
    Value::bulk([format!("{partition}:").as_bytes(), name].concat())
}

/// Returns the next cursor and a page of keys from one partition, starting at `cursor`.
pub(super) async fn page(
    context: &Context<'_>,
    database: Database,
    cursor: &Bytes,
) -> Result<Value> {
    if !context.caller.as_ref().is_some_and(|caller| caller.user().reads_all_under(b"")) {
        return Ok(static_error("NOPERM EXPORT needs the right to read all keys"));
    }

    let partitions = context.keyspace.partitions;
    let Some((partition, from)) = parse_cursor(cursor).filter(|(index, _)| *index < partitions)
    else {
        return Ok(static_error("ERR invalid cursor"));
    };

    let browse = Browse {
        database,
        prefix: Bytes::new(),
        delimiter: None,
        from,
        count: u32::MAX,
        with_values: true,
    };
    let read = Read::Database(DatabaseRead::Browse(Box::new(browse)));
    let page = context.keyspace.read_partition(PartitionId(partition), read).await?;
    let BrowsePage { next, rows } = page.parse()?;

    let next = match next {
        Some(name) => encode_cursor(partition, &name),
        None if partition + 1 == partitions => Value::text("0"),
        None => encode_cursor(partition + 1, b""),
    };
    let keys = rows.into_iter().map(describe).collect::<Result<_, _>>()?;
    Ok(Value::Array(vec![next, Value::Array(keys)]))
}

fn describe(row: BrowseRow) -> Result<Value> {
    Ok(Value::Array(vec![
        Value::Bulk(row.name),
        Value::text(row.kind.ok_or_else(unexpected)?.as_str()),
        Value::Integer(if row.expires_ms > 0 { row.expires_ms.cast_signed() } else { -1 }),
        Value::Integer(row.bytes.cast_signed()),
        row.value.map_or(Value::Null, Value::Bulk),
    ]))
}
