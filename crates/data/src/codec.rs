//! The binary codec of operations and commands: explicit bytes, a version in front, no panic on any input.
//!
//! Numbers are LEB128 varints (signed ones in zigzag); byte strings and lists are preceded by their length.
//! Decoded byte strings share the input's memory. Decoded values never take more memory than a small
//! multiple of the input.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_storage::ids::{GroupId, NodeId, PARTITIONS_MAX, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;

/// Bytes that do not follow the codec, or were written by a newer version. In a committed entry they stop the
/// node; a request of a client or a peer with them is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {what} at byte {offset}")]
pub struct Malformed {
    /// What was expected there.
    pub what: &'static str,
    /// Where it was expected.
    pub offset: usize,
}

/// The most lists inside each other that are decoded, which bounds the recursion on bytes that nobody has checked.
///
/// The deepest replies need all of them: the list of replies, the array of a batch, and four arrays of one operation, as in
/// XAUTOCLAIM (the reply, the claimed entries, an entry, its fields) and in the groups of a topic (all groups, a group, its
/// members, a member). The encoder keeps to the same limit.
pub(crate) const DEPTH_MAX: u8 = 6;

/// The most items for which memory is reserved before any of them is decoded.
const RESERVED_ITEMS_MAX: usize = 256;

/// A type with an explicit binary form.
pub(crate) trait Wire: Sized {
    /// The version byte at the beginning of a list.
    const VERSION: u8;
    /// Appends the form to `out`; `depth` counts the lists around it. What is nested deeper than [`DEPTH_MAX`] is replaced by
    /// something that can be decoded.
    fn put(&self, out: &mut Vec<u8>, depth: u8);
    /// The inverse of [`Wire::put`]; `depth` counts the lists around it.
    fn take(input: &mut Decoder, depth: u8) -> Result<Self, Malformed>;
    /// About how many bytes [`Wire::put`] appends.
    fn size_hint(&self) -> usize;
}

/// A version byte, the number of items, the items.
pub(crate) fn encode_all<T: Wire>(items: &[T]) -> Bytes {
    let mut out = Vec::with_capacity(8 + items.iter().map(T::size_hint).sum::<usize>());
    out.push(T::VERSION);
    put_all(&mut out, items, 0);
    Bytes::from(out)
}

/// The inverse of [`encode_all`]; nothing may follow the last item.
pub(crate) fn decode_all<T: Wire>(bytes: Bytes) -> Result<Vec<T>, Malformed> {
    let mut input = Decoder::new(bytes);
    input.version(T::VERSION)?;
    let items = input.list(0)?;
    input.end()?;
    Ok(items)
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

pub(crate) fn put_signed(out: &mut Vec<u8>, value: i64) {
    put_varint(out, ((value << 1) ^ (value >> 63)) as u64);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Takes the output of [`put_bytes`] from the front of `rest`, if it begins with one.
pub(crate) fn split_bytes<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let (number, tail) = rest.split_at(1 + rest.iter().take(5).position(|byte| *byte < 0x80)?);
    let length = number.iter().rev().fold(0, |high, byte| high << 7 | usize::from(byte & 0x7F));
    let (bytes, tail) = tail.split_at_checked(length)?;
    *rest = tail;
    Some(bytes)
}

pub(crate) fn put_optional(out: &mut Vec<u8>, bytes: Option<&Bytes>) {
    match bytes {
        None => out.push(0),
        Some(bytes) => {
            out.push(1);
            put_bytes(out, bytes);
        }
    }
}

pub(crate) fn put_byte_strings(out: &mut Vec<u8>, strings: &[Bytes]) {
    put_varint(out, strings.len() as u64);
    strings.iter().for_each(|bytes| put_bytes(out, bytes));
}

/// The inverse of [`Decoder::list`], which `depth` has to allow.
pub(crate) fn put_replicas(out: &mut Vec<u8>, replicas: &BTreeSet<ReplicaId>) {
    put_varint(out, replicas.len() as u64);
    replicas.iter().for_each(|replica| put_varint(out, replica.0));
}

pub(crate) fn put_configuration(out: &mut Vec<u8>, configuration: &Configuration) {
    put_replicas(out, &configuration.voters);
    put_replicas(out, &configuration.learners);
    put_replicas(out, &configuration.voters_outgoing);
    put_replicas(out, &configuration.learners_next);
    out.push(u8::from(configuration.auto_leave));
    put_varint(out, configuration.nodes.len() as u64);
    for (replica, node) in &configuration.nodes {
        put_varint(out, replica.0);
        put_varint(out, node.0);
    }
}

pub(crate) fn put_all<T: Wire>(out: &mut Vec<u8>, items: &[T], depth: u8) {
    debug_assert!(depth < DEPTH_MAX, "a list that cannot be decoded");
    put_varint(out, items.len() as u64);
    items.iter().for_each(|item| item.put(out, depth + 1));
}

/// Reads the output of the `put_*` functions from front to back.
pub(crate) struct Decoder {
    bytes: Bytes,
    offset: usize,
}

impl Decoder {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Decoder { bytes, offset: 0 }
    }

    /// The error that `what` is not here.
    pub(crate) fn expected(&self, what: &'static str) -> Malformed {
        Malformed { what, offset: self.offset }
    }

    pub(crate) fn version(&mut self, version: u8) -> Result<(), Malformed> {
        let error = self.expected("version");
        if self.byte()? == version { Ok(()) } else { Err(error) }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        let byte = *self.bytes.get(self.offset).ok_or_else(|| self.expected("byte"))?;
        self.offset += 1;
        Ok(byte)
    }

    pub(crate) fn flag(&mut self) -> Result<bool, Malformed> {
        let error = self.expected("flag");
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(error),
        }
    }

    pub(crate) fn varint(&mut self) -> Result<u64, Malformed> {
        let error = self.expected("number");
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7F);
            if shift == 63 && bits > 1 {
                return Err(error);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(error)
    }

    pub(crate) fn signed(&mut self) -> Result<i64, Malformed> {
        let value = self.varint()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    pub(crate) fn small(&mut self) -> Result<u32, Malformed> {
        let error = self.expected("number of 32 bits");
        u32::try_from(self.varint()?).map_err(|_| error)
    }

    pub(crate) fn group(&mut self) -> Result<GroupId, Malformed> {
        let error = self.expected("group");
        u16::try_from(self.varint()?).map(GroupId).map_err(|_| error)
    }

    pub(crate) fn partition(&mut self) -> Result<PartitionId, Malformed> {
        let error = self.expected("partition");
        let number = u16::try_from(self.varint()?).ok().filter(|number| *number < PARTITIONS_MAX);
        number.map(PartitionId).ok_or(error)
    }

    pub(crate) fn replicas(&mut self) -> Result<BTreeSet<ReplicaId>, Malformed> {
        Ok(self.items(|input| Ok(ReplicaId(input.varint()?)))?.into_iter().collect())
    }

    pub(crate) fn configuration(&mut self) -> Result<Configuration, Malformed> {
        let placed = |input: &mut Self| Ok((ReplicaId(input.varint()?), NodeId(input.varint()?)));
        Ok(Configuration {
            voters: self.replicas()?,
            learners: self.replicas()?,
            voters_outgoing: self.replicas()?,
            learners_next: self.replicas()?,
            auto_leave: self.flag()?,
            nodes: self.items(placed)?.into_iter().collect(),
        })
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, Malformed> {
        let error = self.expected("byte string");
        let length = usize::try_from(self.varint()?).map_err(|_| error)?;
        let end = self.offset.checked_add(length).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or(error)?;
        let bytes = self.bytes.slice(self.offset..end);
        self.offset = end;
        Ok(bytes)
    }

    pub(crate) fn optional(&mut self) -> Result<Option<Bytes>, Malformed> {
        if self.flag()? { self.bytes().map(Some) } else { Ok(None) }
    }

    pub(crate) fn byte_strings(&mut self) -> Result<Vec<Bytes>, Malformed> {
        self.items(Decoder::bytes)
    }

    pub(crate) fn list<T: Wire>(&mut self, depth: u8) -> Result<Vec<T>, Malformed> {
        if depth >= DEPTH_MAX {
            return Err(self.expected("end of nesting"));
        }
        self.items(|input| T::take(input, depth + 1))
    }

    /// Reads a list. Each item takes at least one byte of input, which bounds the count.
    pub(crate) fn items<T>(
        &mut self,
        mut take: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let error = self.expected("count");
        let count = usize::try_from(self.varint()?).map_err(|_| error)?;
        if count > self.bytes.len() - self.offset {
            return Err(error);
        }
        let mut items = Vec::with_capacity(count.min(RESERVED_ITEMS_MAX));
        for _ in 0..count {
            items.push(take(self)?);
        }
        Ok(items)
    }

    /// The remaining input.
    pub(crate) fn rest(self) -> Bytes {
        self.bytes.slice(self.offset..)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.offset == self.bytes.len()
    }

    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if self.is_at_end() { Ok(()) } else { Err(self.expected("end")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_at_the_edges_round_trip() {
        for value in [0, 1, 127, 128, 16_383, 16_384, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(Decoder::new(out.into()).varint(), Ok(value));
        }
        for value in [0, -1, 1, 63, -64, i64::MIN, i64::MAX] {
            let mut out = Vec::new();
            put_signed(&mut out, value);
            assert_eq!(Decoder::new(out.into()).signed(), Ok(value));
        }
    }

    #[test]
    fn a_number_of_more_than_64_bits_is_malformed() {
        let eleven = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x02];
        assert!(Decoder::new(Bytes::copy_from_slice(&eleven)).varint().is_err());
        assert!(Decoder::new(Bytes::from_static(&[0x80; 20])).varint().is_err());
    }

    #[test]
    fn a_length_beyond_the_input_is_malformed() {
        let mut out = Vec::new();
        put_varint(&mut out, u64::MAX);
        out.push(1);
        let bytes = Bytes::from(out);
        assert!(Decoder::new(bytes.clone()).bytes().is_err());
        assert!(Decoder::new(bytes).byte_strings().is_err());
    }
}
