//! The binary encodings of common field types: numbers, byte strings, containers and ids.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_batch::Batch;
use flin_storage::ids::{
    ClusterId, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term, Timestamp,
};
use flin_storage::membership::Configuration;
use flin_storage::merge::Direction;

use super::{Decoder, Encoder, Malformed, Wire, put_varint};

/// The maximum nesting depth of [`Nested`] lists, which bounds the recursion on untrusted input.
///
/// The deepest replies use every level: one array for a batch, and four for a single operation.
/// Examples are `XAUTOCLAIM` (the reply, the claimed entries, an entry, its fields) and a topic's
/// consumer groups (all groups, a group, its members, a member).
const DEPTH_MAX: u8 = 5;

/// The maximum number of items for which memory is reserved before any item is decoded.
const RESERVED_ITEMS_MAX: usize = 256;

impl Wire for u8 {
    fn put(&self, out: &mut impl Encoder) {
        out.append(1, |bytes| bytes.push(*self));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.byte()
    }
}

impl Wire for bool {
    fn put(&self, out: &mut impl Encoder) {
        u8::from(*self).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("flag", |byte: u8| (byte <= 1).then_some(byte == 1))
    }
}

impl Wire for u64 {
    fn put(&self, out: &mut impl Encoder) {
        let length = (self | 1).ilog2() / 7 + 1;
        out.append(length as usize, |bytes| put_varint(bytes, *self));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.varint()
    }
}

impl Wire for i64 {
    fn put(&self, out: &mut impl Encoder) {
        (((self << 1) ^ (self >> 63)) as u64).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let zigzag = input.varint()?;
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }
}

impl Wire for u32 {
    fn put(&self, out: &mut impl Encoder) {
        u64::from(*self).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("number of 32 bits", |number: u64| number.try_into().ok())
    }
}

/// Implements `Wire` for id types. An id is encoded as a varint, which must fit in its type.
macro_rules! ids {
    ($($id:ident),+) => {$(
        impl Wire for $id {
            fn put(&self, out: &mut impl Encoder) {
                u64::from(self.0).put(out);
            }

            fn take(input: &mut Decoder) -> Result<Self, Malformed> {
                input.take_as("id", |number: u64| number.try_into().ok().map($id))
            }
        }
    )+};
}

ids!(GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term, Timestamp);

impl Wire for ClusterId {
    fn put(&self, out: &mut impl Encoder) {
        self.0.to_be_bytes().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(ClusterId(u128::from_be_bytes(input.take()?)))
    }
}

impl Wire for Bytes {
    fn put(&self, out: &mut impl Encoder) {
        out.byte_string(self.len(), |bytes| bytes.extend_from_slice(self));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let length = input.length()?;
        let start = input.offset;
        input.offset += length;
        Ok(input.bytes.slice(start..input.offset))
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut impl Encoder) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        if input.take()? { input.take().map(Some) } else { Ok(None) }
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut impl Encoder) {
        T::put(self, out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take().map(Box::new)
    }
}

macro_rules! tuple {
    ($($index:tt $part:ident),+) => {
        impl<$($part: Wire),+> Wire for ($($part),+) {
            fn put(&self, out: &mut impl Encoder) {
                $(self.$index.put(out);)+
            }

            fn take(input: &mut Decoder) -> Result<Self, Malformed> {
                Ok(($($part::take(input)?),+))
            }
        }
    };
}

tuple!(0 A, 1 B);
tuple!(0 A, 1 B, 2 C);
tuple!(0 A, 1 B, 2 C, 3 D);

impl<T: Wire + Copy + Default, const N: usize> Wire for [T; N] {
    fn put(&self, out: &mut impl Encoder) {
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let mut items = [T::default(); N];
        for item in &mut items {
            *item = input.take()?;
        }
        Ok(items)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut impl Encoder) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let count = input.length()?;
        let mut items = Vec::with_capacity(count.min(RESERVED_ITEMS_MAX));
        for _ in 0..count {
            items.push(input.take()?);
        }
        Ok(items)
    }
}

impl<T: Wire + Ord> Wire for BTreeSet<T> {
    fn put(&self, out: &mut impl Encoder) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        (0..input.length()?).map(|_| input.take::<T>()).collect()
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut impl Encoder) {
        (self.len() as u64).put(out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        (0..input.length()?).map(|_| input.take::<(K, V)>()).collect()
    }
}

impl Wire for Direction {
    fn put(&self, out: &mut impl Encoder) {
        (*self == Direction::Descending).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(if input.take()? { Direction::Descending } else { Direction::Ascending })
    }
}

impl Wire for Batch {
    fn put(&self, out: &mut impl Encoder) {
        self.count().get().put(out);
        self.frame().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let count = input.take_as("number of entries", std::num::NonZeroU32::new)?;
        Ok(Batch::from_validated(count, input.take()?))
    }
}

impl Wire for Configuration {
    fn put(&self, out: &mut impl Encoder) {
        for replicas in [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next] {
            replicas.put(out);
        }
        self.auto_leave.put(out);
        self.nodes.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let (voters, learners, voters_outgoing, learners_next) = input.take()?;
        let (auto_leave, nodes) = input.take()?;
        Ok(Configuration { voters, learners, voters_outgoing, learners_next, auto_leave, nodes })
    }
}

/// The encoding of an optional enum whose variant numbers start at 1, with 0 representing `None`.
pub(crate) struct ZeroIsNone;

impl ZeroIsNone {
    pub fn put(value: &Option<impl Wire>, out: &mut impl Encoder) {
        match value {
            Some(value) => value.put(out),
            None => 0_u8.put(out),
        }
    }

    pub fn take<T: Wire>(input: &mut Decoder) -> Result<Option<T>, Malformed> {
        if input.skip(0) { Ok(None) } else { input.take().map(Some) }
    }
}

/// A type that contains lists of itself. Each such list must use the [`Nested`] encoding.
pub(crate) trait Nesting: Wire {
    /// Returns the value to encode instead of this one if its list would be nested too deeply, or
    /// `None` if this value contains no list.
    fn too_deep_placeholder(&self) -> Option<Self>;
}

/// The encoding of a `Vec` with a limit on its nesting depth. Anything that can be encoded can also
/// be decoded.
pub(crate) struct Nested;

impl Nested {
    pub fn put<T: Nesting>(items: &[T], out: &mut impl Encoder) {
        (items.len() as u64).put(out);

        *out.depth() += 1;
        let is_deepest = *out.depth() >= DEPTH_MAX;
        for item in items {
            let too_deep_placeholder = if is_deepest { item.too_deep_placeholder() } else { None };
            too_deep_placeholder.as_ref().unwrap_or(item).put(out);
        }
        *out.depth() -= 1;
    }

    pub fn take<T: Nesting>(input: &mut Decoder) -> Result<Vec<T>, Malformed> {
        if input.depth >= DEPTH_MAX {
            return Err(input.expected("end of nesting"));
        }

        input.depth += 1;
        let items = input.take();
        input.depth -= 1;
        items
    }
}
