//! Constants of the RDB format.

use crc_fast::CrcAlgorithm;

pub(crate) const SIGNATURE: &str = "REDIS";
/// The signature of Valkey 9 and later, which also uses its own version numbers.
pub(crate) const VALKEY_SIGNATURE: &str = "VALKEY";
pub(crate) const CHECKSUM: CrcAlgorithm = CrcAlgorithm::Crc64Redis;

pub(crate) const VERSION_REDIS_5: u16 = 9;
pub(crate) const VERSION_REDIS_7: u16 = 10;
pub(crate) const VERSION_REDIS_7_4: u16 = 12;
pub(crate) const VERSION_REDIS_8_6: u16 = 13;
pub(crate) const VERSION_REDIS_8_8: u16 = 14;
pub(crate) const VERSION_VALKEY_9: u16 = 80;

/// The marker that takes the place of a length when a string is compressed with LZF.
pub(crate) const COMPRESSED_STRING: u8 = 0xC3;
/// The prefix bytes of 32-bit and 64-bit lengths.
pub(crate) const LENGTH_32: u8 = 0x80;
pub(crate) const LENGTH_64: u8 = 0x81;

/// The type of a JSON document, as returned by `TYPE`.
pub const JSON_TYPE: &str = "ReJSON-RL";

/// The data of a module consists of an id, followed by values that each start with an opcode.
pub(crate) mod module {
    /// The id of version 3 of [`JSON_TYPE`](super::JSON_TYPE), whose only value is the text.
    pub(crate) const JSON_ID: u64 = 0x45e2_5238_df91_2c03;
    /// The id of version 4, whose only value is the document in CBOR. Redis 8.8 writes it.
    pub(crate) const JSON_CBOR_ID: u64 = JSON_ID + 1;

    pub(crate) const END: u64 = 0;
    pub(crate) const SIGNED: u64 = 1;
    pub(crate) const UNSIGNED: u64 = 2;
    pub(crate) const FLOAT: u64 = 3;
    pub(crate) const DOUBLE: u64 = 4;
    pub(crate) const STRING: u64 = 5;
}

/// The type tags, which identify a value's data type and encoding.
pub(crate) mod tag {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_SET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_OF_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM_1: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_OF_LISTPACKS: u8 = 18;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_3: u8 = 21;
    pub(crate) const VALKEY_EXPIRING_HASH: u8 = 22;
    pub(crate) const EXPIRING_HASH: u8 = 24;
    pub(crate) const EXPIRING_HASH_LISTPACK: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
}

/// The opcodes of file records that are not values.
pub(crate) mod opcode {
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const VALKEY_SLOT_IMPORT: u8 = 243;
    pub(crate) const SLOT_SIZE: u8 = 244;
    pub(crate) const LIBRARY: u8 = 245;
    pub(crate) const MODULE_DATA: u8 = 247;
    pub(crate) const IDLE_TIME: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const PROPERTY: u8 = 250;
    pub(crate) const DATABASE_SIZE: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub(crate) const DATABASE: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// The flags of a stream entry.
pub(crate) const ENTRY_DELETED: i64 = 1;
pub(crate) const ENTRY_SAME_FIELDS: i64 = 2;

pub(crate) const LISTPACK_HEADER_BYTES: usize = 6;
/// The last byte of a listpack or ziplist.
pub(crate) const PACK_END: u8 = 0xFF;
/// The count that a listpack or ziplist stores when readers have to count the entries themselves.
pub(crate) const UNKNOWN_COUNT: u16 = u16::MAX;

/// The two encodings of the back-length, which follows each listpack entry and stores the entry's
/// size in 7-bit groups. The encodings differ for sizes that exactly fill their groups, such as
/// 16,383, and each server can only read its own encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackLength {
    /// These sizes start with an extra all-zero group, as in Redis 7.
    Padded,
    /// These sizes have no extra group, as in Redis 8.8 and Valkey 9.1.
    Minimal,
}

impl BackLength {
    /// Returns whether the two encodings differ for an entry of this size.
    pub(crate) fn is_ambiguous(entry_bytes: usize) -> bool {
        matches!(entry_bytes, 16_383 | 2_097_151 | 268_435_455)
    }

    pub(crate) fn encode(self, entry_bytes: usize) -> impl ExactSizeIterator<Item = u8> {
        let is_padded = self == Self::Padded && Self::is_ambiguous(entry_bytes);
        let groups = entry_bytes.max(1).ilog2() / 7 + 1 + u32::from(is_padded);
        (0..groups).rev().map(move |group| {
            let continues = if group + 1 < groups { 0x80 } else { 0 };
            (entry_bytes >> (7 * group)) as u8 & 0x7F | continues
        })
    }
}

/// Parses a number that is stored as text.
pub fn parse_number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
