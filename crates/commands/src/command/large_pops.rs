//! Pops that take a whole large collection.
//!
//! Their removal is constant work, but their reply is not. So they run on a thread of their own,
//! where reading the elements holds up nobody. Other writers of the key can make that fail again
//! and again, and the pop then returns to the executor like a [bulk script](Scheduling::Bulk).

use flin_data::operation::{
    ListRead, ListWrite, MembersRead, MembersWrite, Read, SortedRange, SortedSetRead,
    SortedSetWrite, Write,
};

use super::environment::Scheduling;
use super::tx::{Result, SHARED_ELEMENTS_MAX, Stop, Tx};

/// No attempt begins on a thread of its own after so long. The locks of a slower one would not
/// last.
const ATTEMPTS_MS_MAX: u64 = 1_000;

impl Tx<'_, '_> {
    /// Stops the request if it has to run elsewhere, because `write` is such a pop.
    pub(super) fn schedule_pop(&mut self, write: &Write) -> Result<()> {
        let Some((count, size)) = large_pop(write) else { return Ok(()) };
        let environment = self.environment()?;
        // A transaction that has begun has its time slice.
        let is_single =
            environment.scheduling() == Scheduling::Executor && !self.outcome.is_transaction;
        if !is_single && !environment.allows_bulk() {
            return Ok(());
        }
        let size = self.transaction()?.read(size)?.to_integer().unwrap_or(0);
        if !(SHARED_ELEMENTS_MAX as i64..=count.into()).contains(&size) {
            return Ok(());
        }

        self.outcome.is_large_pop = true;
        self.begin()?;
        self.require_own_thread()?;
        let deadline_ms = environment.received_us() / 1_000 + ATTEMPTS_MS_MAX;
        if environment.scripting().monotonic_ms() > deadline_ms { Err(Stop::Bulk) } else { Ok(()) }
    }
}

/// The count of a pop that asks for many elements, and the read of the size of its key.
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
