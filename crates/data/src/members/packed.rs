//! A small hash or set that is packed into its record. Members and values are stored with length
//! prefixes, in insertion order.

use std::iter;
use std::ops::Range;

use bytes::Bytes;

use crate::codec::{put_bytes, split_bytes};
use flin_storage::engine::{EngineError, Result};

/// The limits that Redis uses for a small hash.
pub(super) const MEMBERS_MAX: usize = 128;
const SHORT_BYTES_MAX: usize = 64;
/// The total size up to which a collection is packed even if it has longer members or values. A
/// record of this size is still small enough for the row cache.
pub(super) const BYTES_MAX: usize = 4_000;

pub(super) struct Packed {
    bytes: Bytes,
    count: usize,
}

impl Packed {
    pub fn decode(bytes: Bytes) -> Result<Packed> {
        let mut rest = &bytes[..];
        let parts = iter::from_fn(|| split_bytes(&mut rest)).count();
        if !rest.is_empty() || !parts.is_multiple_of(2) {
            return Err(EngineError::new("read a hash or set", "the record is truncated"));
        }
        Ok(Packed { bytes, count: parts / 2 })
    }

    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the members with their values.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries_with_ranges().map(|(_, member, value)| (member, value))
    }

    pub fn get(&self, member: &[u8]) -> Option<Bytes> {
        self.pairs().find(|pair| pair.0 == member).map(|(_, value)| Bytes::copy_from_slice(value))
    }

    /// Inserts or replaces a member. Returns whether the member is new.
    pub fn put(&mut self, member: &[u8], value: &[u8]) -> bool {
        let old = self.find(member);
        let end = self.bytes.len();
        let place = old.clone().unwrap_or(end..end);
        let mut bytes = Vec::with_capacity(end + member.len() + value.len() + 8);
        bytes.extend_from_slice(&self.bytes[..place.start]);
        put_bytes(&mut bytes, member);
        put_bytes(&mut bytes, value);
        bytes.extend_from_slice(&self.bytes[place.end..]);
        self.bytes = bytes.into();
        self.count += usize::from(old.is_none());
        old.is_none()
    }

    /// Removes a member. Returns whether the member existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        let Some(place) = self.find(member) else { return false };
        self.bytes = [&self.bytes[..place.start], &self.bytes[place.end..]].concat().into();
        self.count -= 1;
        true
    }

    /// Returns whether the collection is small enough to stay in its record.
    pub fn fits(&self) -> bool {
        let is_short =
            |(member, value): (&[u8], &[u8])| member.len().max(value.len()) <= SHORT_BYTES_MAX;
        self.count <= MEMBERS_MAX && (self.bytes.len() <= BYTES_MAX || self.pairs().all(is_short))
    }

    fn find(&self, member: &[u8]) -> Option<Range<usize>> {
        self.entries_with_ranges()
            .find(|(_, candidate, _)| *candidate == member)
            .map(|(place, ..)| place)
    }

    fn entries_with_ranges(&self) -> impl Iterator<Item = (Range<usize>, &[u8], &[u8])> {
        let mut rest = &self.bytes[..];
        iter::from_fn(move || {
            let start = self.bytes.len() - rest.len();
            let member = split_bytes(&mut rest)?;
            let value = split_bytes(&mut rest)?;
            Some((start..self.bytes.len() - rest.len(), member, value))
        })
    }
}
