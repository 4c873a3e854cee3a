//! Limits the work of a JSON command.

use std::cell::Cell;

use flin_resp::Value;

use crate::errors::static_error;
use crate::{Result, Tx};

/// The work that any command may do while other requests wait for it, which takes a few
/// milliseconds. The unit is the time that it takes to scan one byte.
const SHARED_WORK: usize = 2 << 20;
/// The number of times that a command may scan its input in addition to [`SHARED_WORK`]. This lets
/// a simple update of a large document stay in the executor, which logs only the change.
const SHARED_PASSES: usize = 4;
/// The work that a command may do on a dedicated thread.
const WORK_MAX: usize = 256 << 20;
/// The work that counts as one step of a transaction's time slice.
pub(super) const STEP_WORK: usize = 256;

const TOO_EXPENSIVE: Value = static_error(
    "ERR the JSON path is too expensive to evaluate: make it simpler or more specific",
);

/// The work that a command has done, and its limit.
///
/// Once the budget is exhausted, [nodes](super::node::Node) stop scanning and return meaningless
/// results. [`metered`] discards those results, so the code in between needs no error handling.
pub(super) struct Budget {
    spent: Cell<usize>,
    limit: Cell<usize>,
}

impl Budget {
    pub fn spend(&self, work: usize) {
        self.spent.set(self.spent.get().saturating_add(work));
    }

    pub fn is_exhausted(&self) -> bool {
        self.spent.get() > self.limit.get()
    }

    /// Raises the limit for a document or an argument of the given length.
    pub fn add_input(&self, bytes: usize) {
        self.limit.set(WORK_MAX.min(self.limit.get() + SHARED_PASSES * bytes));
    }
}

/// Runs `work`, which must not write. If it exhausts its budget while other requests are waiting,
/// the request moves to a dedicated thread, which has a larger budget.
pub(super) fn metered<T>(
    tx: &mut Tx,
    work: impl FnOnce(&mut Tx, &Budget) -> Result<T>,
) -> Result<T> {
    let allows_slow_work = tx.expect_elements(WORK_MAX / STEP_WORK);
    let limit = if allows_slow_work.is_ok() { WORK_MAX } else { SHARED_WORK };
    let budget = Budget { spent: Cell::new(0), limit: Cell::new(limit) };
    let result = work(tx, &budget);

    if budget.is_exhausted() {
        allows_slow_work?;
        return Err(TOO_EXPENSIVE.into());
    }
    tx.transaction()?.spend(budget.spent.get() / STEP_WORK)?;
    result
}
