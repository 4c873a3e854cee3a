//! Defines how a sorted set is stored as elements. This layout is persisted and must remain stable.
//!
//! | element | value |
//! |---|---|
//! | 1, id | a node of the tree, other than the root |
//! | 2, [`MemberKey`] | a long member |
//! | 3, hash, [`MemberKey`] | a score: the index by member, which a set has once it has outgrown its record |

use bytes::{Buf, BufMut, Bytes};
use sha2::{Digest, Sha256};

use crate::keys::{HASH_BITS, hash_of};
use crate::sorted_set::score::Score;
use flin_storage::engine::EngineError;

const NODE: u8 = 1;
const LONG_MEMBER: u8 = 2;
const INDEX: u8 = 3;

pub(super) const SCORE_BYTES: usize = 8;
const HASH_BYTES: usize = HASH_BITS as usize / 8;

/// The maximum length of a member that serves as its own key.
const SHORT_BYTES_MAX: usize = 128;
/// The first byte of a long member's key.
const LONG: u8 = 255;
const PREFIX_BYTES: usize = 32;
const LONG_KEY_BYTES: usize = 1 + PREFIX_BYTES + 4 + 32;

/// The key that identifies a member. For a short member, the key is its length followed by the
/// member itself. For a long member, it is [`LONG`] followed by the member's prefix, length and
/// SHA-256 hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MemberKey<'a>(pub &'a [u8]);

/// A member with its score.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub score: Score,
    pub key: MemberKey<'a>,
}

impl<'a> MemberKey<'a> {
    pub fn encode(member: &[u8]) -> Vec<u8> {
        if member.len() <= SHORT_BYTES_MAX {
            return [&[member.len() as u8][..], member].concat();
        }
        let length = (member.len() as u32).to_be_bytes();
        [&[LONG][..], &member[..PREFIX_BYTES], &length, &Sha256::digest(member)[..]].concat()
    }

    /// Parses the key at the start of `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        bytes.get(..MemberKey::size_bytes(*bytes.first()?)).map(MemberKey)
    }

    /// Returns the length of a key, given its `first` byte.
    pub fn size_bytes(first: u8) -> usize {
        if first == LONG { LONG_KEY_BYTES } else { 1 + usize::from(first) }
    }

    pub fn is_long(self) -> bool {
        self.0[0] == LONG
    }

    /// Returns the prefix of a long member, or the whole of a short member.
    pub fn prefix(self) -> &'a [u8] {
        if self.is_long() { &self.0[1..=PREFIX_BYTES] } else { &self.0[1..] }
    }

    /// Returns the length of the member.
    pub fn member_bytes(self) -> usize {
        if self.is_long() {
            (&self.0[1 + PREFIX_BYTES..]).get_u32() as usize
        } else {
            self.prefix().len()
        }
    }

    pub fn long_member_element(self) -> Bytes {
        [&[LONG_MEMBER][..], self.0].concat().into()
    }

    pub fn index_element(self) -> Bytes {
        [&index_start(hash_of(self.0))[..], self.0].concat().into()
    }
}

impl<'a> Entry<'a> {
    pub fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.size_bytes());
        self.write(&mut out);
        out
    }

    pub fn size_bytes(self) -> usize {
        SCORE_BYTES + self.key.0.len()
    }

    pub fn write(self, out: &mut impl BufMut) {
        out.put_i64(self.score.0);
        out.put_slice(self.key.0);
    }

    /// Parses the entry at the start of `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        Some(Entry { score: parse_score(bytes)?, key: MemberKey::parse(&bytes[SCORE_BYTES..])? })
    }

    /// Parses the hash and the entry from an index element.
    pub fn parse_index(element: &'a [u8], value: &[u8]) -> Option<(u64, Self)> {
        let key = MemberKey::parse(element.get(1 + HASH_BYTES..)?)?;
        Some((hash_of(key.0), Entry { score: parse_score(value)?, key }))
    }

    pub fn index_value(self) -> Bytes {
        Bytes::copy_from_slice(&self.score.0.to_be_bytes())
    }
}

pub(super) fn parse_score(bytes: &[u8]) -> Option<Score> {
    Some(Score(i64::from_be_bytes(*bytes.first_chunk()?)))
}

/// Returns the start of the range of index elements whose hash is at least `hash`.
pub(super) fn index_start(hash: u64) -> [u8; 1 + HASH_BYTES] {
    let mut start = [INDEX; 1 + HASH_BYTES];
    (&mut start[1..]).put_uint(hash, HASH_BYTES);
    start
}

pub(super) fn node_element(id: u64) -> Bytes {
    [&[NODE][..], &id.to_be_bytes()].concat().into()
}

/// Returns the error for corrupted elements.
pub(super) fn corruption_error() -> EngineError {
    EngineError::new("read a sorted set", "the elements are inconsistent")
}
