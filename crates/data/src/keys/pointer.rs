//! Pointers to values in the log. Only embedded databases use them, from format 4
//! (docs/internals/embedded.md).

use bytes::{Buf, BufMut};

use super::record::{Layout, RecordHeader};

const SEGMENT_BYTES: usize = 5;
const POINTER_BYTES: usize = SEGMENT_BYTES + 3 * size_of::<u32>();

/// The location of a value in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValuePointer {
    /// The sequence number of the segment.
    pub segment: u64,
    /// The offset of the value within the segment.
    pub offset: u32,
    /// The length of the value in bytes.
    pub length: u32,
    /// The CRC-32 of the value.
    pub checksum: u32,
}

impl ValuePointer {
    /// Returns the pointer in a stored `record`, if it contains one.
    pub fn of(record: &[u8]) -> Option<ValuePointer> {
        let (_, start) =
            RecordHeader::parse(record).filter(|parsed| parsed.0.layout == Layout::Pointer)?;
        let mut rest = record.get(start..start + POINTER_BYTES)?;
        let segment = rest.get_uint(SEGMENT_BYTES);
        let offset = rest.get_u32();
        Some(ValuePointer { segment, offset, length: rest.get_u32(), checksum: rest.get_u32() })
    }

    /// Encodes the pointer for storage. All fields are big endian, and the segment takes 5 bytes.
    pub fn encode(self) -> [u8; POINTER_BYTES] {
        let mut bytes = [0; POINTER_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_uint(self.segment, SEGMENT_BYTES);
        [self.offset, self.length, self.checksum].into_iter().for_each(|field| rest.put_u32(field));
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Record;

    #[test]
    fn pointer_encoding_is_stable_and_no_value_is_mistaken_for_a_pointer() {
        let pointer = ValuePointer { segment: 7, offset: 8, length: 3, checksum: 9 };
        let plain = Record::string(None, pointer.encode().to_vec());
        assert_eq!(ValuePointer::of(&plain.encode()), None);

        let stored = Record { layout: Layout::Pointer, ..plain }.encode();
        assert_eq!(stored, b"\x11\0\0\0\0\x07\0\0\0\x08\0\0\0\x03\0\0\0\x09"[..]);
        assert_eq!(ValuePointer::of(&stored), Some(pointer));
    }
}
