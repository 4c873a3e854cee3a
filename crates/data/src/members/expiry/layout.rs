//! The two additional elements of a field that has an expiry. They sort after all fields.
//!
//! ```text
//! 16 times 0xFF | F | element of the field           ->  expiry (8 bytes, big endian)
//! 16 times 0xFF | T | expiry | element of the field  ->  nothing
//! ```

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::collection::{Elements, continue_if};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// The prefix of the expiry elements. A field's element only starts with it if a client has
/// deliberately constructed such a field.
pub(crate) const RESERVED: &[u8] = &[0xFF; 16];

/// The latest possible expiry time of a field, in milliseconds since the Unix epoch.
pub(crate) const EXPIRY_MAX: Timestamp = Timestamp((1 << 48) - 1);

/// A field's expiry time and its element.
pub(super) type ExpiringField = (Timestamp, Bytes);

pub(super) fn field_expiry_key(field: &[u8]) -> Bytes {
    [RESERVED, b"F", field].concat().into()
}

pub(super) fn expiry_time_key(expires: Timestamp, field: &[u8]) -> Bytes {
    [RESERVED, b"T", &expires.0.to_be_bytes(), field].concat().into()
}

/// Parses an element that was created by [`expiry_time_key`].
pub(super) fn parse_expiry_time_key(element: &[u8]) -> Option<ExpiringField> {
    let (expires, field) = element.get(RESERVED.len() + 1..)?.split_first_chunk()?;
    Some((Timestamp(u64::from_be_bytes(*expires)), Bytes::copy_from_slice(field)))
}

/// Returns the expiry time of the field with this element.
pub(super) fn expiry_of(hash: &dyn Elements, field: &[u8]) -> Result<Option<Timestamp>> {
    let stored = hash.get(&field_expiry_key(field))?;
    Ok(stored.and_then(|stored| Some(Timestamp(u64::from_be_bytes(*stored.first_chunk()?)))))
}

/// Returns the first `limit` fields whose expiry time is within `times`.
pub(super) fn expiring_fields(
    hash: &dyn Elements,
    times: RangeInclusive<Timestamp>,
    limit: usize,
) -> Result<Vec<ExpiringField>> {
    let mut found = Vec::new();
    if !times.is_empty() && limit > 0 {
        let from = expiry_time_key(*times.start(), &[]);
        let to = expiry_time_key(*times.end(), RESERVED);
        hash.visit_range(&from, Some(&to), &mut |element, _| {
            found.extend(parse_expiry_time_key(element));
            continue_if(found.len() < limit)
        })?;
    }
    Ok(found)
}
