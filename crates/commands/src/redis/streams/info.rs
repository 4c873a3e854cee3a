//! Implements `XINFO`, which describes a stream and its entries, consumer groups and consumers.

use bytes::Bytes;
use flin_data::operation::{EntryId, Reply, StreamRead};
use flin_resp::Value;
use flin_storage::ids::Timestamp;

use crate::errors::subcommand_syntax;
use crate::reply::{fields, table, to_resp};
use crate::{Args, Result, Tx};

/// The default value of `COUNT`, as in Redis.
const COUNT: u32 = 10;

pub(super) fn xinfo(tx: &mut Tx, args: &mut Args) -> Result {
    let name = &args.rest()[0];
    let subcommand = args.option().unwrap_or_default();
    let key = args.value()?;
    match (subcommand.as_str(), args.rest().len()) {
        ("STREAM", 0) => Ok(fields(tx.read_stream(key, StreamRead::Info)?, StreamRead::INFO)),
        ("STREAM", 1) if args.flag("full") => full(tx, key, None),
        ("STREAM", 3) if args.flag("full") && args.flag("count") => {
            full(tx, key, Some(args.parse()?))
        }
        ("GROUPS", _) => Ok(table(tx.read_stream(key, StreamRead::Groups)?, StreamRead::GROUP)),
        ("CONSUMERS", 1) => {
            tx.read_stream(key, StreamRead::Consumers { group: args.parse()? }).map(consumers)
        }
        _ => Ok(subcommand_syntax(args.name, name)),
    }
}

/// Formats the reply to `XINFO CONSUMERS`. Reads that find no new entries are not recorded, so
/// `inactive` always equals `idle`.
fn consumers(reply: Reply) -> Value {
    let with_inactive = |row: Reply| {
        let mut row = row.into_array().unwrap_or_default();
        row.extend(row.last().cloned());
        Reply::Array(row)
    };
    let rows = reply.into_array().unwrap_or_default().into_iter().map(with_inactive);
    table(Reply::Array(rows.collect()), &[StreamRead::CONSUMER, &["inactive"]].concat())
}

/// Implements `XINFO STREAM FULL`. A `count` of 0 means all entries, and a negative count means the
/// default.
fn full(tx: &mut Tx, key: &Bytes, count: Option<i64>) -> Result {
    let count = match count {
        None | Some(..0) => COUNT,
        Some(0) => u32::MAX,
        Some(count) => u32::try_from(count).unwrap_or(u32::MAX),
    };

    tx.begin()?;
    let now = tx.transaction()?.now();
    Description { tx, key, now, count }.stream()
}

/// Reads all parts of a stream from one consistent state.
struct Description<'d, 'a, 't> {
    tx: &'d mut Tx<'a, 't>,
    key: &'d Bytes,
    now: Timestamp,
    /// The maximum number of entries in each list of the reply.
    count: u32,
}

impl Description<'_, '_, '_> {
    fn stream(&mut self) -> Result {
        let names = StreamRead::INFO.iter().copied().take_while(|name| *name != "groups");
        let summary = names.zip(self.read(StreamRead::Info)?);
        let from = EntryId::default();
        let to = EntryId::MAX;
        let count = Some(self.count);
        let entries =
            self.read(StreamRead::Range { from, to, count, reversed: false, with_keys: false })?;
        let lists = [("entries", Value::Array(entries)), ("groups", self.groups()?)];
        Ok(Value::map(summary.chain(lists)))
    }

    fn groups(&mut self) -> Result {
        let mut groups = Vec::new();
        for row in self.rows(StreamRead::Groups)? {
            let [Value::Bulk(name), _, pending, last, read, lag] = row else { continue };
            groups.push(Value::map([
                ("name", Value::Bulk(name.clone())),
                ("last-delivered-id", last),
                ("entries-read", read),
                ("lag", lag),
                ("pel-count", pending),
                ("pending", self.pending(&name, None)?),
                ("consumers", self.consumers(&name)?),
            ]));
        }
        Ok(Value::Array(groups))
    }

    fn consumers(&mut self, group: &Bytes) -> Result {
        let mut consumers = Vec::new();
        for row in self.rows(StreamRead::Consumers { group: group.clone() })? {
            let [Value::Bulk(name), pending, idle] = row else { continue };
            consumers.push(Value::map([
                ("name", Value::Bulk(name.clone())),
                ("seen-time", self.idle_to_timestamp(idle.clone())),
                ("active-time", self.idle_to_timestamp(idle)),
                ("pel-count", pending),
                ("pending", self.pending(group, Some(name))?),
            ]));
        }
        Ok(Value::Array(consumers))
    }

    fn pending(&mut self, group: &Bytes, consumer: Option<Bytes>) -> Result {
        let group = group.clone();
        let count = self.count;
        let is_of_group = consumer.is_none();
        let from = EntryId::default();
        let to = EntryId::MAX;
        let read = StreamRead::PendingRange { group, consumer, from, to, count, idle_ms: 0 };

        let entries = self.rows(read)?.into_iter().map(|[id, consumer, idle, deliveries]| {
            let names = [id].into_iter().chain(is_of_group.then_some(consumer));
            Value::Array(names.chain([self.idle_to_timestamp(idle), deliveries]).collect())
        });
        Ok(Value::Array(entries.collect()))
    }

    fn idle_to_timestamp(&self, idle_ms: Value) -> Value {
        let Value::Integer(ms) = idle_ms else { return idle_ms };
        to_resp(Reply::from_count(self.now.0.saturating_add_signed(-ms)))
    }

    fn rows<const N: usize>(&mut self, read: StreamRead) -> Result<Vec<[Value; N]>> {
        let row = |row| if let Value::Array(row) = row { row.try_into().ok() } else { None };
        Ok(self.read(read)?.into_iter().filter_map(row).collect())
    }

    fn read(&mut self, read: StreamRead) -> Result<Vec<Value>> {
        let items = self.tx.read_stream(self.key, read)?.into_array().unwrap_or_default();
        Ok(items.into_iter().map(to_resp).collect())
    }
}
