//! The indexes for `SCAN` and expiry, which follow from the records.
//!
//! A write of a key is one [`Edit::Record`]. Its rows in the indexes are computed when they are
//! needed: when the record reaches the disk, or when a reader looks into an index before that. A
//! key that is written a thousand times in between, or written and deleted, has cost no index row.
//!
//! The *entry* of a record is its header, and for a plain string with a version also its length (4
//! bytes, big endian). So a write can count the bytes that it frees without reading them. The hash
//! index stores the entry. The expiry index stores it only for values with elements.

use bytes::{BufMut, Bytes};

use crate::database::Database;
use crate::keys::{EngineKey, RecordHeader, Space, hash_of, partition_of_row, user_key_of_data};
use flin_storage::engine::{Edit, IndexEntry, RowEdit};
use flin_storage::ids::Timestamp;

/// The entry of a record with this `header` and, if the index is to have it, this `length`.
pub(crate) fn entry_of_header(header: RecordHeader, length: Option<u32>) -> IndexEntry {
    let mut bytes = [0; IndexEntry::BYTES_MAX];
    let mut rest = &mut bytes[..];
    header.write(0, &mut rest);
    length.into_iter().for_each(|length| rest.put_u32(length));
    let used = IndexEntry::BYTES_MAX - rest.len();
    IndexEntry::new(&bytes[..used])
}

/// The entry of a stored record, or of none.
pub fn entry_of(record: Option<&[u8]>) -> IndexEntry {
    let entry = |record: &[u8]| {
        let (header, start) = RecordHeader::parse(record)?;
        let has_length = RecordHeader::has_version(record) && !header.has_elements();
        Some(entry_of_header(header, has_length.then_some((record.len() - start) as u32)))
    };
    record.and_then(entry).unwrap_or_default()
}

/// When the key of `entry` expires.
pub fn expiry_of(entry: &IndexEntry) -> Option<Timestamp> {
    expiry_row(entry).map(|(expires, _)| expires)
}

/// The time of an entry in the expiry index, and the value that it has there.
fn expiry_row(entry: &IndexEntry) -> Option<(Timestamp, &[u8])> {
    let (header, _) = RecordHeader::parse(entry.get()?)?;
    Some((header.expires?, entry.get().filter(|_| header.has_elements()).unwrap_or_default()))
}

/// The key space in which the record at `record_key` has its hash.
pub fn hash_space(record_key: &[u8]) -> Space {
    match Database::of(user_key_of_data(record_key)) {
        Database::DEFAULT => Space::Hash,
        _ => Space::DatabaseHash,
    }
}

/// Appends the engine key that the record at `record_key` has in the expiry index if it `expires`,
/// or else in the hash index.
pub fn write_key(record_key: &[u8], expires: Option<Timestamp>, out: &mut Vec<u8>) {
    let partition = partition_of_row(record_key).expect("a record belongs to a partition");
    let key = user_key_of_data(record_key);
    match expires {
        Some(expires) => EngineKey::Expiry(expires, key).write(partition, out),
        None => EngineKey::Hash(hash_of(key), key).write(partition, out),
    }
}

/// The engine key of the record from which the row at `engine_key` follows; `None` for rows of
/// other key spaces.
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

/// Whether an engine key is in the key space of one of these indexes.
pub fn is_index_row(engine_key: &[u8]) -> bool {
    [Space::Hash, Space::DatabaseHash, Space::Expiry].iter().any(|space| space.has(engine_key))
}

/// About the length of the record that has this `entry` in the hash index; `None` for a string from
/// before format 3.
pub fn record_bytes(entry: &[u8]) -> Option<usize> {
    let (header, start) = RecordHeader::parse(entry)?;
    let length = || Some(u32::from_be_bytes(*entry[start..].first_chunk()?) as usize);
    if header.has_elements() { Some(0) } else { length() }
}

/// The value of the index row at `engine_key` while its key has this `record`.
pub fn value_at(engine_key: &[u8], record: Option<&[u8]>) -> Option<Bytes> {
    let entry = entry_of(record);
    let value = match EngineKey::parse(engine_key)? {
        (_, EngineKey::Expiry(at, _)) => expiry_row(&entry).filter(|row| row.0 == at)?.1,
        _ => entry.get()?,
    };
    Some(Bytes::copy_from_slice(value))
}

/// Visits the edits of the indexes when the record at `record_key` goes from one entry to another.
/// `scratch` is any buffer.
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

/// Visits `edits` as an engine stores them: each record with the changes of its indexes.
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
