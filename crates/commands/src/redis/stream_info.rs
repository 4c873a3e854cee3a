//! XINFO STREAM FULL: a stream with its entries, groups and consumers, all at one moment.

use bytes::Bytes;
use flin_data::operation::{EntryId, Read, Reply, StreamRead};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::{Plan, atomic};
use crate::reply::{plain, table};
use crate::transaction::atomic::{Atomic, Stop};

/// The default of COUNT, as in Redis.
const COUNT: u32 = 10;

struct Description<'d, 'a, 't> {
    atomic: &'d mut Atomic<'a, 't>,
    command: &'static Command,
    key: &'d Bytes,
    /// The most entries of each list.
    count: u32,
}

/// A `count` of 0 means all entries, and a negative one the default.
pub(super) fn full(command: &'static Command, key: Bytes, count: Option<i64>) -> Plan {
    let count = match count {
        None | Some(..0) => COUNT,
        Some(0) => u32::MAX,
        Some(count) => u32::try_from(count).unwrap_or(u32::MAX),
    };
    atomic(move |atomic| Description { atomic, command, key: &key, count }.stream())
}

/// The reply of XINFO CONSUMERS. A read that finds no new entries is not recorded, so `inactive` is the same as `idle`.
pub(super) fn consumers(reply: Reply, command: &'static Command) -> Value {
    let with_inactive = |row: Reply| {
        let mut row = row.into_array().unwrap_or_default();
        row.extend(row.last().cloned());
        Reply::Array(row)
    };
    let rows = reply.into_array().unwrap_or_default().into_iter().map(with_inactive);
    table(Reply::Array(rows.collect()), &[StreamRead::CONSUMER, &["inactive"]].concat(), command)
}

impl Description<'_, '_, '_> {
    fn stream(&mut self) -> Result<Value, Stop> {
        let names = StreamRead::INFO.iter().copied().take_while(|name| *name != "groups");
        let summary = names.zip(self.read(StreamRead::Info)?);
        let (from, to, count) = (EntryId::default(), EntryId::MAX, Some(self.count));
        let entries = self.read(StreamRead::Range { from, to, count, reversed: false })?;
        Ok(map(summary.chain([("entries", Value::Array(entries)), ("groups", self.groups()?)])))
    }

    fn groups(&mut self) -> Result<Value, Stop> {
        let mut groups = Vec::new();
        for row in self.rows(StreamRead::Groups)? {
            let [Value::Bulk(name), _, pending, last, read, lag] = row else { continue };
            groups.push(map([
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

    fn consumers(&mut self, group: &Bytes) -> Result<Value, Stop> {
        let mut consumers = Vec::new();
        for row in self.rows(StreamRead::Consumers { group: group.clone() })? {
            let [Value::Bulk(name), pending, idle] = row else { continue };
            consumers.push(map([
                ("name", Value::Bulk(name.clone())),
                ("seen-time", self.time_before(idle.clone())),
                ("active-time", self.time_before(idle)),
                ("pel-count", pending),
                ("pending", self.pending(group, Some(name))?),
            ]));
        }
        Ok(Value::Array(consumers))
    }

    fn pending(&mut self, group: &Bytes, consumer: Option<Bytes>) -> Result<Value, Stop> {
        let (group, count, is_of_group) = (group.clone(), self.count, consumer.is_none());
        let (from, to) = (EntryId::default(), EntryId::MAX);
        let read = StreamRead::PendingRange { group, consumer, from, to, count, idle_ms: 0 };
        let entries = self.rows(read)?.into_iter().map(|[id, consumer, idle, deliveries]| {
            let names = [id].into_iter().chain(is_of_group.then_some(consumer));
            Value::Array(names.chain([self.time_before(idle), deliveries]).collect())
        });
        Ok(Value::Array(entries.collect()))
    }

    fn time_before(&self, idle_ms: Value) -> Value {
        let Value::Integer(ms) = idle_ms else { return idle_ms };
        plain(
            Reply::of_count(self.atomic.transaction.now().0.saturating_add_signed(-ms)),
            self.command,
        )
    }

    fn rows<const N: usize>(&mut self, read: StreamRead) -> Result<Vec<[Value; N]>, Stop> {
        let row = |row| if let Value::Array(row) = row { row.try_into().ok() } else { None };
        Ok(self.read(read)?.into_iter().filter_map(row).collect())
    }

    fn read(&mut self, read: StreamRead) -> Result<Vec<Value>, Stop> {
        let reply = self.atomic.read(Read::Stream { key: self.key.clone(), read })?;
        let items = reply.into_array().unwrap_or_default();
        Ok(items.into_iter().map(|item| plain(item, self.command)).collect())
    }
}

fn map(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
}
