//! Writes of a partition.

use bytes::Bytes;

use crate::codec::{self, Malformed, Nested, Nesting, Wire, wire};
use crate::database::operation::DatabaseWrite;
use crate::keys::Kind;
use crate::list::operation::ListWrite;
use crate::members::operation::{HashOrSet, MembersWrite};
use crate::operation::Read;
use crate::queue::operation::QueueWrite;
use crate::refusal::{Refusal, check_key, check_pair};
use crate::restore::operation::RestoreWrite;
use crate::sorted_set::operation::SortedSetWrite;
use crate::stream::operation::StreamWrite;
use crate::string::content::StringWrite;
use crate::string::operation::{Condition, ExpireCondition, ExpireTime, Expiry, SetFlags};
use crate::topic::operation::TopicWrite;
use crate::transaction::operation::TransactionWrite;
use crate::transaction::table::TransactionId;

/// A write of a partition. Expired keys are absent to all of them. Writes that depend on the value
/// of a string are refused if the key holds another data type. Where a variant has a `write`, that
/// defines the reply.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a key. Returns `Ok`, or `Nil` if the condition did not hold; with `return_old` always
    /// the old value, or `Nil` if there was none.
    Set {
        key: Bytes,
        value: Bytes,
        expiry: Expiry,
        #[wire(SetFlags)]
        condition: Condition,
        #[wire(joined)]
        return_old: bool,
    } = 1,
    /// Sets all of the keys or none, without an expiry; the last pair of a key counts. Returns
    /// `Ok`.
    SetMany { pairs: Vec<(Bytes, Bytes)> } = 2,
    /// Removes a key. Returns its value, or `Nil`.
    GetDel { key: Bytes } = 3,
    /// Changes the expiry of a key. Returns its value, or `Nil`. [`Expiry::None`] removes the
    /// expiry, [`Expiry::Keep`] changes nothing.
    GetEx { key: Bytes, expiry: Expiry } = 4,
    /// Removes keys. Returns `Int`: how many existed.
    Delete { keys: Vec<Bytes> } = 5,
    /// Adds to a decimal counter, which begins at zero, and keeps its expiry. Returns `Int`: the
    /// sum.
    Increment { key: Bytes, by: i64 } = 6,
    /// Appends to a value, which begins empty, and keeps its expiry. Returns `Int`: the length.
    Append { key: Bytes, value: Bytes } = 7,
    /// Overwrites a part of a value, padded with zero bytes, and keeps its expiry. Returns `Int`:
    /// the length. An empty `value` changes nothing, and `offset` must not be negative.
    SetRange { key: Bytes, offset: i64, value: Bytes } = 8,
    /// Sets the expiry of a key. Returns `Int`: 1, or 0 if the key is absent or the condition did
    /// not hold.
    Expire { key: Bytes, at: ExpireTime, condition: ExpireCondition } = 9,
    /// Removes the expiry of a key. Returns `Int`: 1 if there was one, else 0.
    Persist { key: Bytes } = 10,
    /// Gives a value and its expiry another key in the same partition, in place of whatever that
    /// holds. Neither may be a queue or a topic. Returns `Ok`.
    Rename { key: Bytes, to: Bytes } = 41,
    /// Replaces the value and removes the expiry, but only if the value is the expected one.
    /// Returns `Ok`, or the actual value: `Bytes` or `Nil`.
    CompareAndSet {
        key: Bytes,
        /// The value that the key must have; `None`: the key must be absent.
        expected: Option<Bytes>,
        /// The new value; `None` removes the key.
        value: Option<Bytes>,
    } = 11,
    /// A batch of writes that are applied one after the other, with no other write in between.
    /// Returns an `Array` of their replies; a refused write does not undo the others. A batch
    /// cannot contain another batch.
    Atomic(#[wire(Nested)] Vec<Write>) = 12,
    /// As `Atomic`, but only if none of the keys has changed; otherwise returns `Nil` and does
    /// nothing.
    IfUnchanged {
        /// Keys with the replies to [`Read::Mark`].
        marks: Vec<(Bytes, u64)>,
        #[wire(Nested)]
        writes: Vec<Write>,
    } = 19,
    /// A read inside a transaction, which sees the writes before it. It must name its keys.
    Ask(Read) = 20,
    /// A write that depends on the content of a string.
    String { key: Bytes, write: StringWrite } = 24,
    /// A write of the hash or the set at a key.
    Members {
        key: Bytes,
        #[wire(HashOrSet)]
        kind: Kind,
        write: MembersWrite,
    } = 15,
    /// A write of the list at a key.
    List { key: Bytes, write: ListWrite } = 16,
    /// A write of the sorted set at a key.
    SortedSet { key: Bytes, write: SortedSetWrite } = 23,
    /// A write of the queue at a key.
    Queue { key: Bytes, write: QueueWrite } = 17,
    /// A write of the stream at a key.
    Stream { key: Bytes, write: StreamWrite } = 18,
    /// A write of the topic at a key.
    Topic { key: Bytes, write: TopicWrite } = 21,
    /// A step of a transaction's commit.
    Transaction { id: TransactionId, write: TransactionWrite } = 22,
    /// A step of a restore. `id` identifies the restored data, and is not 0.
    Restore { id: u64, write: RestoreWrite } = 40,
    /// A write of whole databases.
    Database(DatabaseWrite) = 27,
    /// Removes every key. Returns `Ok`.
    Flush = 13,
    /// Removes at most `limit` expired keys, the earliest first, and fires about as many timers.
    /// Returns `Int`: how many keys.
    ExpireDue { limit: u32 } = 14,
    /// Brings some more queues and streams from before feature level 4 into the index of timers.
    /// Returns `Ok`.
    IndexTimers = 42,
}

impl Write {
    /// Sets `key` to `value` unconditionally and without an expiry.
    pub fn set(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Write::Set {
            key: key.into(),
            value: value.into(),
            expiry: Expiry::None,
            condition: Condition::Always,
            return_old: false,
        }
    }

    /// The binary form of a list of writes.
    pub fn encode_all(writes: &[Write]) -> Bytes {
        codec::encode_all(writes)
    }

    /// The inverse of [`Write::encode_all`].
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce, and for a later version.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Write>, Malformed> {
        codec::decode_all(bytes)
    }

    /// How many bytes this write takes in a command, for limits on what is proposed.
    pub fn size_bytes(&self) -> usize {
        self.encoded_len()
    }

    /// The key that has to hold a string, because this write depends on its value.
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

    /// Calls `note` with each key at which waiting clients may find something after this write, and
    /// with how many of them can be served.
    pub fn each_filled(&self, note: &mut dyn FnMut(&Bytes, usize)) {
        match self {
            Write::List { key, write: ListWrite::Push { values, .. } } => note(key, values.len()),
            Write::List { write: ListWrite::Move { to, .. }, .. } => note(to, 1),
            Write::Rename { key, to } => {
                [key, to].into_iter().for_each(|key| note(key, usize::MAX))
            }
            Write::Queue { key, write } => match write {
                QueueWrite::Push { messages, .. } => note(key, messages.len()),
                QueueWrite::Return { receipts, .. } => note(key, receipts.len()),
                QueueWrite::Redrive { count, .. } => note(key, *count as usize),
                QueueWrite::RedriveOne { .. } => note(key, 1),
                _ => {}
            },
            Write::SortedSet { key, write: SortedSetWrite::Add { members, .. } } => {
                note(key, members.len())
            }
            Write::SortedSet { key, write: SortedSetWrite::Increment { .. } } => note(key, 1),
            // Every waiting reader gets a new entry, and any consumer of a group may be the next.
            Write::Stream { key, write } if write.fills() => note(key, usize::MAX),
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().for_each(|write| write.each_filled(note));
            }
            _ => {}
        }
    }

    /// Whether the partition may need more disk space after this write. Such writes are refused
    /// while a disk is nearly full; all others free space.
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
            | Write::CompareAndSet { value: Some(_), .. } => true,
            Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                writes.iter().any(Write::grows)
            }
            Write::Members { write, .. } => write.grows(),
            Write::List { write, .. } => write.grows(),
            Write::SortedSet { write, .. } => write.grows(),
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
            | Write::Flush
            | Write::ExpireDue { .. }
            | Write::IndexTimers => false,
        }
    }

    /// Checks the limits that do not depend on state. Callers can check a write before they propose
    /// it, so that one that is certain to be refused does not reach the log.
    ///
    /// # Errors
    /// The refusal that apply would return.
    pub fn check(&self) -> Result<(), Refusal> {
        match self {
            Write::Database(write) => write.keys().iter().try_for_each(check_key),
            Write::Atomic(writes) => writes.iter().try_for_each(Write::check_in_batch),
            Write::IfUnchanged { marks, writes } => {
                marks.iter().try_for_each(|(key, _)| check_key(key))?;
                writes.iter().try_for_each(Write::check_in_batch)
            }
            Write::Ask(read) if !read.names_its_keys() => Err(Refusal::NotInBatch),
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
            Write::Queue { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Stream { key, write } => check_key(key).and_then(|()| write.check()),
            Write::Topic { key, write } => check_key(key).and_then(|()| write.check(key)),
            Write::Rename { key, to } => check_key(key).and(check_key(to)),
            Write::Delete { keys } => keys.iter().try_for_each(check_key),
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

    /// Whether only entries from feature level 4 on may have it.
    pub fn is_of_level_4(&self) -> bool {
        match self {
            Write::Queue { write, .. } => write.is_of_level_4(),
            Write::IndexTimers
            | Write::Restore {
                write: RestoreWrite::InquireFormat4 | RestoreWrite::Standby(_),
                ..
            } => true,
            _ => false,
        }
    }

    /// Whether it contains other writes.
    pub(crate) fn is_batch(&self) -> bool {
        matches!(self, Write::Atomic(_) | Write::IfUnchanged { .. } | Write::Transaction { .. })
    }

    fn check_in_batch(&self) -> Result<(), Refusal> {
        if self.is_batch() { Err(Refusal::NestedBatch) } else { self.check() }
    }
}

impl Nesting for Write {
    /// A batch inside a batch is refused, whatever it holds.
    fn stand_in(&self) -> Option<Write> {
        let has_list = matches!(self, Write::Atomic(_) | Write::IfUnchanged { .. });
        has_list.then(|| Write::Delete { keys: Vec::new() })
    }
}
