//! The Redis Cluster hash slots that clients use for routing, and the partitions that own them.

use std::ops::Range;

use flin_storage::ids::PartitionId;

/// The number of hash slots, which is fixed by the Redis Cluster protocol.
pub const SLOTS: u16 = 16_384;

pub use flin_storage::ids::PARTITIONS_MAX;

/// Returns the hash slot of `key`, which is a CRC16/XMODEM checksum modulo [`SLOTS`]. The checksum
/// covers the part inside the first `{braces}` if that part is not empty, and the whole key
/// otherwise. See "hash tags" in the Redis Cluster specification.
pub fn slot_of(key: &[u8]) -> u16 {
    slot_of_part(hash_tag(key).unwrap_or(key))
}

/// Returns the slot for the hashed part of a key.
pub(crate) fn slot_of_part(part: &[u8]) -> u16 {
    crc16(part) % SLOTS
}

/// Returns the partition that owns `slot` in a cluster with `partitions` partitions.
pub fn partition_of(slot: u16, partitions: u16) -> PartitionId {
    let owner = u32::from(slot) * u32::from(partitions) / u32::from(SLOTS);
    PartitionId(u16::try_from(owner).expect("a slot below SLOTS maps below `partitions`, a u16"))
}

/// Returns the slots that `partition` owns. This is the inverse of [`partition_of`].
pub fn slots_of(partition: PartitionId, partitions: u16) -> Range<u16> {
    let start = |p: u32| {
        let first = (p * u32::from(SLOTS)).div_ceil(u32::from(partitions));
        u16::try_from(first).expect("at most SLOTS, which is a u16")
    };
    start(u32::from(partition.0))..start(u32::from(partition.0) + 1)
}

/// Returns the text inside the first pair of braces, unless it is empty.
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let tail = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    let close = tail.iter().position(|byte| *byte == b'}')?;
    (close > 0).then(|| &tail[..close])
}

/// Computes the checksum four bytes at a time ("slicing by 4"), so that the table lookups do not
/// have to wait for each other.
fn crc16(bytes: &[u8]) -> u16 {
    let lookup = |zeros: usize, byte: u8| CRC16_TABLES[zeros][usize::from(byte)];
    let (words, rest) = bytes.as_chunks();
    let crc = words.iter().fold(0_u16, |crc, &[a, b, c, d]| {
        let [high, low] = crc.to_be_bytes();
        lookup(3, a ^ high) ^ lookup(2, b ^ low) ^ lookup(1, c) ^ lookup(0, d)
    });
    rest.iter().fold(crc, |crc, byte| (crc << 8) ^ lookup(0, byte ^ (crc >> 8) as u8))
}

/// The CRC16/XMODEM (polynomial 0x1021, initial value 0) of each byte followed by 0 to 3 zero
/// bytes.
static CRC16_TABLES: [[u16; 256]; 4] = {
    let mut tables = [[0_u16; 256]; 4];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 32 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc_matches_the_published_check_value() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        assert_eq!(slot_of(b"foo"), 12_182);
    }

    #[test]
    fn crc_matches_bitwise_division_for_any_length() {
        let bytes: Vec<_> = (0..1_000_u32).map(|number| (number * number / 7) as u8).collect();
        let mut expected = 0_u16;
        for (length, byte) in bytes.iter().enumerate() {
            assert_eq!(crc16(&bytes[..length]), expected, "{length} bytes");
            let shift = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
            expected = (0..8).fold(expected ^ (u16::from(*byte) << 8), shift);
        }
    }

    #[test]
    fn only_a_non_empty_hash_tag_counts() {
        assert_eq!(slot_of(b"{user1}.a"), slot_of(b"user1"));
        assert_eq!(slot_of(b"x{}y"), crc16(b"x{}y") % SLOTS);
        assert_eq!(slot_of(b"a{b}{c}"), slot_of(b"b"));
        assert_eq!(slot_of(b"a{b"), crc16(b"a{b") % SLOTS);
    }

    #[test]
    fn every_slot_is_owned_by_the_partition_whose_range_contains_it() {
        for partitions in [1, 2, 3, 7, 64, 100, 1_000, PARTITIONS_MAX] {
            let mut next = 0;
            for partition in (0..partitions).map(PartitionId) {
                let slots = slots_of(partition, partitions);
                assert_eq!(slots.start, next);
                assert!(slots.clone().all(|slot| partition_of(slot, partitions) == partition));
                next = slots.end;
            }
            assert_eq!(next, SLOTS);
        }
    }
}
