//! The elements of hashes and sets, which consist of the member's hash followed by the member. With
//! this ordering, a scan returns every member that exists throughout the scan, and a random hash
//! finds a random member.
//!
//! Engine keys have to stay short, so a member that exceeds the maximum key length is split:
//!
//! ```text
//! hash | its first 64 KiB | its SHA-256  ->  length of the rest (4 bytes) | the rest | value
//! ```

use std::borrow::Cow;

use bytes::{BufMut, Bytes};
use sha2::{Digest, Sha256};

use crate::collection::Elements;
use crate::keys::{HASH_BITS, hash_of};
use crate::limits::KEY_BYTES_MAX;
use flin_storage::engine::Result;

pub(super) const HASH_BYTES: usize = HASH_BITS as usize / 8;

/// Returns whether a member is long enough to be split.
fn is_long(member: &[u8]) -> bool {
    member.len() > KEY_BYTES_MAX
}

/// Returns the element key for a member.
pub(super) fn element_of(member: &[u8]) -> Bytes {
    let head = &member[..member.len().min(KEY_BYTES_MAX)];
    let mut element = Vec::with_capacity(HASH_BYTES + head.len());
    element.put_uint(hash_of(member), HASH_BYTES);
    element.put_slice(head);
    if is_long(member) {
        element.put_slice(&Sha256::digest(member));
    }
    Bytes::from(element)
}

/// Encodes the data that is stored under the element of a member with this value.
pub(super) fn encode(member: &[u8], value: Bytes) -> Bytes {
    if !is_long(member) {
        return value;
    }
    let rest = &member[KEY_BYTES_MAX..];
    [&(rest.len() as u32).to_be_bytes()[..], rest, &value].concat().into()
}

/// Decodes an element into its member and value.
pub(super) fn decode<'e>(element: &'e [u8], stored: &'e [u8]) -> (Cow<'e, [u8]>, &'e [u8]) {
    let head = &element[HASH_BYTES.min(element.len())..];
    if !is_long(head) {
        return (head.into(), stored);
    }
    let (rest, value) = split(stored).unwrap_or_default();
    ([&head[..KEY_BYTES_MAX], rest].concat().into(), value)
}

/// Looks up the value of a member.
pub(super) fn value_of(members: &dyn Elements, member: &[u8]) -> Result<Option<Bytes>> {
    let stored = members.get(&element_of(member))?;
    if !is_long(member) {
        return Ok(stored);
    }
    Ok(stored.and_then(|stored| Some(stored.slice_ref(split(&stored)?.1))))
}

/// Splits the stored data of a long member into the rest of the member and its value.
fn split(stored: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, both) = stored.split_first_chunk()?;
    both.split_at_checked(u32::from_be_bytes(*length) as usize)
}

/// Returns the hash at the start of an element.
pub(super) fn hash_of_element(element: &[u8]) -> u64 {
    element.iter().take(HASH_BYTES).fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

/// Returns the lower bound of the elements whose hash is at least `hash`.
pub(crate) fn start_of_hash(hash: u64) -> [u8; HASH_BYTES] {
    *hash.to_be_bytes().last_chunk().expect("a hash has fewer than 8 bytes")
}
