//! The encoding of a record's payload, which contains the edits of one write. The encoding is
//! persisted, so keep it stable or raise the format in [`super::format`].
//!
//! Every operation begins with a tag (u8) and its group (u16). Integers are little-endian. Each
//! entry has its own checksum, which also covers the entry's group and index, so a single entry can
//! be read and verified without the rest of the record.

use bytes::{Buf, Bytes};
use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, GroupRecord, HardState, LogEdit};

use super::metadata::{Change, GroupMetadata};

/// The length of the header that precedes an entry's data. The header contains the checksum, term,
/// kind and data length.
pub(super) const ENTRY_HEADER_BYTES: usize = 17;

/// An operation that was decoded from a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Any [`LogEdit`] other than an append. A compaction includes the term at its index, because
    /// the entry itself may be gone by the time the log is replayed.
    Change { group: GroupId, change: Change },
    /// See [`LogEdit::Append`].
    Append { group: GroupId, first: LogIndex, entries: Vec<EntryHeader> },
    /// Entries that were copied out of an old segment so that the segment can be dropped.
    Moved { group: GroupId, first: LogIndex, entries: Vec<EntryHeader> },
    /// A group's metadata, as part of the checkpoint at the start of a segment.
    Checkpoint { group: GroupId, metadata: GroupMetadata },
    /// The end of the checkpoint. In a log without groups, this is the checkpoint's only operation.
    CheckpointEnd,
}

/// An entry's term and its position within the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryHeader {
    pub term: Term,
    /// The offset of the entry's header.
    pub offset: u32,
    /// The length of the entry's data.
    pub length: u32,
}

const CREATE: u8 = 1;
const APPEND: u8 = 2;
const HARD_STATE: u8 = 3;
const COMPACT: u8 = 4;
const RESET: u8 = 5;
const REMOVE: u8 = 6;
const MOVED: u8 = 7;
const CHECKPOINT: u8 = 8;
const CHECKPOINT_END: u8 = 9;

/// Appends operations to a payload.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    pub bytes: Vec<u8>,
    /// The offset in `bytes` of each entry's header.
    pub entry_offsets: Vec<usize>,
}

impl Encoder {
    /// Appends `edit`. `base_term` is the term of the group's base after the edit.
    pub fn put_edit(&mut self, edit: &LogEdit, base_term: Term) {
        match *edit {
            LogEdit::Create { group, replica, index, term } => {
                self.put(CREATE, group, &[replica.0, index.0, term.0]);
            }
            LogEdit::Append { group, ref entries } => self.put_entries(APPEND, group, entries),
            LogEdit::HardState { group, state } => {
                self.put(HARD_STATE, group, &[state.term.0, state.vote.0, state.commit.0]);
            }
            LogEdit::Compact { group, index } => self.put(COMPACT, group, &[index.0, base_term.0]),
            LogEdit::Reset { group, index, term } => self.put(RESET, group, &[index.0, term.0]),
            LogEdit::Remove { group, replica } => self.put(REMOVE, group, &[replica.0]),
        }
    }

    /// Appends entries that are copied from an old segment.
    pub fn put_moved(&mut self, group: GroupId, entries: &[Entry]) {
        self.put_entries(MOVED, group, entries);
    }

    /// Appends a checkpoint: the metadata of all groups.
    pub fn put_checkpoint(&mut self, groups: impl Iterator<Item = (GroupId, GroupMetadata)>) {
        for (group, metadata) in groups {
            let GroupMetadata { record, base, base_term, last, last_term, hard_state } = metadata;
            let (hosted, replica) = match record {
                GroupRecord::Hosted(replica) => (1, replica),
                GroupRecord::Removed(replica) => (0, replica),
            };
            self.put(CHECKPOINT, group, &[hosted, replica.0]);
            self.put_numbers(&[base.0, base_term.0, last.0, last_term.0]);
            self.put_numbers(&[hard_state.term.0, hard_state.vote.0, hard_state.commit.0]);
        }
        self.put(CHECKPOINT_END, GroupId(0), &[]);
    }

    fn put(&mut self, tag: u8, group: GroupId, numbers: &[u64]) {
        self.bytes.push(tag);
        self.bytes.extend_from_slice(&group.0.to_le_bytes());
        self.put_numbers(numbers);
    }

    fn put_numbers(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.bytes.extend_from_slice(&number.to_le_bytes());
        }
    }

    fn put_entries(&mut self, tag: u8, group: GroupId, entries: &[Entry]) {
        let first = entries.first().map_or(0, |entry| entry.index.0);
        self.put(tag, group, &[first, entries.len() as u64]);
        let out = &mut self.bytes;

        for entry in entries {
            let header = out.len();
            self.entry_offsets.push(header);
            out.extend_from_slice(&[0; 4]);
            out.extend_from_slice(&entry.term.0.to_le_bytes());
            out.push(match entry.kind {
                EntryKind::Command => 0,
                EntryKind::Configuration => 1,
            });
            // The caller rejects records longer than `RECORD_BYTES_MAX`, so this length is never
            // truncated.
            out.extend_from_slice(&(entry.data.len() as u32).to_le_bytes());
            out.extend_from_slice(&entry.data);

            // Fill in the checksum, for which space was reserved at the start of the header.
            let crc = entry_checksum(group, entry.index, &out[header + 4..]);
            out[header..header + 4].copy_from_slice(&crc.to_le_bytes());
        }
    }
}

/// Decodes one entry. `bytes` must begin with the entry's header and may extend past its data.
///
/// # Errors
/// Fails if the bytes are not a valid entry for this group and index.
pub(super) fn decode_entry(
    group: GroupId,
    index: LogIndex,
    bytes: &Bytes,
) -> Result<Entry, &'static str> {
    let mut header = bytes.get(..ENTRY_HEADER_BYTES).ok_or(TRUNCATED)?;
    let crc = header.get_u32_le();
    let term = Term(header.get_u64_le());
    let kind = header.get_u8();
    let length = header.get_u32_le() as usize;

    let whole = bytes.get(4..ENTRY_HEADER_BYTES + length).ok_or(TRUNCATED)?;
    if crc != entry_checksum(group, index, whole) {
        return Err("the entry's checksum does not match");
    }

    let kind = match kind {
        0 => EntryKind::Command,
        1 => EntryKind::Configuration,
        _ => return Err("the entry is of an unknown kind"),
    };
    let data = bytes.slice(ENTRY_HEADER_BYTES..ENTRY_HEADER_BYTES + length);
    Ok(Entry { index, term, kind, data })
}

const TRUNCATED: &str = "the entry is truncated";

fn entry_checksum(group: GroupId, index: LogIndex, after_crc: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&group.0.to_le_bytes());
    crc.update(&index.0.to_le_bytes());
    crc.update(after_crc);
    crc.finalize()
}

/// Decodes the operations in a record whose checksum has been verified.
///
/// # Errors
/// Fails if an operation is unknown or truncated. Since the checksum matched, this means that the
/// record was written by a newer version of Flin or as the result of a bug.
pub(super) fn decode(payload: &[u8]) -> Result<Vec<Operation>, String> {
    let mut decoder = Decoder { payload_bytes: payload.len(), rest: payload };
    let mut operations = Vec::new();
    while !decoder.rest.is_empty() {
        let at = decoder.offset();
        operations.push(decoder.operation().ok_or_else(|| {
            format!("byte {at} of the record is not an operation that this version knows")
        })?);
    }
    Ok(operations)
}

struct Decoder<'a> {
    payload_bytes: usize,
    /// The bytes that have not been decoded yet.
    rest: &'a [u8],
}

impl Decoder<'_> {
    /// Returns the offset in the payload of the next byte to decode.
    fn offset(&self) -> usize {
        self.payload_bytes - self.rest.len()
    }

    fn operation(&mut self) -> Option<Operation> {
        let tag = self.rest.try_get_u8().ok()?;
        let group = GroupId(self.rest.try_get_u16_le().ok()?);

        let changed = |change| Operation::Change { group, change };
        Some(match tag {
            CREATE => {
                let replica = ReplicaId(self.u64()?);
                changed(Change::Create { replica, index: self.index()?, term: self.term()? })
            }
            HARD_STATE => changed(Change::HardState(self.hard_state()?)),
            COMPACT => changed(Change::Compact { index: self.index()?, term: Some(self.term()?) }),
            RESET => changed(Change::Reset { index: self.index()?, term: self.term()? }),
            REMOVE => changed(Change::Remove(ReplicaId(self.u64()?))),
            APPEND => Operation::Append { group, first: self.index()?, entries: self.entries()? },
            MOVED => Operation::Moved { group, first: self.index()?, entries: self.entries()? },
            CHECKPOINT => Operation::Checkpoint { group, metadata: self.metadata()? },
            CHECKPOINT_END => Operation::CheckpointEnd,
            _ => return None,
        })
    }

    fn u64(&mut self) -> Option<u64> {
        self.rest.try_get_u64_le().ok()
    }

    fn index(&mut self) -> Option<LogIndex> {
        self.u64().map(LogIndex)
    }

    fn term(&mut self) -> Option<Term> {
        self.u64().map(Term)
    }

    fn hard_state(&mut self) -> Option<HardState> {
        Some(HardState { term: self.term()?, vote: ReplicaId(self.u64()?), commit: self.index()? })
    }

    fn metadata(&mut self) -> Option<GroupMetadata> {
        let record = match self.u64()? {
            1 => GroupRecord::Hosted,
            0 => GroupRecord::Removed,
            _ => return None,
        };
        Some(GroupMetadata {
            record: record(ReplicaId(self.u64()?)),
            base: self.index()?,
            base_term: self.term()?,
            last: self.index()?,
            last_term: self.term()?,
            hard_state: self.hard_state()?,
        })
    }

    fn entries(&mut self) -> Option<Vec<EntryHeader>> {
        let count = self.u64()?;
        // Bound the count by what the payload can hold, so that a corrupted count cannot cause a
        // huge allocation.
        let count_max = self.rest.len() / ENTRY_HEADER_BYTES;
        let count = usize::try_from(count).ok().filter(|count| *count <= count_max)?;

        let mut entries = Vec::with_capacity(count);
        for _ in 0..count {
            let offset = u32::try_from(self.offset()).ok()?;
            let mut header = self.rest.split_off(..ENTRY_HEADER_BYTES)?;
            let _crc = header.get_u32_le();
            let term = Term(header.get_u64_le());
            let _kind = header.get_u8();
            let length = header.get_u32_le();
            self.rest = self.rest.get(length as usize..)?;
            entries.push(EntryHeader { term, offset, length });
        }
        Some(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, data: &'static [u8]) -> Entry {
        let data = Bytes::from_static(data);
        Entry { index: LogIndex(index), term: Term(6), kind: EntryKind::Configuration, data }
    }

    #[test]
    fn every_edit_round_trips() {
        let group = GroupId(7);
        let replica = ReplicaId(9);
        let index = LogIndex(5);
        let term = Term(6);
        let state = HardState { term, vote: replica, commit: index };
        let edits = [
            LogEdit::Create { group, replica, index, term },
            LogEdit::Append { group, entries: vec![entry(6, b"six"), entry(7, b"")] },
            LogEdit::HardState { group, state },
            LogEdit::Compact { group, index },
            LogEdit::Reset { group, index, term },
            LogEdit::Remove { group, replica },
        ];

        let mut encoder = Encoder::default();
        edits.iter().for_each(|edit| encoder.put_edit(edit, term));
        let Encoder { bytes, entry_offsets } = encoder;

        let headers = |lengths: [u32; 2]| {
            let pairs = entry_offsets.iter().zip(lengths);
            pairs.map(|(at, length)| EntryHeader { term, offset: *at as u32, length }).collect()
        };
        let changed = |change| Operation::Change { group, change };
        let expected = vec![
            changed(Change::Create { replica, index, term }),
            Operation::Append { group, first: LogIndex(6), entries: headers([3, 0]) },
            changed(Change::HardState(state)),
            changed(Change::Compact { index, term: Some(term) }),
            changed(Change::Reset { index, term }),
            changed(Change::Remove(replica)),
        ];
        assert_eq!(decode(&bytes), Ok(expected));

        let stored = Bytes::copy_from_slice(&bytes[entry_offsets[0]..]);
        assert_eq!(decode_entry(group, LogIndex(6), &stored), Ok(entry(6, b"six")));
        assert!(decode_entry(group, LogIndex(7), &stored).is_err(), "another index");
        assert!(decode_entry(GroupId(8), LogIndex(6), &stored).is_err(), "another group");
        for cut in 0..ENTRY_HEADER_BYTES + 3 {
            assert_eq!(decode_entry(group, LogIndex(6), &stored.slice(..cut)), Err(TRUNCATED));
        }
    }

    #[test]
    fn truncated_payload_is_rejected() {
        let mut encoder = Encoder::default();
        let append = LogEdit::Append { group: GroupId(1), entries: vec![entry(6, b"six")] };
        encoder.put_edit(&append, Term(5));
        let bytes = encoder.bytes;
        for cut in 1..bytes.len() {
            assert!(decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn checkpoint_round_trips() {
        let metadata = GroupMetadata {
            record: GroupRecord::Removed(ReplicaId(3)),
            base: LogIndex(1),
            base_term: Term(2),
            last: LogIndex(3),
            last_term: Term(3),
            hard_state: HardState { term: Term(4), vote: ReplicaId(5), commit: LogIndex(6) },
        };

        let mut encoder = Encoder::default();
        encoder.put_checkpoint([(GroupId(4), metadata)].into_iter());
        let bytes = encoder.bytes;

        let expected =
            vec![Operation::Checkpoint { group: GroupId(4), metadata }, Operation::CheckpointEnd];
        assert_eq!(decode(&bytes), Ok(expected));
    }
}
