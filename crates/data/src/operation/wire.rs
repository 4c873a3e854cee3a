//! The binary form of writes.

use bytes::Bytes;

use crate::codec::{
    DEPTH_MAX, Decoder, Malformed, Wire, put_all, put_byte_strings, put_bytes, put_optional,
    put_signed, put_varint,
};
use crate::database::operation::DatabaseWrite;
use crate::keys::Kind;
use crate::list::operation::ListWrite;
use crate::members::operation::MembersWrite;
use crate::operation::{Read, Write};
use crate::queue::operation::QueueWrite;
use crate::restore::operation::RestoreWrite;
use crate::sorted_set::operation::SortedSetWrite;
use crate::stream::operation::StreamWrite;
use crate::string::content::StringWrite;
use crate::string::operation::{Condition, ExpireCondition, ExpireTime, Expiry};
use crate::topic::operation::TopicWrite;
use crate::transaction::operation::TransactionWrite;
use crate::transaction::table::TransactionId;

/// About the most bytes that a variant needs besides keys and values.
const OVERHEAD_BYTES: usize = 16;

impl Wire for Write {
    const VERSION: u8 = 1;

    fn put(&self, out: &mut Vec<u8>, depth: u8) {
        match self {
            Write::Set { key, value, expiry, condition, return_old } => {
                out.push(1);
                put_bytes(out, key);
                put_bytes(out, value);
                expiry.put(out);
                out.push(condition.number() | if *return_old { RETURN_OLD } else { 0 });
            }
            Write::SetMany { pairs } => {
                out.push(2);
                put_varint(out, pairs.len() as u64);
                for (key, value) in pairs {
                    put_bytes(out, key);
                    put_bytes(out, value);
                }
            }
            Write::GetDel { key } => {
                out.push(3);
                put_bytes(out, key);
            }
            Write::GetEx { key, expiry } => {
                out.push(4);
                put_bytes(out, key);
                expiry.put(out);
            }
            Write::Delete { keys } => {
                out.push(5);
                put_byte_strings(out, keys);
            }
            Write::Increment { key, by } => {
                out.push(6);
                put_bytes(out, key);
                put_signed(out, *by);
            }
            Write::Append { key, value } => {
                out.push(7);
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Write::SetRange { key, offset, value } => {
                out.push(8);
                put_bytes(out, key);
                put_signed(out, *offset);
                put_bytes(out, value);
            }
            Write::Expire { key, at, condition } => {
                out.push(9);
                put_bytes(out, key);
                at.put(out);
                out.push(condition.number());
            }
            Write::Rename { key, to } => {
                out.push(41);
                put_bytes(out, key);
                put_bytes(out, to);
            }
            Write::Persist { key } => {
                out.push(10);
                put_bytes(out, key);
            }
            Write::CompareAndSet { key, expected, value } => {
                out.push(11);
                put_bytes(out, key);
                put_optional(out, expected.as_ref());
                put_optional(out, value.as_ref());
            }
            // A batch inside a batch is refused, whatever it holds.
            Write::Atomic(_) | Write::IfUnchanged { .. } if depth >= DEPTH_MAX => {
                Write::Delete { keys: Vec::new() }.put(out, depth);
            }
            Write::Atomic(writes) => {
                out.push(12);
                put_all(out, writes, depth);
            }
            Write::IfUnchanged { marks, writes } => {
                out.push(19);
                put_varint(out, marks.len() as u64);
                for (key, mark) in marks {
                    put_bytes(out, key);
                    put_varint(out, *mark);
                }
                put_all(out, writes, depth);
            }
            Write::Ask(read) => {
                out.push(20);
                read.put(out, depth);
            }
            Write::Transaction { id, write } => {
                out.push(22);
                id.put(out);
                write.put(out);
            }
            Write::Database(write) => {
                out.push(27);
                write.put(out);
            }
            Write::String { key, write } => {
                out.push(24);
                put_bytes(out, key);
                write.put(out);
            }
            Write::Restore { id, write } => {
                out.push(40);
                put_varint(out, *id);
                write.put(out);
            }
            Write::Flush => out.push(13),
            Write::ExpireDue { limit } => {
                out.push(14);
                put_varint(out, u64::from(*limit));
            }
            Write::Members { key, kind, write } => {
                out.push(15);
                put_bytes(out, key);
                kind.put(out);
                write.put(out);
            }
            Write::List { key, write } => {
                out.push(16);
                put_bytes(out, key);
                write.put(out);
            }
            Write::Queue { key, write } => {
                out.push(17);
                put_bytes(out, key);
                write.put(out);
            }
            Write::SortedSet { key, write } => {
                out.push(23);
                put_bytes(out, key);
                write.put(out);
            }
            Write::Topic { key, write } => {
                out.push(21);
                put_bytes(out, key);
                write.put(out);
            }
            Write::Stream { key, write } => {
                out.push(18);
                put_bytes(out, key);
                write.put(out);
            }
        }
    }

    fn take(input: &mut Decoder, depth: u8) -> Result<Self, Malformed> {
        let error = input.expected("write");
        Ok(match input.byte()? {
            1 => {
                let (key, value) = (input.bytes()?, input.bytes()?);
                let expiry = Expiry::take(input)?;
                let error = input.expected("condition");
                let flags = input.byte()?;
                let condition = Condition::of(flags & !RETURN_OLD).ok_or(error)?;
                Write::Set { key, value, expiry, condition, return_old: flags & RETURN_OLD != 0 }
            }
            2 => Write::SetMany { pairs: input.items(|i| Ok((i.bytes()?, i.bytes()?)))? },
            3 => Write::GetDel { key: input.bytes()? },
            4 => Write::GetEx { key: input.bytes()?, expiry: Expiry::take(input)? },
            5 => Write::Delete { keys: input.byte_strings()? },
            6 => Write::Increment { key: input.bytes()?, by: input.signed()? },
            7 => Write::Append { key: input.bytes()?, value: input.bytes()? },
            8 => {
                let (key, offset) = (input.bytes()?, input.signed()?);
                Write::SetRange { key, offset, value: input.bytes()? }
            }
            9 => {
                let (key, at) = (input.bytes()?, ExpireTime::take(input)?);
                let error = input.expected("condition");
                let condition = ExpireCondition::of(input.byte()?).ok_or(error)?;
                Write::Expire { key, at, condition }
            }
            41 => Write::Rename { key: input.bytes()?, to: input.bytes()? },
            10 => Write::Persist { key: input.bytes()? },
            11 => {
                let (key, expected) = (input.bytes()?, input.optional()?);
                Write::CompareAndSet { key, expected, value: input.optional()? }
            }
            12 => Write::Atomic(input.list(depth)?),
            13 => Write::Flush,
            14 => Write::ExpireDue { limit: input.small()? },
            15 => {
                let (key, kind) = (input.bytes()?, Kind::take_with_members(input)?);
                Write::Members { key, kind, write: MembersWrite::take(input)? }
            }
            16 => Write::List { key: input.bytes()?, write: ListWrite::take(input)? },
            17 => Write::Queue { key: input.bytes()?, write: QueueWrite::take(input)? },
            21 => Write::Topic { key: input.bytes()?, write: TopicWrite::take(input)? },
            18 => Write::Stream { key: input.bytes()?, write: StreamWrite::take(input)? },
            19 => {
                let marks = input.items(|input| Ok((input.bytes()?, input.varint()?)))?;
                Write::IfUnchanged { marks, writes: input.list(depth)? }
            }
            20 => Write::Ask(Read::take(input, depth)?),
            22 => Write::Transaction {
                id: TransactionId::take(input)?,
                write: TransactionWrite::take(input)?,
            },
            23 => Write::SortedSet { key: input.bytes()?, write: SortedSetWrite::take(input)? },
            40 => Write::Restore { id: input.varint()?, write: RestoreWrite::take(input)? },
            27 => Write::Database(DatabaseWrite::take(input)?),
            24 => Write::String { key: input.bytes()?, write: StringWrite::take(input)? },
            _ => return Err(error),
        })
    }

    fn size_hint(&self) -> usize {
        let content = match self {
            Write::Database(write) => write.keys().iter().map(|key| key.len() + 4).sum(),
            Write::Set { key, value, .. }
            | Write::Append { key, value }
            | Write::SetRange { key, value, .. } => key.len() + value.len(),
            Write::SetMany { pairs } => pairs.iter().map(|(k, v)| k.len() + v.len() + 8).sum(),
            Write::Delete { keys } => keys.iter().map(|key| key.len() + 4).sum(),
            Write::CompareAndSet { key, expected, value } => {
                let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
                key.len() + length(expected) + length(value)
            }
            Write::Atomic(writes) => writes.iter().map(Write::size_hint).sum(),
            Write::IfUnchanged { marks, writes } => {
                let marks = marks.iter().map(|(key, _)| key.len() + 12).sum::<usize>();
                marks + writes.iter().map(Write::size_hint).sum::<usize>()
            }
            // The hint of a read only reserves memory and leaves out names and patterns, but this one limits proposals.
            Write::Ask(read) => Read::encode_all(std::slice::from_ref(read)).len(),
            Write::Restore { write, .. } => write.size_hint(),
            Write::Transaction { write, .. } => write.size_hint(),
            Write::Members { key, write, .. } => key.len() + write.size_hint(),
            Write::String { key, write } => key.len() + write.size_hint(),
            Write::List { key, write } => key.len() + write.size_hint(),
            Write::Queue { key, write } => key.len() + write.size_hint(),
            Write::SortedSet { key, write } => key.len() + write.size_hint(),
            Write::Stream { key, write } => key.len() + write.size_hint(),
            Write::Topic { key, write } => key.len() + write.size_hint(),
            Write::GetDel { key }
            | Write::GetEx { key, .. }
            | Write::Increment { key, .. }
            | Write::Expire { key, .. }
            | Write::Persist { key } => key.len(),
            Write::Rename { key, to } => key.len() + to.len(),
            Write::Flush | Write::ExpireDue { .. } => 0,
        };
        content + OVERHEAD_BYTES
    }
}

/// A flag in the byte of the condition.
const RETURN_OLD: u8 = 0x80;
