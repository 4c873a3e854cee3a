//! The format of a segment: a header, then records, each with a length and checksums.
//! Persisted: keep stable, or raise [`FORMAT`].
//!
//! ```text
//! header  "FLINLOG\0" | format u32 | crc u32 | sequence u64 | previous sequence u64 | previous end u32 | length u32
//! record  frame crc u32 | payload crc u32 | payload length u32 | synced u32 | payload | zeros up to 8 bytes
//! ```
//! Numbers are little-endian. The frame's checksum also covers the segment's sequence number and
//! the record's offset. So neither old records of a recycled file nor bytes that a client wrote
//! into a value pass for a record. It is checked before the length is used.
//!
//! Every later format has to keep the header's length, its first 16 bytes and its checksum. Only
//! that checksum tells a newer format from a damaged number.

use flin_mutant::{Bug, is_active};

/// The format that this version writes, and the newest one that it reads.
pub(super) const FORMAT: u32 = 1;

/// The length of a segment's header. The first record follows it.
pub(super) const HEADER_BYTES: usize = 64;

/// The length of a record's frame, before its payload.
pub(super) const FRAME_BYTES: usize = 16;

/// Records begin at multiples of this offset.
pub(super) const ALIGNMENT: usize = 8;

/// The longest payload of a record. It limits what one [`flin_storage::log::Log::write`] can write,
/// and the memory that reading a segment takes.
pub const RECORD_BYTES_MAX: usize = 256 << 20;

const HEADER_MAGIC: &[u8; 8] = b"FLINLOG\0";

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The sequence number of the segment, which is also in the file's name.
    pub sequence: u64,
    /// The sequence number of the previous segment; zero if there is none.
    pub previous: u64,
    /// The end of the last record of the previous segment. Everything before it is durable.
    pub previous_end: u32,
    /// The length of the file. Up to 0.3.0 it was left at zero.
    pub length: u32,
}

/// Why a header cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BadHeader {
    /// It is damaged, or the file is not a segment.
    Damaged(&'static str),
    /// A newer version of Flin wrote it, in this format.
    Newer(u32),
}

impl Header {
    /// The header of the segment after `previous`, whose records end at `previous_end`. It has no
    /// length yet.
    pub fn after(previous: u64, previous_end: u32) -> Header {
        Header { sequence: previous + 1, previous, previous_end, length: 0 }
    }

    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(HEADER_MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.previous.to_le_bytes());
        bytes[32..36].copy_from_slice(&self.previous_end.to_le_bytes());
        bytes[36..40].copy_from_slice(&self.length.to_le_bytes());
        let crc = header_checksum(&bytes);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Header, BadHeader> {
        if &bytes[..8] != HEADER_MAGIC {
            return Err(BadHeader::Damaged("the file is not a segment of a Flin log"));
        }
        if read_u32(bytes, 12) != header_checksum(bytes) {
            return Err(BadHeader::Damaged("the header's checksum does not match"));
        }
        let format = read_u32(bytes, 8);
        if format != FORMAT {
            return Err(BadHeader::Newer(format));
        }

        Ok(Header {
            sequence: read_u64(bytes, 16),
            previous: read_u64(bytes, 24),
            previous_end: read_u32(bytes, 32),
            length: read_u32(bytes, 36),
        })
    }
}

/// The CRC-32 of what follows it in a header. It covers the format through its initial value, which
/// is the usual one for format 1.
fn header_checksum(bytes: &[u8; HEADER_BYTES]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(read_u32(bytes, 8).wrapping_sub(1));
    hasher.update(&bytes[16..]);
    hasher.finalize()
}

/// The frame of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    /// The length of the payload.
    pub length: usize,
    /// Everything in the segment below this offset was durable when the record was written.
    pub synced: u32,
}

/// The bytes that a record with a payload of `length` takes in its segment.
pub(super) fn record_bytes(length: usize) -> usize {
    (FRAME_BYTES + length).next_multiple_of(ALIGNMENT)
}

/// Completes a record: `record` has [`FRAME_BYTES`] of room for the frame, which is filled in, and
/// the payload, which is padded.
pub(super) fn seal(record: &mut Vec<u8>, sequence: u64, offset: u32, synced: u32) {
    let length = u32::try_from(record.len() - FRAME_BYTES)
        .expect("a payload is at most RECORD_BYTES_MAX long, checked before it is sealed");
    let payload_crc = crc32fast::hash(&record[FRAME_BYTES..]);
    record[4..8].copy_from_slice(&payload_crc.to_le_bytes());
    record[8..12].copy_from_slice(&length.to_le_bytes());
    record[12..16].copy_from_slice(&synced.to_le_bytes());
    let crc = frame_checksum(&record[4..FRAME_BYTES], sequence, offset);
    record[..4].copy_from_slice(&crc.to_le_bytes());
    record.resize(record.len().next_multiple_of(ALIGNMENT), 0);
}

/// The frame of the record at `offset` of a segment; `None` if there is no valid record.
pub(super) fn frame_at(bytes: &[u8], sequence: u64, offset: usize) -> Option<Frame> {
    let head = bytes.get(offset..)?.get(..FRAME_BYTES)?;
    let found = frame_checksum(&head[4..], sequence, u32::try_from(offset).ok()?);
    let frame = Frame { length: read_u32(head, 8) as usize, synced: read_u32(head, 12) };
    let is_valid = found == read_u32(head, 0) || is_active(Bug::TrustRecords);
    if !is_valid || frame.length == 0 || frame.length > RECORD_BYTES_MAX {
        return None;
    }
    let payload = bytes.get(offset + FRAME_BYTES..)?.get(..frame.length)?;
    (crc32fast::hash(payload) == read_u32(head, 4) || is_active(Bug::TrustRecords)).then_some(frame)
}

/// The end of the valid records in the `bytes` of a segment. In a recycled file, those of an older
/// segment follow.
pub fn records_end(bytes: &[u8]) -> usize {
    let Some(Ok(header)) = bytes.first_chunk().map(Header::decode) else { return 0 };
    let mut end = HEADER_BYTES;
    while let Some(frame) = frame_at(bytes, header.sequence, end) {
        end += record_bytes(frame.length);
    }
    end.min(bytes.len())
}

/// The offset of a record that proves that `offset` had been durable; `None` if there is none.
///
/// It tells damage to acknowledged data from the end of a log that was torn by a crash: a record
/// says up to which offset the segment was durable when it was written.
pub(super) fn find_proof_of_sync(bytes: &[u8], sequence: u64, offset: usize) -> Option<usize> {
    let mut at = offset;
    while at + FRAME_BYTES <= bytes.len() {
        match frame_at(bytes, sequence, at) {
            Some(frame) if frame.synced as usize > offset => return Some(at),
            Some(frame) => at += record_bytes(frame.length),
            None => at += ALIGNMENT,
        }
    }
    None
}

/// The payload of the record that [`frame_at`] found at `offset`.
pub(super) fn payload(bytes: &[u8], offset: usize, frame: Frame) -> &[u8] {
    &bytes[offset + FRAME_BYTES..][..frame.length]
}

fn frame_checksum(frame: &[u8], sequence: u64, offset: u32) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&sequence.to_le_bytes());
    crc.update(&offset.to_le_bytes());
    crc.update(frame);
    crc.finalize()
}

fn read_u32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn read_u64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(payload: &[u8], sequence: u64, offset: u32, synced: u32) -> Vec<u8> {
        let mut record = vec![0; FRAME_BYTES];
        record.extend_from_slice(payload);
        seal(&mut record, sequence, offset, synced);
        record
    }

    #[test]
    fn header_reads_back() {
        let header = Header { sequence: 7, previous: 5, previous_end: 4096, length: 8192 };
        assert_eq!(Header::decode(&header.encode()), Ok(header));
    }

    #[test]
    fn every_flipped_bit_of_a_header_is_damage() {
        let good = Header { sequence: 7, previous: 5, previous_end: 4096, length: 8192 }.encode();
        for bit in 0..HEADER_BYTES * 8 {
            let mut bad = good;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(Header::decode(&bad), Err(BadHeader::Damaged(_))), "bit {bit}");
        }
    }

    #[test]
    fn newer_format_is_not_reported_as_damage() {
        let mut bytes =
            Header { sequence: 7, previous: 5, previous_end: 4096, length: 8192 }.encode();
        assert_eq!(read_u32(&bytes, 12), crc32fast::hash(&bytes[16..]), "as released");

        bytes[8] = 2;
        let crc = header_checksum(&bytes);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Header::decode(&bytes), Err(BadHeader::Newer(2)));
    }

    #[test]
    fn every_flipped_bit_of_a_record_is_noticed() {
        let good = record(b"payload", 3, 0, 0);
        assert_eq!(frame_at(&good, 3, 0), Some(Frame { length: 7, synced: 0 }));
        for bit in 0..(FRAME_BYTES + 7) * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(frame_at(&bad, 3, 0), None, "bit {bit}");
        }
    }

    #[test]
    fn record_is_not_valid_in_another_segment_or_at_another_offset() {
        let bytes = record(b"payload", 3, 0, 0);
        assert_eq!(frame_at(&bytes, 4, 0), None);
        let moved = [vec![0; 8], bytes].concat();
        assert_eq!(frame_at(&moved, 3, 8), None);
    }

    #[test]
    fn later_record_proves_that_an_earlier_one_was_synced() {
        let first = record(b"first", 1, 0, 0);
        let end = first.len() as u32;
        let unsure = [first.clone(), record(b"second", 1, end, 0)].concat();
        assert_eq!(find_proof_of_sync(&unsure, 1, 0), None);
        let sure = [first, record(b"second", 1, end, end)].concat();
        assert_eq!(find_proof_of_sync(&sure, 1, 0), Some(end as usize));
        assert_eq!(find_proof_of_sync(&sure, 1, end as usize), None);
    }
}
