//! Checks the ticket of a forwarded batch before its requests run, and puts its
//! [receipt](flin_data::receipt) into the same entry as its writes.

use std::ops::ControlFlow;

use flin_data::operation::{Refusal, Write};
use flin_data::receipt::{ReceiptWrite, Verdict};
use flin_storage::mutant::{Bug, is_active};

use super::execution::{ExecutedBatch, Execution};
use crate::batch::RequestBatch;
use crate::error::Result;
use crate::routing::requests::RequestError;

impl Execution<'_> {
    /// Checks whether the requests of `batch` may run in this entry. If they may not, breaks with
    /// the batch's result, which is `None` if the batch has to wait for a lock.
    pub(super) fn check_ticket(
        &mut self,
        batch: &mut dyn RequestBatch,
    ) -> Result<ControlFlow<Option<ExecutedBatch>>> {
        let Some((partition, ticket)) = batch.ticket() else {
            return Ok(ControlFlow::Continue(()));
        };

        // The group may have been split since the batch was sent. The sender then tries again.
        let mut result = ExecutedBatch::default();
        if !self.entry.has(partition) {
            batch.reject_ticket(Verdict::Late(self.executor.clock.now()));
            return Ok(ControlFlow::Break(Some(result)));
        }

        match self.entry.check_ticket(partition, ticket)? {
            Ok(Verdict::Valid) => return Ok(ControlFlow::Continue(())),
            Ok(verdict) => batch.reject_ticket(verdict),
            Err(Refusal::Locked) => return Ok(ControlFlow::Break(None)),
            Err(refusal) => {
                batch.refuse(0, RequestError::TryLater(refusal.to_string()));
                result.outcome.progress.done = 1;
                result.refused = 1;
            }
        }
        Ok(ControlFlow::Break(Some(result)))
    }

    /// Stores the receipt for the first `done` requests of `batch`, if they need one.
    pub(super) fn store_receipt(&mut self, batch: &dyn RequestBatch, done: usize) -> Result<()> {
        let Some((partition, ticket)) = batch.ticket() else { return Ok(()) };
        let Some(content) = batch.receipt(done) else { return Ok(()) };
        let write = Write::Receipt { ticket: ticket.clone(), write: ReceiptWrite::Store(content) };

        if is_active(Bug::LoseReceipts) {
            self.executor.propose(partition, vec![write]);
            return Ok(());
        }

        let replies = self.entry.write_all(partition, vec![write])?;
        assert_eq!(
            Verdict::from_reply(&replies[0]),
            Some(Verdict::Valid),
            "an entry must contain the receipt for the writes of a ticket"
        );
        Ok(())
    }
}
