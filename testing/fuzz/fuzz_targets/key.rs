//! Fuzzes the engine's keys and records. They must survive a round trip and sort in the order that
//! scans require.
//!
//! The first byte selects how the rest is interpreted.

#![no_main]

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::{
    EngineKey, GroupState, HASH_BITS, PartitionState, Record, Space, hash_of, partition_range,
    space_range,
};
use flin_data::partitioner::Partitioner;
use flin_data::slot::{PARTITIONS_MAX, SLOTS, slot_of, slots_of};
use flin_fuzz::input::Input;
use flin_fuzz::memory;
use flin_storage::ids::{PartitionId, Timestamp};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let [kind, bytes @ ..] = data else { return };
    match kind % 5 {
        0 => check_unique_encoding(bytes),
        1 => check_key_order(&mut Input::new(bytes)),
        2 => check_record(bytes),
        3 => check_states(bytes),
        _ => partition(bytes),
    }
});

/// Checks that each key has only one encoding: if `bytes` parse as a key, that key must encode to
/// the same bytes.
fn check_unique_encoding(bytes: &[u8]) {
    let Some((partition, key)) = EngineKey::parse(bytes) else { return };
    assert_eq!(key.to_bytes(partition), bytes);
    assert_eq!(key.size_bytes(), bytes.len());
    assert!(within(bytes, &partition_range(partition)));
    let (space, place) = sort_key(&key);
    assert!(within(bytes, &space_range(partition, space)));
    assert!(place.0 <= u64::MAX >> 16 || space >= Space::Expiry);
}

/// Checks that any two keys sort by partition, key space, number and user key.
fn check_key_order(input: &mut Input<'_>) {
    let first = parts(input);
    let second = parts(input);
    let a = first.key().to_bytes(first.partition);
    let b = second.key().to_bytes(second.partition);
    let place = |parts: &Parts| {
        let (space, place) = sort_key(&parts.key());
        (parts.partition, space, place)
    };

    assert_eq!(a.cmp(&b), place(&first).cmp(&place(&second)), "{first:?} {second:?}");
    assert_eq!(EngineKey::parse(&a), Some((first.partition, first.key())));
    assert_eq!(within(&a, &partition_range(second.partition)), first.partition == second.partition);
    let (space, _) = sort_key(&second.key());
    let same = first.partition == second.partition && sort_key(&first.key()).0 == space;
    assert_eq!(within(&a, &space_range(second.partition, space)), same);
}

#[derive(Debug)]
struct Parts<'a> {
    partition: PartitionId,
    space: u8,
    number: u64,
    user: &'a [u8],
}

fn parts<'a>(input: &mut Input<'a>) -> Parts<'a> {
    let partition = *input.choose(&[0, 1, 2, 254, 255, 256, PARTITIONS_MAX - 1]);
    let space = input.byte();
    let number = input.number();
    Parts { partition: PartitionId(partition), space, number, user: input.bytes(32) }
}

impl<'a> Parts<'a> {
    fn key(&self) -> EngineKey<'a> {
        match self.space % 8 {
            0 | 1 => EngineKey::Data(self.user),
            2 => EngineKey::Hash(self.number % (1 << HASH_BITS), self.user),
            3 => EngineKey::Hash(hash_of(self.user), self.user),
            4 => EngineKey::Meta,
            5 => {
                let (user, element) =
                    self.user.split_at(self.number as usize % (self.user.len() + 1));
                EngineKey::Element(user, element)
            }
            7 => EngineKey::Intent(self.user),
            _ => EngineKey::Expiry(Timestamp(self.number), self.user),
        }
    }
}

/// Returns the values that determine a key's order within a partition.
fn sort_key(key: &EngineKey<'_>) -> (Space, (u64, Vec<u8>)) {
    match key {
        EngineKey::Data(user) => (Space::Data, (0, user.to_vec())),
        EngineKey::Element(user, element) => {
            (Space::Element, (user.len() as u64, [*user, *element].concat()))
        }
        EngineKey::Hash(hash, user) => {
            match Database::split(&Bytes::copy_from_slice(user)).0.number() {
                0 => (Space::Hash, (*hash, user.to_vec())),
                number => (
                    Space::DatabaseHash,
                    (number.into(), [&hash.to_be_bytes()[..], *user].concat()),
                ),
            }
        }
        EngineKey::Meta => (Space::Meta, (0, Vec::new())),
        EngineKey::Removal(bucket) => (Space::Removal, (u64::from(*bucket), Vec::new())),
        EngineKey::Intent(row) => (Space::Intent, (0, row.to_vec())),
        EngineKey::Standby(row) => (Space::Standby, (0, row.to_vec())),
        EngineKey::Timer(moment, user) => (Space::Timer, (moment.0, user.to_vec())),
        EngineKey::Expiry(moment, user) => (Space::Expiry, (moment.0, user.to_vec())),
    }
}

fn within(key: &[u8], (from, to): &(Vec<u8>, Vec<u8>)) -> bool {
    from[..] <= *key && *key < to[..]
}

fn check_record(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    let Some(record) = Record::parse(&bytes) else { return };
    let mut out = Vec::new();
    record.write(&mut out);
    assert_eq!((out.len(), &out[..]), (record.size_bytes(), &bytes[..]));
    if let Some(moment) = record.expires {
        assert!(record.is_due(moment));
        assert!(moment.0 == 0 || !record.is_due(Timestamp(moment.0 - 1)));
    }
}

fn check_states(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(state) =
        memory::within(bytes.len() * 256 + (64 << 10), || GroupState::decode(bytes.clone()))
    {
        assert_eq!(GroupState::decode(state.encode()), Ok(state));
    }

    let decoded = memory::within(bytes.len() * 256 + (64 << 10), || PartitionState::decode(bytes));
    let Ok(state) = decoded else { return };
    let encoded = state.encode();
    assert_eq!(PartitionState::decode(encoded.clone()).as_ref(), Ok(&state));
    assert!(PartitionState::decode(encoded.slice(..encoded.len() - 1)).is_err());
}

/// Checks that every key belongs to exactly one slot and one partition, even if it has a hash tag.
fn partition(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let partitions = 1 + (input.word() % u64::from(PARTITIONS_MAX)) as u16;
    let key = input.rest();
    let slot = slot_of(key);
    let partition = Partitioner::new(partitions).partition_of(key);
    assert!(slot < SLOTS && partition.0 < partitions);
    assert!(slots_of(partition, partitions).contains(&slot));
    assert_eq!(partition.first_group().first_partition(), Some(partition));
    if !key.contains(&b'}') && !key.is_empty() {
        let tagged = [b"{", key, b"}", key].concat();
        assert_eq!(slot_of(&tagged), slot);
    }
}
