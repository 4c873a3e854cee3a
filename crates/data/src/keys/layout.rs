//! Encodes and parses engine keys, and computes the ranges that they form.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::database::Database;
use flin_storage::engine::KeyRange;
use flin_storage::ids::{GroupId, PARTITIONS_MAX, PartitionId, Timestamp};

/// The number of bits in a key's hash, which is the position of a `SCAN` within a partition. The
/// node stores the partition in the upper bits of the cursor.
pub const HASH_BITS: u32 = 48;

const HASH_BYTES: usize = 6;
const TIMESTAMP_BYTES: usize = 8;
/// The size of the length prefix before an element's user key. The prefix ensures that the elements
/// of different collections are never interleaved.
const LENGTH_BYTES: usize = 3;
/// The size of the prefix that identifies the partition and the key space.
const PREFIX_BYTES: usize = 3;

/// Returns the position of `key` in hash order, which is below 2^48. It consists of the upper bits
/// of the key's XXH3-64 hash with seed 0.
///
/// The hash function is public, so clients can create colliding keys. A `SCAN` page contains all
/// keys with a given hash, so it grows with the number of such keys.
pub fn hash_of(key: &[u8]) -> u64 {
    xxh3_64(key) >> (64 - HASH_BITS)
}

/// The key spaces of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Space {
    /// User keys and their records.
    Data = b'D',
    /// The elements of collections.
    Element = b'E',
    /// The keys in database 0, ordered by hash.
    Hash = b'H',
    /// All other user keys, ordered by database and hash.
    DatabaseHash = b'I',
    /// The partition's own record.
    Meta = b'M',
    /// The changes of prepared transactions.
    Intent = b'P',
    /// The last removal in each bucket of keys.
    Removal = b'R',
    /// A standby's cursor and staged log.
    Standby = b'S',
    /// User keys, ordered by expiry time.
    Expiry = b'T',
    /// Hashes, queues and streams, ordered by their earliest timer.
    Timer = b'X',
}

impl Space {
    /// Returns whether an engine key is in this key space of its partition.
    pub fn has(self, engine_key: &[u8]) -> bool {
        engine_key.get(PREFIX_BYTES - 1) == Some(&(self as u8))
    }
}

/// A parsed engine key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineKey<'a> {
    /// The record of a user key.
    Data(&'a [u8]),
    /// The [namespace](super::Record::namespace) of a collection, and one of its elements.
    Element(&'a [u8], &'a [u8]),
    /// The hash of a user key, and the key.
    Hash(u64, &'a [u8]),
    /// The partition's own record.
    Meta,
    /// A row that stores changes of a prepared transaction.
    Intent(&'a [u8]),
    /// The last removal in a bucket of keys.
    Removal(u16),
    /// A row of a standby's state.
    Standby(&'a [u8]),
    /// The expiry time of a user key, and the key.
    Expiry(Timestamp, &'a [u8]),
    /// The earliest timer of a user key, and the key.
    Timer(Timestamp, &'a [u8]),
}

impl<'a> EngineKey<'a> {
    /// Parses a complete engine key. Returns `None` if the key does not follow this layout.
    pub fn parse(bytes: &'a [u8]) -> Option<(PartitionId, EngineKey<'a>)> {
        let (prefix, rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
        let key = match prefix[2] {
            b'D' => EngineKey::Data(rest),
            b'E' => {
                let (length, rest) = split_number::<LENGTH_BYTES>(rest)?;
                let (key, element) = rest.split_at_checked(length as usize)?;
                EngineKey::Element(key, element)
            }
            b'H' => {
                let (hash, key) = split_number::<HASH_BYTES>(rest)?;
                (Database::of(key) == Database::DEFAULT).then_some(EngineKey::Hash(hash, key))?
            }
            b'I' => {
                let [number @ 1..=u8::MAX, rest @ ..] = rest else { return None };
                let (hash, key) = split_number::<HASH_BYTES>(rest)?;
                (Database::of(key).number() == *number).then_some(EngineKey::Hash(hash, key))?
            }
            b'M' if rest.is_empty() => EngineKey::Meta,
            b'P' => EngineKey::Intent(rest),
            b'R' => EngineKey::Removal(u16::from_be_bytes(rest.try_into().ok()?)),
            b'S' => EngineKey::Standby(rest),
            b'T' => split_timestamp(rest).map(|(moment, key)| EngineKey::Expiry(moment, key))?,
            b'X' => split_timestamp(rest).map(|(moment, key)| EngineKey::Timer(moment, key))?,
            _ => return None,
        };
        Some((partition_of_row(bytes)?, key))
    }

    /// Appends the complete engine key to `out`.
    pub fn write(&self, partition: PartitionId, out: &mut impl bytes::BufMut) {
        out.put_slice(&prefix_of(partition));
        match self {
            EngineKey::Data(key) => {
                out.put_u8(Space::Data as u8);
                out.put_slice(key);
            }
            EngineKey::Element(key, element) => {
                out.put_u8(Space::Element as u8);
                out.put_uint(key.len() as u64, LENGTH_BYTES);
                out.put_slice(key);
                out.put_slice(element);
            }
            EngineKey::Hash(hash, key) => {
                match Database::of(key) {
                    Database::DEFAULT => out.put_u8(Space::Hash as u8),
                    database => out.put_slice(&[Space::DatabaseHash as u8, database.number()]),
                }
                out.put_uint(*hash, HASH_BYTES);
                out.put_slice(key);
            }
            EngineKey::Meta => out.put_u8(Space::Meta as u8),
            EngineKey::Removal(bucket) => {
                out.put_u8(Space::Removal as u8);
                out.put_u16(*bucket);
            }
            EngineKey::Intent(row) => {
                out.put_u8(Space::Intent as u8);
                out.put_slice(row);
            }
            EngineKey::Standby(row) => {
                out.put_u8(Space::Standby as u8);
                out.put_slice(row);
            }
            EngineKey::Timer(moment, key) => {
                out.put_u8(Space::Timer as u8);
                out.put_u64(moment.0);
                out.put_slice(key);
            }
            EngineKey::Expiry(moment, key) => {
                out.put_u8(Space::Expiry as u8);
                out.put_u64(moment.0);
                out.put_slice(key);
            }
        }
    }

    /// Returns the number of bytes that [`EngineKey::write`] appends.
    pub fn size_bytes(&self) -> usize {
        let rest = match self {
            EngineKey::Meta => 0,
            EngineKey::Removal(_) => size_of::<u16>(),
            EngineKey::Data(key) | EngineKey::Intent(key) | EngineKey::Standby(key) => key.len(),
            EngineKey::Element(key, element) => LENGTH_BYTES + key.len() + element.len(),
            EngineKey::Hash(_, key) => {
                usize::from(Database::of(key) != Database::DEFAULT) + HASH_BYTES + key.len()
            }
            EngineKey::Expiry(_, key) | EngineKey::Timer(_, key) => TIMESTAMP_BYTES + key.len(),
        };
        PREFIX_BYTES + rest
    }

    /// Returns the complete engine key.
    pub fn to_bytes(&self, partition: PartitionId) -> Bytes {
        let mut out = Vec::with_capacity(self.size_bytes());
        self.write(partition, &mut out);
        Bytes::from(out)
    }
}

/// Returns the prefix of all engine keys in `partition`. The prefix zero is reserved for the meta
/// group.
pub(crate) fn prefix_of(partition: PartitionId) -> [u8; 2] {
    (partition.0 + 1).to_be_bytes()
}

/// Returns the partition that this engine key belongs to, if any.
pub fn partition_of_row(engine_key: &[u8]) -> Option<PartitionId> {
    let number = u16::from_be_bytes(*engine_key.first_chunk()?).checked_sub(1)?;
    (number < PARTITIONS_MAX).then_some(PartitionId(number))
}

/// Returns the range of all keys in `partition`.
pub fn partition_range(partition: PartitionId) -> KeyRange {
    (prefix_of(partition).into(), prefix_of(PartitionId(partition.0 + 1)).into())
}

/// The key of the cluster's state.
pub const CLUSTER_KEY: &[u8] = b"\0\0C";

/// Returns the key of a Raft group's own record.
pub fn group_key(group: GroupId) -> Bytes {
    match group {
        GroupId::META => Bytes::from_static(b"\0\0M"),
        GroupId(number) => [&b"\xFF\xFFG"[..], &number.to_be_bytes()].concat().into(),
    }
}

/// Returns the range of keys that belong to `group` itself rather than to one of its partitions.
pub fn group_range(group: GroupId) -> KeyRange {
    match group {
        GroupId::META => (vec![0, 0], vec![0, 1]),
        group => (group_key(group).into(), successor(&group_key(group))),
    }
}

/// Returns the range of one key space in `partition`. The end is exclusive.
pub fn space_range(partition: PartitionId, space: Space) -> KeyRange {
    let [high, low] = prefix_of(partition);
    (vec![high, low, space as u8], vec![high, low, space as u8 + 1])
}

/// Returns the range of the hash index for `database`, starting at `position`. The end is
/// exclusive.
pub fn hash_range(partition: PartitionId, database: Database, position: u64) -> (Bytes, Vec<u8>) {
    let prefix = database.key(&Bytes::new());
    let from = EngineKey::Hash(position, &prefix).to_bytes(partition);
    let to = prefix_end(&from[..from.len() - prefix.len() - HASH_BYTES]);
    (from, to.expect("the key space is a letter, not 0xFF"))
}

/// Returns the range of the expiry index with `first <= expiry <= last`.
pub fn expiry_range(partition: PartitionId, first: Timestamp, last: Timestamp) -> KeyRange {
    time_range(partition, Space::Expiry, first, last)
}

/// Works like [`expiry_range`], but for the timer index.
pub(crate) fn timer_range(partition: PartitionId, first: Timestamp, last: Timestamp) -> KeyRange {
    time_range(partition, Space::Timer, first, last)
}

fn time_range(partition: PartitionId, space: Space, first: Timestamp, last: Timestamp) -> KeyRange {
    let (start, end) = space_range(partition, space);
    let from = |ms: u64| [&start[..], &ms.to_be_bytes()].concat();
    (from(first.0), last.0.checked_add(1).map_or(end, from))
}

/// Returns the range that contains the elements of the collection at `key`. The end is exclusive.
pub(crate) fn element_range(partition: PartitionId, key: &[u8]) -> KeyRange {
    let from = EngineKey::Element(key, &[]).to_bytes(partition).to_vec();
    let to = prefix_end(&from).expect("the key space is a letter, not 0xFF");
    (from, to)
}

/// Returns the exclusive end of the range of keys that start with `prefix`, or `None` if that range
/// is unbounded.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while end.pop_if(|last| *last == u8::MAX).is_some() {}
    *end.last_mut()? += 1;
    Some(end)
}

/// Returns the smallest key that is greater than `key`.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, b"\0"].concat()
}

/// Extracts the element from an engine key that belongs to the collection at `key`.
pub(crate) fn element_of<'e>(engine_key: &'e [u8], key: &[u8]) -> &'e [u8] {
    &engine_key[(PREFIX_BYTES + LENGTH_BYTES + key.len()).min(engine_key.len())..]
}

/// Returns whether all engine keys with `from <= key < to` are collection elements.
pub fn holds_only_elements(from: &[u8], to: &[u8]) -> bool {
    Space::Element.has(from) && from.get(..PREFIX_BYTES) == to.get(..PREFIX_BYTES)
}

/// Returns whether the range `from <= engine key < to` may contain records of user keys.
pub fn may_hold_user_records(from: &[u8], to: &[u8]) -> bool {
    let space = from.get(..PREFIX_BYTES);
    space.is_none() || space != to.get(..PREFIX_BYTES) || is_user_record(from)
}

/// Returns whether an engine key refers to a user key's record.
pub fn is_user_record(engine_key: &[u8]) -> bool {
    Space::Data.has(engine_key)
}

/// Extracts the user key from an engine key in the data space.
pub fn user_key_from_data_key(engine_key: &[u8]) -> &[u8] {
    &engine_key[PREFIX_BYTES.min(engine_key.len())..]
}

/// Splits off the big-endian number in the first `BYTES` bytes, and returns it with the remaining
/// bytes.
fn split_number<const BYTES: usize>(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<BYTES>()?;
    let mut wide = [0; 8];
    wide[8 - BYTES..].copy_from_slice(number);
    Some((u64::from_be_bytes(wide), rest))
}

fn split_timestamp(rest: &[u8]) -> Option<(Timestamp, &[u8])> {
    split_number::<TIMESTAMP_BYTES>(rest).map(|(ms, key)| (Timestamp(ms), key))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![Just(0_u8), Just(0xFF), any::<u8>()], 0..6)
    }

    proptest! {
        #[test]
        fn engine_keys_round_trip(
            partition in 0..PARTITIONS_MAX, user in any_key(), element in any_key(),
            hash in 0..1_u64 << HASH_BITS, moment: u64,
        ) {
            let partition = PartitionId(partition);
            for key in [
                EngineKey::Data(&user),
                EngineKey::Element(&user, &element),
                EngineKey::Hash(hash, &user),
                EngineKey::Meta,
                EngineKey::Removal(hash as u16),
                EngineKey::Expiry(Timestamp(moment), &user),
            ] {
                let bytes = key.to_bytes(partition);
                prop_assert_eq!(bytes.len(), key.size_bytes());
                prop_assert_eq!(EngineKey::parse(&bytes), Some((partition, key)));
            }
        }

        #[test]
        fn arbitrary_bytes_either_round_trip_or_fail_to_parse(
            bytes in prop::collection::vec(any::<u8>(), 0..16),
        ) {
            if let Some((partition, key)) = EngineKey::parse(&bytes) {
                prop_assert_eq!(key.to_bytes(partition), bytes);
            }
        }

        #[test]
        fn data_keeps_the_order_of_user_keys(a in any_key(), b in any_key()) {
            let key = |user: &[u8]| EngineKey::Data(user).to_bytes(PartitionId(7));
            prop_assert_eq!(key(&a).cmp(&key(&b)), a.cmp(&b));
        }

        #[test]
        fn index_keys_sort_by_number_then_by_key(
            a in (0..1_u64 << HASH_BITS, any_key()), b in (0..1_u64 << HASH_BITS, any_key()),
        ) {
            let hash = |(h, k): &(u64, Vec<u8>)| EngineKey::Hash(*h, k).to_bytes(PartitionId(7));
            prop_assert_eq!(hash(&a).cmp(&hash(&b)), a.cmp(&b));
            let moment =
                |(m, k): &(u64, Vec<u8>)| {
                    EngineKey::Expiry(Timestamp(*m), k).to_bytes(PartitionId(7))
                };
            prop_assert_eq!(moment(&a).cmp(&moment(&b)), a.cmp(&b));
        }

        #[test]
        fn collection_elements_occupy_one_exclusive_range(
            key in any_key(), other in any_key(), element in any_key(),
        ) {
            let (from, to) = element_range(PartitionId(7), &key);
            let engine_key = EngineKey::Element(&other, &element).to_bytes(PartitionId(7));
            prop_assert_eq!(from[..] <= engine_key[..] && engine_key[..] < to[..], key == other);
            prop_assert_eq!(element_of(&engine_key, &other), &element[..]);
            prop_assert!(!may_hold_user_records(&from, &to));
            let (from, to) = space_range(PartitionId(7), Space::Data);
            prop_assert!(may_hold_user_records(&from, &to));
        }

        #[test]
        fn partition_is_one_contiguous_range_with_a_subrange_per_space(
            partition in 0..PARTITIONS_MAX, other in 0..PARTITIONS_MAX, user in any_key(),
        ) {
            let (from, to) = partition_range(PartitionId(partition));
            let (data_from, data_to) = space_range(PartitionId(partition), Space::Data);
            let key = EngineKey::Data(&user).to_bytes(PartitionId(other));
            prop_assert_eq!(from[..] <= key[..] && key[..] < to[..], partition == other);
            prop_assert_eq!(data_from[..] <= key[..] && key[..] < data_to[..], partition == other);
        }
    }

    #[test]
    fn hash_matches_the_published_values_and_fits_its_bit_width() {
        assert_eq!(hash_of(b""), 0x2D06_8005_38D3);
        assert!(hash_of(b"user:1000") < 1 << HASH_BITS);
    }
}
