//! The segment format: a header followed by records, each of which has a length and checksums. The
//! format is persisted, so keep it stable or raise [`FORMAT`].
//!
//! ```text
//! header  "FLINLOG\0" | format u32 | crc u32 | sequence u64 | previous sequence u64
//!         | previous end u32 | length u32
//! record  frame crc u32 | payload crc u32 | payload length u32 | synced u32 | payload
//!         | zeros up to 8 bytes
//! ```
//! Integers are little-endian. The frame checksum also covers the segment's sequence number and the
//! record's offset, so neither the old records in a recycled file nor bytes that a client wrote
//! into a value can be mistaken for a record. The frame checksum is verified before the length is
//! used.
//!
//! Every future format must keep the header's length, its first 16 bytes and its checksum, because
//! that checksum is the only way to distinguish a newer format from a corrupted format field.

use flin_storage::mutant::{Bug, is_active};

/// The format that this version writes, which is also the newest format that it can read.
pub(super) const FORMAT: u32 = 1;

/// The length of a segment's header. The first record follows it.
pub(super) const HEADER_BYTES: usize = 64;

/// The length of a record's frame, which precedes the payload.
pub(super) const FRAME_BYTES: usize = 16;

/// The alignment of records. Every record starts at a multiple of this value.
pub(super) const ALIGNMENT: usize = 8;

/// The maximum length of a record's payload. It limits both the size of a single
/// [`flin_storage::log::Log::write`] and the memory needed to read a segment.
pub const RECORD_BYTES_MAX: usize = 256 << 20;

const HEADER_MAGIC: &[u8; 8] = b"FLINLOG\0";

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The segment's sequence number, which also appears in the file name.
    pub sequence: u64,
    /// The previous segment's sequence number, or zero if there is no previous segment.
    pub previous: u64,
    /// The offset at which the previous segment's last record ends. Everything before that offset
    /// is durable.
    pub previous_end: u32,
    /// The length of the file. Versions up to 0.3.0 leave this field at zero.
    pub length: u32,
}

/// The reason why a header cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BadHeader {
    /// The header is corrupted, or the file is not a segment.
    Damaged(&'static str),
    /// A newer version of Flin wrote the header, using the given format.
    Newer(u32),
}

impl Header {
    /// Creates the header for the segment that follows segment `previous`. The records of that
    /// previous segment end at `previous_end`. The caller sets the length later.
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

/// Computes the CRC-32 of the header bytes that follow the checksum field. The checksum also covers
/// the format, which determines the CRC's initial value. For format 1, that is the standard initial
/// value.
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
    /// The offset up to which the segment was durable when the record was written.
    pub synced: u32,
}

/// Returns the number of bytes that a record occupies in its segment, given its payload `length`.
pub(super) fn record_bytes(length: usize) -> usize {
    (FRAME_BYTES + length).next_multiple_of(ALIGNMENT)
}

/// Completes a record by filling in its frame and padding its payload. `record` must consist of
/// [`FRAME_BYTES`] bytes reserved for the frame, followed by the payload.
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

/// Returns the frame of the record at `offset` in a segment, or `None` if there is no valid record
/// at that offset.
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

/// Returns the offset at which the valid records end in a segment's `bytes`. In a recycled file,
/// records from an older segment follow that offset.
pub fn records_end(bytes: &[u8]) -> usize {
    let Some(Ok(header)) = bytes.first_chunk().map(Header::decode) else { return 0 };
    let mut end = HEADER_BYTES;
    while let Some(frame) = frame_at(bytes, header.sequence, end) {
        end += record_bytes(frame.length);
    }
    end.min(bytes.len())
}

/// Returns the offset of a record that proves that the data at `offset` was once durable, or `None`
/// if there is no such record.
///
/// Each record stores the offset up to which the segment was durable when the record was written.
/// Recovery uses this to distinguish corruption of acknowledged data from a tail that was torn by a
/// crash.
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

/// Returns the payload of the record that [`frame_at`] found at `offset`.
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
    fn header_round_trips() {
        let header = Header { sequence: 7, previous: 5, previous_end: 4096, length: 8192 };
        assert_eq!(Header::decode(&header.encode()), Ok(header));
    }

    #[test]
    fn every_flipped_bit_in_a_header_is_reported_as_corruption() {
        let good = Header { sequence: 7, previous: 5, previous_end: 4096, length: 8192 }.encode();
        for bit in 0..HEADER_BYTES * 8 {
            let mut bad = good;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(Header::decode(&bad), Err(BadHeader::Damaged(_))), "bit {bit}");
        }
    }

    #[test]
    fn newer_format_is_not_reported_as_corruption() {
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
