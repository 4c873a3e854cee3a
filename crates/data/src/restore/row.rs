//! Storage engine rows and pages of rows. Pages are persisted in backups.

use std::mem;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::{Malformed, decode_to_end, put_bytes, wire};
use crate::collection::continue_if;
use crate::keys::{
    EngineKey, PartitionState, Record, RecordHeader, Space, element_of, element_range, space_range,
    user_key_from_data_key,
};
use crate::limits::PAGE_BYTES_MAX;
use flin_storage::engine::{self, KeyRange, Reader};
use flin_storage::ids::PartitionId;

/// An engine key and its value.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The full engine key, including the partition that the row was read from.
    pub key: Bytes,
    /// The value stored under the key.
    pub value: Bytes,
}

impl Row {
    /// Returns the user key if this row is a key's record or one of its elements.
    pub fn user_key(&self) -> Option<&[u8]> {
        match EngineKey::parse(&self.key)?.1 {
            EngineKey::Data(key) | EngineKey::Element(key, _) => Some(key),
            _ => None,
        }
    }

    /// Returns the approximate size of the row in a page.
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.value.len() + 4
    }

    /// Decodes the rows of a page. The rows share the page's memory.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the input is not a page that [`read_pages`] could have produced.
    pub fn decode_page(page: Bytes) -> Result<Vec<Row>, Malformed> {
        decode_to_end(page)
    }
}

/// Calls `take` with a partition's rows, in pages of about 1 MiB. The pages contain the expiry
/// indexes, the intents, the removals and the keys. Elements are stored under their user key and
/// precede their record. A restore rebuilds all indexes. It only reads the backed-up indexes to
/// learn in advance which keys expire while it replays the log.
///
/// # Errors
/// The outer error comes from the storage engine, and the inner error comes from `take`.
pub fn read_pages<E>(
    reader: &dyn Reader,
    partition: PartitionId,
    take: impl FnMut(Bytes) -> Result<(), E>,
) -> engine::Result<Result<(), E>> {
    let mut pages = Pages { reader, partition, page: Vec::new(), take, taken: Ok(()) };
    for space in [Space::Expiry, Space::Timer, Space::Intent, Space::Removal] {
        pages.add_space(space)?;
    }

    // Copy the key spaces verbatim if no record has a namespace. Do the same if a restore is
    // running, because the restored elements may not be reachable from a record yet.
    let state = PartitionState::load(reader, partition)?;
    if state.is_some_and(|state| state.is_separate() && !state.restore.is_running) {
        pages.add_keys()?;
    } else {
        pages.add_space(Space::Element)?;
        pages.add_space(Space::Data)?;
    }

    let Pages { page, mut take, taken, .. } = pages;
    Ok(taken.and_then(|()| if page.is_empty() { Ok(()) } else { take(page.into()) }))
}

struct Pages<'a, T, E> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    page: Vec<u8>,
    take: T,
    taken: Result<(), E>,
}

impl<T: FnMut(Bytes) -> Result<(), E>, E> Pages<'_, T, E> {
    fn add(&mut self, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        // Write the encoding of a `Row` directly, to avoid the copies needed to construct one.
        put_bytes(&mut self.page, key);
        put_bytes(&mut self.page, value);
        if self.page.len() >= PAGE_BYTES_MAX && self.taken.is_ok() {
            let next = Vec::with_capacity(PAGE_BYTES_MAX + PAGE_BYTES_MAX / 16);
            self.taken = (self.take)(mem::replace(&mut self.page, next).into());
        }
        continue_if(self.taken.is_ok())
    }

    fn scan(
        &mut self,
        (from, to): KeyRange,
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> ControlFlow<()>,
    ) -> engine::Result<()> {
        let reader = self.reader;
        if self.taken.is_ok() {
            reader.scan(&from, &to, &mut |key, value| visit(self, key, value))?;
        }
        Ok(())
    }

    fn add_space(&mut self, space: Space) -> engine::Result<()> {
        self.scan(space_range(self.partition, space), Self::add)
    }

    /// Adds all keys with their elements. An engine may not support nested scans, so records that
    /// have elements are set aside and processed one page at a time.
    fn add_keys(&mut self) -> engine::Result<()> {
        let (start, end) = space_range(self.partition, Space::Data);
        let mut next = Some(start);
        while let Some(from) = next.take() {
            let mut aside = Vec::new();
            let mut bytes = 0;
            self.scan((from, end.clone()), |pages, key, value| {
                if bytes >= PAGE_BYTES_MAX {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                if !has_element_rows(value) {
                    return pages.add(key, value);
                }
                bytes += key.len() + value.len();
                aside.push([key, value].map(Bytes::copy_from_slice));
                ControlFlow::Continue(())
            })?;
            aside.iter().try_for_each(|[key, record]| self.add_collection(key, record))?;
        }
        Ok(())
    }

    fn add_collection(&mut self, engine_key: &[u8], record: &Bytes) -> engine::Result<()> {
        let partition = self.partition;
        let key = user_key_from_data_key(engine_key);
        let record = Record::read(record, partition)?;
        let namespace = record.namespace.as_deref().unwrap_or(key);
        self.scan(element_range(partition, namespace), |pages, element, value| {
            let element = EngineKey::Element(key, element_of(element, namespace));
            pages.add(&element.to_bytes(partition), value)
        })?;
        let _ = self.add(engine_key, &record.without_namespace().encode());
        Ok(())
    }
}

/// Returns whether a record has element rows. The check relies on an extent starting with the
/// element count.
fn has_element_rows(record: &[u8]) -> bool {
    RecordHeader::parse(record)
        .is_some_and(|(header, start)| header.has_elements() && record.get(start) != Some(&0))
}
