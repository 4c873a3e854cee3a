//! Schedules pops that remove an entire large collection.
//!
//! Removing the collection takes constant time, but building the reply does not. These pops
//! therefore run on a dedicated thread, where reading the elements does not block other requests.
//! Concurrent writes to the key can make such a pop fail repeatedly. In that case, the pop returns
//! to the executor like a [bulk script](Scheduling::Bulk).

use flin_data::operation::{
    ListRead, ListWrite, MembersRead, MembersWrite, Read, SortedRange, SortedSetRead,
    SortedSetWrite, Write,
};

use super::environment::Scheduling;
use super::tx::{HandlerStop, Result, SHARED_ELEMENTS_MAX, Tx};

/// The time since a pop's arrival after which it makes no further attempts on a dedicated thread.
/// An attempt that took longer would outlast its locks.
const RETRY_TIMEOUT_MS: u64 = 1_000;

impl Tx<'_, '_> {
    /// Interrupts the request if `write` is a large pop that has to run elsewhere.
    pub(super) fn schedule_pop(&mut self, write: &Write) -> Result<()> {
        let Some((count, size)) = large_pop(write) else { return Ok(()) };
        let environment = self.environment()?;

        // In the executor, only a standalone pop needs this check. A transaction that has already
        // begun is bounded by its time slice.
        let is_single =
            environment.scheduling() == Scheduling::Executor && !self.report.is_transaction;
        if !is_single && !environment.allows_bulk() {
            return Ok(());
        }

        // The pop only counts as large if the collection is large and the pop removes all of it.
        let size = self.transaction()?.read(size)?.to_integer().unwrap_or(0);
        if !(SHARED_ELEMENTS_MAX as i64..=count.into()).contains(&size) {
            return Ok(());
        }

        self.report.is_large_pop = true;
        self.begin()?;
        self.require_own_thread()?;

        let deadline_ms = environment.received_us() / 1_000 + RETRY_TIMEOUT_MS;
        if environment.scripting().monotonic_ms() > deadline_ms {
            Err(HandlerStop::NeedsBulk)
        } else {
            Ok(())
        }
    }
}

/// If `write` is a pop that asks for many elements, returns its count and a read that fetches the
/// size of the collection.
fn large_pop(write: &Write) -> Option<(u32, Read)> {
    let is_large = |count: &u32| *count as usize >= SHARED_ELEMENTS_MAX;
    match write {
        Write::List { key, write: ListWrite::Pop { count, .. } } if is_large(count) => {
            Some((*count, Read::List { key: key.clone(), read: ListRead::Length }))
        }
        Write::Members { key, kind, write: MembersWrite::Pop { count, .. } } if is_large(count) => {
            let read = MembersRead::Count;
            Some((*count, Read::Members { key: key.clone(), kind: *kind, read }))
        }
        Write::SortedSet { key, write: SortedSetWrite::Pop { count, .. } } if is_large(count) => {
            let read = SortedSetRead::Count { range: SortedRange::ALL };
            Some((*count, Read::SortedSet { key: key.clone(), read }))
        }
        _ => None,
    }
}
