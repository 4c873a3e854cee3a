//! Rows of the engine, and pages of them. Pages are persisted in backups.

use std::mem;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes};
use crate::keys::{EngineKey, Space, space_range};
use crate::limits::PAGE_BYTES_MAX;
use flin_storage::engine::{self, Reader};
use flin_storage::ids::PartitionId;

/// A key of the engine with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The whole engine key, with the partition that it was read from.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
}

impl Row {
    /// The user key, if this is its record or one of its elements.
    pub fn user_key(&self) -> Option<&[u8]> {
        match EngineKey::parse(&self.key)?.1 {
            EngineKey::Data(key) | EngineKey::Element(key, _) => Some(key),
            _ => None,
        }
    }

    /// About the bytes that it takes in a page.
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.value.len() + 4
    }

    /// The rows of a page, which share its memory.
    ///
    /// # Errors
    /// [`Malformed`] for anything that [`read_pages`] does not produce.
    pub fn decode_page(page: Bytes) -> Result<Vec<Row>, Malformed> {
        let (mut input, mut rows) = (Decoder::new(page), Vec::new());
        while !input.is_at_end() {
            rows.push(Row::take(&mut input)?);
        }
        Ok(rows)
    }

    pub(super) fn put(out: &mut Vec<u8>, key: &[u8], value: &[u8]) {
        put_bytes(out, key);
        put_bytes(out, value);
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Row, Malformed> {
        Ok(Row { key: input.bytes()?, value: input.bytes()? })
    }
}

/// Calls `take` with the rows of a partition in pages of about 1 MiB: the indexes of expiries, intents, removals, elements, and last the
/// records. A restore builds all indexes anew, and reads these only to know early which keys expire while it replays the log.
///
/// # Errors
/// The outer one is that of the engine, the inner one that of `take`.
pub fn read_pages<E>(
    reader: &dyn Reader,
    partition: PartitionId,
    mut take: impl FnMut(Bytes) -> Result<(), E>,
) -> engine::Result<Result<(), E>> {
    let (mut page, mut taken) = (Vec::new(), Ok(()));
    for space in [
        Space::Expiry,
        Space::FieldExpiry,
        Space::Intent,
        Space::Removal,
        Space::Element,
        Space::Data,
    ] {
        let (from, to) = space_range(partition, space);
        reader.scan(&from, &to, &mut |key, value| {
            Row::put(&mut page, key, value);
            if page.len() >= PAGE_BYTES_MAX {
                let next = Vec::with_capacity(PAGE_BYTES_MAX + PAGE_BYTES_MAX / 16);
                taken = take(mem::replace(&mut page, next).into());
            }
            if taken.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if taken.is_err() {
            return Ok(taken);
        }
    }
    Ok(if page.is_empty() { Ok(()) } else { take(page.into()) })
}
