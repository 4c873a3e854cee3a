//! The write operations that a partition applies.

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;

use crate::codec::{self, Malformed, Nested, Nesting, Wire, wire};
use crate::database::operation::DatabaseWrite;
use crate::json::operation::JsonWrite;
use crate::keys::{Kind, Record};
use crate::list::operation::ListWrite;
use crate::members::operation::{HashOrSet, MembersWrite};
use crate::operation::Read;
use crate::queue::operation::QueueWrite;
use crate::receipt::{ReceiptWrite, Ticket};
use crate::refusal::{Refusal, check_key, check_pair};
use crate::restore::operation::RestoreWrite;
use crate::sorted_set::operation::SortedSetWrite;
use crate::stream::operation::{ConsumerGroupWrite, StreamWrite};
use crate::string::content::StringWrite;
use crate::string::operation::{Condition, ExpireCondition, ExpireTime, Expiry, SetFlags};
use crate::topic::operation::TopicWrite;
use crate::transaction::operation::{Growth, TransactionWrite};
use crate::transaction::table::TransactionId;

/// A write operation on a partition. All writes treat expired keys as absent. A write that depends
/// on a string's value is rejected if the key holds another data type. If a variant has a `write`
/// field, that field defines the reply.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a key. Returns `Ok`, or `Nil` if the condition was not met. With `return_old`, always
    /// returns the old value instead, or `Nil` if there was none.
    Set {
        key: Bytes,
        value: Bytes,
        expiry: Expiry,
        #[wire(SetFlags)]
        condition: Condition,
        #[wire(joined)]
        return_old: bool,
    } = 1,
    /// Sets all of the keys atomically, without an expiry. If a key is repeated, its last value
    /// wins. Returns `Ok`.
    SetMany { pairs: Vec<(Bytes, Bytes)> } = 2,
    /// Removes a key. Returns its value, or `Nil`.
    GetDel { key: Bytes } = 3,
    /// Changes a key's expiry. Returns its value, or `Nil`. [`Expiry::None`] removes the expiry,
    /// and [`Expiry::Keep`] leaves it unchanged.
    GetEx { key: Bytes, expiry: Expiry } = 4,
    /// Removes keys. Returns `Int`: the number of keys that existed.
    Delete { keys: Vec<Bytes> } = 5,
    /// Adds to a decimal counter, preserving its expiry. A missing counter starts at zero. Returns
    /// `Int`: the new value.
    Increment { key: Bytes, by: i64 } = 6,
    /// Appends to a value, preserving its expiry. A missing value starts out empty. Returns `Int`:
    /// the new length.
    Append { key: Bytes, value: Bytes } = 7,
    /// Overwrites part of a value, padding it with zero bytes if necessary and preserving its
    /// expiry. Returns `Int`: the new length. An empty `value` changes nothing, and `offset` must
    /// not be negative.
    SetRange { key: Bytes, offset: i64, value: Bytes } = 8,
    /// Sets a key's expiry. Returns `Int`: 1, or 0 if the key is absent or the condition was not
    /// met.
    Expire { key: Bytes, at: ExpireTime, condition: ExpireCondition } = 9,
    /// Removes a key's expiry. Returns `Int`: 1 if the key had an expiry, and 0 otherwise.
    Persist { key: Bytes } = 10,
    /// Moves a value and its expiry to another key in the same partition, overwriting that key.
    /// Neither key may hold a queue or a topic. Returns `Ok`.
    Rename { key: Bytes, to: Bytes } = 41,
    /// Overwrites a key with the copy of a record, which must be
    /// [self-contained](Record::is_self_contained). Returns `Ok`.
    PutRecord { key: Bytes, record: Box<Record> } = 45,
    /// Replaces the value and removes the expiry, but only if the current value equals `expected`.
    /// Returns `Ok` on success, and otherwise the current value (`Bytes` or `Nil`).
    CompareAndSet {
        key: Bytes,
        /// The value that the key must have, or `None` if the key must be absent.
        expected: Option<Bytes>,
        /// The new value, or `None` to remove the key.
        value: Option<Bytes>,
    } = 11,
    /// A batch of writes that are applied in order, with no other write in between. Returns an
    /// `Array` of their replies. A rejected write does not roll back the rest of the batch. Batches
    /// cannot be nested.
    Atomic(#[wire(Nested)] Vec<Write>) = 12,
    /// Like `Atomic`, but only applies the writes if none of the keys has changed. Otherwise it
    /// does nothing and returns `Nil`.
    IfUnchanged {
        /// The keys to check, each with the version that [`Read::Version`] returned.
        marks: Vec<(Bytes, u64)>,
        #[wire(Nested)]
        writes: Vec<Write>,
    } = 19,
    /// A read inside a transaction, which sees the preceding writes. The read must name its keys.
    Ask(Read) = 20,
    /// A write that depends on the content of a string.
    String { key: Bytes, write: StringWrite } = 24,
    /// Modifies the hash or set at a key.
    Members {
        key: Bytes,
        #[wire(HashOrSet)]
        kind: Kind,
        write: MembersWrite,
    } = 15,
    /// Modifies the list at a key.
    List { key: Bytes, write: ListWrite } = 16,
    /// Modifies the sorted set at a key.
    SortedSet { key: Bytes, write: SortedSetWrite } = 23,
    /// Modifies the JSON document at a key.
    Json { key: Bytes, write: JsonWrite } = 43,
    /// Modifies the queue at a key.
    Queue { key: Bytes, write: QueueWrite } = 17,
    /// Modifies the stream at a key.
    Stream { key: Bytes, write: StreamWrite } = 18,
    /// Modifies the topic at a key.
    Topic { key: Bytes, write: TopicWrite } = 21,
    /// A step in committing a transaction.
    Transaction { id: TransactionId, write: TransactionWrite } = 22,
    /// Stores or settles the [receipt](crate::receipt) of a ticket.
    Receipt { ticket: Ticket, write: ReceiptWrite } = 44,
    /// A step of a restore. `id` identifies the restored data and is never 0.
    Restore { id: u64, write: RestoreWrite } = 40,
    /// A write that applies to entire databases.
    Database(DatabaseWrite) = 27,
    /// Removes every key. Returns `Ok`.
    Flush = 13,
    /// Removes up to `limit` expired keys in order of expiry, and fires up to roughly the same
    /// number of timers. Returns `Int`: the number of keys removed.
    ExpireDue { limit: u32 } = 14,
    /// Adds the next batch of queues and streams that predate feature level 4 to the timer index.
    /// Returns `Ok`.
    IndexTimers = 42,
}

impl Write {
    /// Creates a write that sets `key` to `value` unconditionally and without an expiry.
    pub fn set(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Write::Set {
            key: key.into(),
            value: value.into(),
            expiry: Expiry::None,
            condition: Condition::Always,
            return_old: false,
        }
    }

    /// Encodes a list of writes.
    pub fn encode_all(writes: &[Write]) -> Bytes {
        codec::encode_all(writes)
    }

    /// Decodes the output of [`Write::encode_all`].
    ///
    /// # Errors
    /// Returns [`Malformed`] if the input is not a valid encoding or uses a newer version.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Write>, Malformed> {
        codec::decode_all(bytes)
    }

    /// Returns the encoded size of this write within a command, which is used to limit the size of
    /// proposals.
    pub fn size_bytes(&self) -> usize {
        self.encoded_len()
    }

    /// Returns the key that must hold a string because this write depends on its value, if any.
    pub(crate) fn string_key(&self) -> Option<&Bytes> {
        match self {
            Write::Set { key, return_old: true, .. }
            | Write::GetDel { key }
            | Write::GetEx { key, .. }
            | Write::Increment { key, .. }
            | Write::Append { key, .. }
            | Write::SetRange { key, .. }
            | Write::String { key, .. }
            | Write::CompareAndSet { key, .. } => Some(key),
            _ => None,
        }
    }

    /// Calls `note` for each key at which this write may make items available to blocked clients,
    /// passing the key and the number of clients that can be served.
    pub fn for_each_ready_key(&self, note: &mut dyn FnMut(&Bytes, usize)) {
        match self {
            Write::List { key, write: ListWrite::Push { values, .. } } => note(key, values.len()),
            Write::List { write: ListWrite::Move { to, .. }, .. } => note(to, 1),
            Write::Rename { key, to } => {
                [key, to].into_iter().for_each(|key| note(key, usize::MAX))
            }
            Write::PutRecord { key, .. } => note(key, usize::MAX),
            Write::Queue { key, write } => match write {
                QueueWrite::Push { messages, .. } => note(key, messages.len()),
                QueueWrite::Add { jobs, .. } => note(key, jobs.len()),
                QueueWrite::Return { receipts, .. } | QueueWrite::Postpone { receipts, .. } => {
                    note(key, receipts.len())
                }
                // The new settings may resume the queue, raise its lease limit or add a schedule.
                QueueWrite::Configure { .. } => note(key, usize::MAX),
                QueueWrite::Redrive { count, .. } => note(key, *count as usize),
                QueueWrite::RedriveOne { .. } => note(key, 1),
                _ => {}
            },
            Write::SortedSet { key, write: SortedSetWrite::Add { members, .. } } => {
                note(key, members.len())
            }
            Write::SortedSet { key, write: SortedSetWrite::Increment { .. } } => note(key, 1),
            // Every blocked reader receives a new entry, and any consumer in a consumer group may
            // be next in line.
            Write::Stream { key, write } if write.may_unblock_clients() => note(key, usize::MAX),
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().for_each(|write| write.for_each_ready_key(note));
            }
            _ => {}
        }
    }

    /// Returns whether this write may increase the partition's disk usage. Such writes are rejected
    /// while a disk is nearly full. A receipt is not, because it only accompanies accepted writes.
    pub fn grows(&self) -> bool {
        match self {
            Write::Database(_) | Write::Rename { .. } => false,
            Write::Restore { write, .. } => write.grows(),
            Write::Set { .. }
            | Write::SetMany { .. }
            | Write::Increment { .. }
            | Write::Append { .. }
            | Write::SetRange { .. }
            | Write::String { .. }
            | Write::PutRecord { .. }
            | Write::CompareAndSet { value: Some(_), .. } => true,
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().any(Write::grows)
            }
            Write::Members { write, .. } => write.grows(),
            Write::List { write, .. } => write.grows(),
            Write::SortedSet { write, .. } => write.grows(),
            Write::Json { write, .. } => write.grows(),
            Write::Queue { write, .. } => write.grows(),
            Write::Stream { write, .. } => write.grows(),
            Write::Topic { write, .. } => write.grows(),
            Write::Transaction { write, .. } => write.grows(),
            Write::GetDel { .. }
            | Write::GetEx { .. }
            | Write::Delete { .. }
            | Write::Expire { .. }
            | Write::Persist { .. }
            | Write::CompareAndSet { value: None, .. }
            | Write::Ask(_)
            | Write::Receipt { .. }
            | Write::Flush
            | Write::ExpireDue { .. }
            | Write::IndexTimers => false,
        }
    }

    /// Returns whether this write hands out items that will never be delivered again. A nearly full
    /// disk rejects such a write, because it would reject the worker's next write, and the job
    /// would be lost. Leased messages and pending entries stay until they are acknowledged.
    pub fn hands_out_jobs(&self) -> bool {
        match self {
            Write::List { write: ListWrite::Pop { .. } | ListWrite::Move { .. }, .. }
            | Write::SortedSet { write: SortedSetWrite::Pop { .. }, .. }
            | Write::Members { write: MembersWrite::Pop { .. }, .. }
            | Write::Queue { write: QueueWrite::Lease { visible_ms: Some(0), .. }, .. } => true,
            Write::Stream { write: StreamWrite::Group { write, .. }, .. } => matches!(
                write,
                ConsumerGroupWrite::Deliver { acknowledged: true, .. }
                    | ConsumerGroupWrite::ClaimAndDeliver { acknowledged: true, .. }
            ),
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().any(Write::hands_out_jobs)
            }
            _ => false,
        }
    }

    /// Returns whether this write removes items from the list or sorted set at `source`, without
    /// returning them.
    pub(crate) fn removes_items_of(&self, source: &Bytes) -> bool {
        match self {
            Write::List { key, write: ListWrite::Remove { .. } | ListWrite::Trim { .. } }
            | Write::SortedSet {
                key,
                write: SortedSetWrite::Remove { .. } | SortedSetWrite::RemoveRange { .. },
            } => key == source,
            Write::Delete { keys } => keys.contains(source),
            _ => false,
        }
    }

    /// Checks the limits that do not depend on the partition's state. Callers can check a write
    /// before proposing it, which keeps writes that are certain to be rejected out of the log.
    ///
    /// # Errors
    /// Returns the error that applying this write would fail with.
    pub fn check(&self) -> Result<(), Refusal> {
        match self {
            Write::Database(write) => write.keys().iter().try_for_each(check_key),
            Write::Atomic(writes) => writes.iter().try_for_each(Write::check_in_batch),
            Write::IfUnchanged { marks, writes } => {
                marks.iter().try_for_each(|(key, _)| check_key(key))?;
                writes.iter().try_for_each(Write::check_in_batch)
            }
            Write::Ask(read) if !read.accesses_only_named_keys() => Err(Refusal::NotInBatch),
            Write::Ask(read) => read.check(),
            Write::Set { key, value, .. } | Write::Append { key, value } => check_pair(key, value),
            Write::SetRange { key, value, .. } => check_pair(key, value),
            Write::CompareAndSet { key, value, .. } => {
                check_pair(key, value.as_deref().unwrap_or_default())
            }
            Write::SetMany { pairs } => pairs.iter().try_for_each(|(k, v)| check_pair(k, v)),
            Write::Members { kind, .. } if !kind.has_members() => Err(Refusal::WrongType),
            Write::Members { key, write, .. } => check_key(key).and_then(|()| write.check()),
            Write::String { key, write } => check_key(key).and_then(|()| write.check()),
            Write::List { key, write } => check_key(key).and_then(|()| write.check()),
            Write::SortedSet { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Json { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Queue { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Stream { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Topic { key, write } => check_key(key).and_then(|()| write.check(key)),
            Write::Rename { key, to } => check_key(key).and(check_key(to)),
            Write::PutRecord { record, .. } if !record.is_self_contained() => {
                Err(Refusal::WrongType)
            }
            Write::PutRecord { key, .. } => check_key(key),
            Write::Delete { keys } => keys.iter().try_for_each(check_key),
            Write::Receipt { ticket, .. } => check_key(&ticket.key),
            Write::GetDel { key }
            | Write::GetEx { key, .. }
            | Write::Increment { key, .. }
            | Write::Expire { key, .. }
            | Write::Persist { key } => check_key(key),
            Write::Flush
            | Write::ExpireDue { .. }
            | Write::IndexTimers
            | Write::Transaction { .. }
            | Write::Restore { .. } => Ok(()),
        }
    }

    /// Returns the lowest feature level of a log entry that may contain this write. Levels below 4
    /// are not told apart, because no client is served below level 3.
    pub fn required_level(&self) -> FeatureLevel {
        match self {
            Write::Json { .. } => FeatureLevel::FIFTH,
            Write::PutRecord { .. } | Write::Receipt { .. } => FeatureLevel::SIXTH,
            Write::Queue { write, .. } => write.required_level(),
            Write::Topic { write, .. } => write.required_level(),
            Write::Transaction { write: TransactionWrite::Prepare(share), .. }
                if share.growth == Growth::BeyondCacheLimit =>
            {
                FeatureLevel::FIFTH
            }
            Write::IndexTimers
            | Write::Restore {
                write: RestoreWrite::InquireFormat4 | RestoreWrite::Standby(_),
                ..
            } => FeatureLevel::FOURTH,
            Write::Restore { write: RestoreWrite::InquireFormat5, .. } => FeatureLevel::FIFTH,
            Write::Restore { write: RestoreWrite::InquireFormat6, .. } => FeatureLevel::SIXTH,
            _ => FeatureLevel::FIRST,
        }
    }

    /// Returns whether this write replaces or removes its keys without looking at their values.
    pub(crate) fn ignores_values(&self) -> bool {
        matches!(
            self,
            Write::Set { condition: Condition::Always, return_old: false, .. }
                | Write::SetMany { .. }
                | Write::Delete { .. }
        )
    }

    /// Returns whether this write contains other writes.
    pub(crate) fn is_batch(&self) -> bool {
        matches!(self, Write::Atomic(_) | Write::IfUnchanged { .. } | Write::Transaction { .. })
    }

    fn check_in_batch(&self) -> Result<(), Refusal> {
        if self.is_batch() { Err(Refusal::NestedBatch) } else { self.check() }
    }
}

impl Nesting for Write {
    /// Returns a placeholder for a batch that is nested too deeply. Its contents do not matter,
    /// because a nested batch is always rejected.
    fn too_deep_placeholder(&self) -> Option<Write> {
        let has_list = matches!(self, Write::Atomic(_) | Write::IfUnchanged { .. });
        has_list.then(|| Write::Delete { keys: Vec::new() })
    }
}
