//! A hash of a command's results. The leader logs it, and each follower compares it with its own.
//!
//! Replicas that agree must compute the same digest, regardless of how they split the log into runs
//! and what they have in memory. The digest therefore covers:
//!
//! - the reply to each write, in order. Reads in a batch change nothing and are excluded;
//! - the final state of each record that the command changed, in any order. A collection's record
//!   includes the number and total size of its elements;
//! - the number of keys in the partition;
//! - the keys that the command appended to the removal log, in order.
//!
//! It excludes engine edits, which depend on run boundaries, and old values, which a replica reads
//! only if they are cached.
//!
//! The digest is persisted, so changing what it covers, or changing the reply to a write, requires
//! a new feature level.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::keys::Record;
use crate::reply::Reply;

/// For a longer byte string, only its length and this many leading bytes are hashed. Up to this
/// size, XXH3 takes only a few nanoseconds.
const HASHED_BYTES_MAX: usize = 240;

/// A hash of a command's results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(pub u64);

impl Digest {
    /// Returns the digest of a key and its record, or of a key that was removed.
    pub(crate) fn from_record(key: &[u8], record: Option<&Record>) -> Digest {
        let digest = Digest::default().with_bytes(key);
        let Some(Record { kind, expires, value, .. }) = record else { return digest };
        digest.with_number(*kind as u8, expires.map_or(0, |at| at.0)).with_bytes(value)
    }

    pub(crate) fn with_reply(self, reply: &Reply) -> Digest {
        match reply {
            Reply::Ok => self.with_number(1, 0),
            Reply::Nil => self.with_number(2, 0),
            Reply::Int(number) => self.with_number(3, number.cast_unsigned()),
            Reply::Bytes(bytes) => self.with_bytes(bytes),
            Reply::Array(replies) => {
                replies.iter().fold(self.with_number(4, replies.len() as u64), Digest::with_reply)
            }
            Reply::Refused(refusal) => self.with_number(5, *refusal as u64),
            // Only reads return these replies.
            Reply::Type(_) | Reply::Keys(_) | Reply::Pairs(_) => self,
        }
    }

    /// Completes a digest of replies by mixing in the sum of the changed records' digests and the
    /// number of keys.
    pub(crate) fn with_rows(self, records: impl Iterator<Item = Digest>, keys: u64) -> Digest {
        let sum = records.map(|digest| digest.0).fold(0, u64::wrapping_add);
        self.with_number(6, sum).with_number(7, keys)
    }

    /// Mixes in the hashes that the command has appended to the removal log.
    pub(crate) fn with_removals(self, hashes: &[u64]) -> Digest {
        hashes.iter().fold(self, |digest, hash| digest.with_number(8, *hash))
    }

    fn with_number(self, tag: u8, number: u64) -> Digest {
        let both = u128::from(tag) << 64 | u128::from(number);
        Digest(xxh3_64_with_seed(&both.to_le_bytes(), self.0))
    }

    fn with_bytes(self, bytes: &[u8]) -> Digest {
        let hashed = &bytes[..bytes.len().min(HASHED_BYTES_MAX)];
        Digest(xxh3_64_with_seed(hashed, self.0.wrapping_add(bytes.len() as u64)))
    }
}
