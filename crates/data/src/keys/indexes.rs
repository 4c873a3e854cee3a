//! The indexes for `SCAN` and expiry, which are derived from the records.
//!
//! A write to a key is a single [`Edit::Record`]. Its index rows are computed lazily: either when
//! the record is written to disk, or earlier if a reader accesses an index. A key that is written a
//! thousand times before then, or written and deleted, costs no index rows for those intermediate
//! writes.
//!
//! A record's *entry* is its header, followed by the value's length (4 bytes, big endian) if it is
//! a plain string with a version. This lets a write count the bytes that it frees without reading
//! them. The hash index always stores the entry, whereas the expiry index stores it only for values
//! with elements.

use bytes::{BufMut, Bytes};

use crate::database::Database;
use crate::keys::{
    EngineKey, RecordHeader, Space, hash_of, partition_of_row, user_key_from_data_key,
};
use flin_storage::engine::{Edit, IndexEntry, RowEdit};
use flin_storage::ids::Timestamp;

/// Returns the index entry for a record with this `header`, including `length` if the index should
/// store it.
pub(crate) fn entry_from_header(header: RecordHeader, length: Option<u32>) -> IndexEntry {
    let mut bytes = [0; IndexEntry::BYTES_MAX];
    let mut rest = &mut bytes[..];
    header.write(0, &mut rest);
    length.into_iter().for_each(|length| rest.put_u32(length));
    let used = IndexEntry::BYTES_MAX - rest.len();
    IndexEntry::new(&bytes[..used])
}

/// Returns the index entry for a stored record, or the default entry if there is no record.
pub fn entry_of(record: Option<&[u8]>) -> IndexEntry {
    let entry = |record: &[u8]| {
        let (header, start) = RecordHeader::parse(record)?;
        let has_length = RecordHeader::has_version(record) && !header.has_elements();
        Some(entry_from_header(header, has_length.then_some((record.len() - start) as u32)))
    };
    record.and_then(entry).unwrap_or_default()
}

/// Returns the expiry time stored in `entry`.
pub fn expiry_of(entry: &IndexEntry) -> Option<Timestamp> {
    expiry_row(entry).map(|(expires, _)| expires)
}

/// Returns the time under which an entry appears in the expiry index, and its value in that index.
fn expiry_row(entry: &IndexEntry) -> Option<(Timestamp, &[u8])> {
    let (header, _) = RecordHeader::parse(entry.get()?)?;
    Some((header.expires?, entry.get().filter(|_| header.has_elements()).unwrap_or_default()))
}

/// Returns the key space of the hash index that covers the record at `record_key`.
pub fn hash_space(record_key: &[u8]) -> Space {
    match Database::of(user_key_from_data_key(record_key)) {
        Database::DEFAULT => Space::Hash,
        _ => Space::DatabaseHash,
    }
}

/// Appends the engine key of an index row for the record at `record_key`. The row is in the expiry
/// index if `expires` is set, and in the hash index otherwise.
pub fn write_key(record_key: &[u8], expires: Option<Timestamp>, out: &mut Vec<u8>) {
    let partition = partition_of_row(record_key).expect("a record belongs to a partition");
    let key = user_key_from_data_key(record_key);
    match expires {
        Some(expires) => EngineKey::Expiry(expires, key).write(partition, out),
        None => EngineKey::Hash(hash_of(key), key).write(partition, out),
    }
}

/// Returns the engine key of the record from which the index row at `engine_key` is derived, or
/// `None` for rows in other key spaces.
pub fn record_key_of(engine_key: &[u8]) -> Option<Bytes> {
    if !is_index_row(engine_key) {
        return None;
    }
    let (partition, key) = match EngineKey::parse(engine_key)? {
        (partition, EngineKey::Hash(hash, key)) if hash == hash_of(key) => (partition, key),
        (partition, EngineKey::Expiry(_, key)) => (partition, key),
        _ => return None,
    };
    Some(EngineKey::Data(key).to_bytes(partition))
}

/// Returns whether an engine key is in the key space of one of these indexes.
pub fn is_index_row(engine_key: &[u8]) -> bool {
    [Space::Hash, Space::DatabaseHash, Space::Expiry].iter().any(|space| space.has(engine_key))
}

/// Returns the approximate length of the record that has this `entry` in the hash index, or `None`
/// for a string that predates format 3.
pub fn record_bytes(entry: &[u8]) -> Option<usize> {
    let (header, start) = RecordHeader::parse(entry)?;
    let length = || Some(u32::from_be_bytes(*entry[start..].first_chunk()?) as usize);
    if header.has_elements() { Some(0) } else { length() }
}

/// Returns the value of the index row at `engine_key`, given that its key's current record is
/// `record`.
pub fn value_at(engine_key: &[u8], record: Option<&[u8]>) -> Option<Bytes> {
    value_in(engine_key, &entry_of(record)).map(Bytes::copy_from_slice)
}

/// Works like [`value_at`], but takes the record's index `entry`.
pub fn value_in<'e>(engine_key: &[u8], entry: &'e IndexEntry) -> Option<&'e [u8]> {
    if !Space::Expiry.has(engine_key) {
        return entry.get();
    }
    let (_, EngineKey::Expiry(time, _)) = EngineKey::parse(engine_key)? else { return None };
    expiry_row(entry).filter(|(expires, _)| *expires == time).map(|(_, value)| value)
}

/// Visits the index edits that result when the entry of the record at `record_key` changes from
/// `old` to `new`. `scratch` is a reusable buffer.
pub fn for_each_change(
    record_key: &[u8],
    (old, new): (&IndexEntry, &IndexEntry),
    scratch: &mut Vec<u8>,
    visit: &mut dyn FnMut(RowEdit<'_>),
) {
    if old == new {
        return;
    }

    let mut visit = |expires, value| {
        scratch.clear();
        write_key(record_key, expires, scratch);
        visit(RowEdit::of(scratch, value));
    };
    visit(None, new.get());

    let old = expiry_row(old);
    let new = expiry_row(new);
    if let Some((expires, _)) = old.filter(|old| new.is_none_or(|new| new.0 != old.0)) {
        visit(Some(expires), None);
    }
    if let Some((expires, value)) = new.filter(|_| old != new) {
        visit(Some(expires), Some(value));
    }
}

/// Visits `edits` as an engine stores them, with each record followed by its index changes.
pub fn for_each_row<'e>(
    edits: impl IntoIterator<Item = &'e Edit>,
    visit: &mut dyn FnMut(RowEdit<'_>),
) {
    let mut scratch = Vec::new();
    for edit in edits {
        match edit {
            Edit::Put { key, value } => visit(RowEdit::Put { key, value }),
            Edit::Delete { key } => visit(RowEdit::Delete { key }),
            Edit::DeleteRange { from, to } => visit(RowEdit::DeleteRange { from, to }),
            Edit::Record { key, value, replaced } => {
                visit(RowEdit::of(key, value.as_deref()));
                let entry = entry_of(value.as_deref());
                for_each_change(key, (replaced, &entry), &mut scratch, visit);
            }
        }
    }
}
