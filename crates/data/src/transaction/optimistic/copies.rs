//! Copies a key within an optimistic transaction, either in memory or in pages.

use std::ops::ControlFlow;
use std::slice;

use bytes::Bytes;
use flin_storage::engine::{self, Visit};
use flin_storage::merge::Direction;

use super::OptimisticTxn;
use crate::apply::context::ApplyContext;
use crate::apply::element_changes::ElementChanges;
use crate::keys::Record;
use crate::limits::PREPARE_BYTES_MAX;
use crate::transaction::change::KeyChange;
use crate::transaction::paged_copy::PagedCopy;
use crate::transaction::remote::Abort;
use crate::transaction::scope::Call;

impl OptimisticTxn {
    /// Plans a paged copy if one is possible. The pages are read from the partition, so the
    /// transaction must not have modified the source.
    pub(super) fn plan_paged_copy(
        &self,
        from: &Bytes,
        to: &Bytes,
        record: &Record,
    ) -> Option<PagedCopy> {
        let share = self.shares.get(&self.partitioner.partition_of(from))?;
        let is_unchanged = share.read_set.records.get(from)?.as_ref() == Some(record);
        let is_possible = is_unchanged && self.paged_copy.is_none();
        PagedCopy::new(from, to, record, self.page_elements.filter(|_| is_possible)?)
    }

    /// Converts a paged copy into an ordinary copy, so that an operation can run on its target.
    pub(super) fn fetch_pages(&mut self, copy: PagedCopy, mut call: Call<'_>) -> Result<(), Abort> {
        let PagedCopy { from, to, record, .. } = copy;
        // Read the stored elements, because the transaction may have modified or removed the source
        // since the copy.
        let unchanged = ElementChanges::new(Some(&record));
        let elements = self.elements(&from, &record, call.reborrow(), |context, visit| {
            let stored = unchanged.over(context.buffer.reader, context.partition, &from);
            stored.visit(&[], None, Direction::Ascending, visit)
        })?;
        self.install(&to, record, elements, call)
    }

    /// Collects the elements of the `record` at `key`, using `scan` to visit them.
    pub(super) fn elements(
        &mut self,
        key: &Bytes,
        record: &Record,
        call: Call<'_>,
        scan: impl FnOnce(&mut ApplyContext<'_>, Visit<'_>) -> engine::Result<()>,
    ) -> Result<Vec<(Bytes, Option<Bytes>)>, Abort> {
        let mut elements = Vec::new();
        if record.extent().bytes > PREPARE_BYTES_MAX as u64 {
            return Err(Abort::TooLarge);
        }
        if record.header().has_elements() {
            self.run(slice::from_ref(key), false, call, |context| {
                scan(context, &mut |element, value| {
                    let value = Bytes::copy_from_slice(value);
                    elements.push((Bytes::copy_from_slice(element), Some(value)));
                    ControlFlow::Continue(())
                })
            })?;
        }
        Ok(elements)
    }

    /// Overwrites `key` with the given record and elements.
    pub(super) fn install(
        &mut self,
        key: &Bytes,
        record: Record,
        elements: Vec<(Bytes, Option<Bytes>)>,
        call: Call<'_>,
    ) -> Result<(), Abort> {
        let change = KeyChange { key: key.clone(), record: Some(record), clears: true, elements };
        self.run(slice::from_ref(key), true, call, |context| {
            context.buffer.install(change, context.state.last_time)
        })
    }
}
