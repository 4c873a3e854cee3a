//! Builds the [receipt](flin_data::receipt) of a forwarded batch on the leader, and reads it on the
//! client's node if the leader's reply is lost.
//!
//! A receipt has the replies to all requests up to the last one that has written or published. That
//! includes earlier reads, which would see the later writes if they ran again. The requests after
//! that one have changed nothing, so the client's node simply sends them again.

use bytes::Bytes;
use flin_data::operation::{Read, Write};
use flin_data::receipt::{CONTENT_BYTES_MAX, ReceiptWrite, Verdict};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::RequestBatch as _;
use flin_groups::routing::requests::RequestError;
use flin_proto::peer;
use flin_storage::mutant::{Bug, is_active};
use futures::FutureExt as _;
use prost::Message as _;

use super::request::LocatedRequest;
use super::timing::Durations;
use super::{RequestBatch, StepError};
use crate::tickets::IssuedTicket;

/// The size of the replies to reads at which a step ends before its next write, so that these
/// replies need not be logged.
const READ_BYTES_MAX: usize = 64 << 10;

/// The replies that a forwarded batch has produced before its current request.
#[derive(Default)]
pub(super) struct EarlierReplies {
    /// The encoded replies from earlier steps, none of which has written.
    encoded: Vec<Bytes>,
    /// The approximate size of the replies to reads, in earlier steps and in the current one.
    read_bytes: usize,
}

impl EarlierReplies {
    /// Records that `request` has run in the current step, with a reply of about `bytes`.
    pub(super) fn note(&mut self, request: &LocatedRequest, bytes: usize) {
        if !request.output().has_written {
            self.read_bytes += bytes;
        }
    }

    /// Forgets the requests of the current step, which is about to run again.
    pub(super) fn restart_step(&mut self) {
        self.read_bytes = self.encoded.iter().map(Bytes::len).sum();
    }
}

impl RequestBatch {
    /// Returns the replies that must precede the next step's replies in its receipt.
    pub(super) fn earlier_replies(&self) -> EarlierReplies {
        let mut earlier = EarlierReplies::default();
        if self.submission.ticket().is_some() {
            assert!(!self.has_written, "only one step may write under a ticket");
            for finished in &self.finished {
                earlier.encoded.push(finished.reply.to_bytes(finished.protocol));
                earlier.read_bytes += finished.bytes;
            }
        }
        earlier
    }

    /// Returns whether the batch's next write would store large replies to reads in its receipt.
    pub(super) fn has_long_reads(&self) -> bool {
        self.submission.ticket().is_some() && self.earlier.read_bytes >= READ_BYTES_MAX
    }

    /// Returns whether the batch's ticket allows another step.
    pub(super) fn ticket_allows_step(&self) -> bool {
        let read_bytes = || self.finished.iter().map(|finished| finished.bytes).sum::<usize>();
        self.submission.ticket().is_none() || (!self.has_written && read_bytes() < READ_BYTES_MAX)
    }

    /// Returns the receipt for the latest runs of the first `count` requests, or `None` if they
    /// have not written.
    pub(super) fn encode_receipt(&self, count: usize) -> Option<Bytes> {
        let mut ran = self.requests.iter().take(count);
        let last_write = ran.rposition(|request| request.output().has_written)?;

        let mut receipt =
            peer::Receipt { replies: self.earlier.encoded.clone(), ..peer::Receipt::default() };
        for request in self.requests.iter().take(last_write + 1) {
            let output = request.output();
            receipt.replies.push(output.reply.to_bytes(request.protocol));
            receipt.publications.extend_from_slice(&output.report.publications);
        }

        if is_active(Bug::OmitEarlierReads) {
            receipt.replies.iter_mut().take(self.earlier.encoded.len()).for_each(Bytes::clear);
        }
        if receipt.encoded_len() > CONTENT_BYTES_MAX {
            receipt = peer::Receipt { is_too_large: true, ..peer::Receipt::default() };
        }
        Some(receipt.encode_to_vec().into())
    }

    /// Adds the receipt for the first `count` requests to the optimistic `transaction` in which
    /// they have run. If their ticket is rejected, the transaction restarts without them.
    pub(super) fn store_receipt(
        &mut self,
        count: usize,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), Abort> {
        let Some((_, ticket)) = self.ticket() else { return Ok(()) };
        let Some(content) = self.encode_receipt(count) else { return Ok(()) };

        // Watch the key. Otherwise the commit would not notice that the ticket was settled, if the
        // coordinator stalled until that receipt has expired.
        transaction.read(Read::Version { key: ticket.key.clone() })?;

        let store = Write::Receipt { ticket: ticket.clone(), write: ReceiptWrite::Store(content) };
        match Verdict::from_reply(&transaction.write(store)?) {
            Some(Verdict::Valid) => Ok(()),
            Some(verdict) => {
                self.reject_ticket(verdict);
                Err(Abort::Restart)
            }
            None => Err(Abort::Unavailable),
        }
    }

    /// Finds out how many of the first `count` requests have run under the `issued` ticket, and
    /// finishes these. `lost` is the error with which their reply was lost.
    pub(super) async fn settle(
        &mut self,
        mut issued: IssuedTicket<'_>,
        count: usize,
        lost: RequestError,
    ) -> Result<(), StepError> {
        issued.retire_slot();
        let services = self.submission.services.clone();
        let content = services.router.settle(issued.partition, &issued.ticket).await;

        let receipt = content.and_then(|content| peer::Receipt::decode(content).ok());
        let Some(receipt) = receipt.filter(|receipt| !receipt.is_too_large) else {
            return Err(StepError::Failed { count, error: lost });
        };
        if receipt.replies.is_empty() {
            return Err(StepError::ShutOut);
        }

        // The leader may have failed before all nodes had its messages.
        if !receipt.publications.is_empty() {
            for publication in receipt.publications {
                services.messages.publish(publication);
            }
            self.deliveries.push(services.messages.delivered().shared());
        }

        if is_active(Bug::OmitEarlierReads) {
            return self.repeat_omitted_reads(receipt.replies, count).await;
        }
        self.finish_forwarded(receipt.replies, Durations::default(), count)
    }

    /// Implements [`Bug::OmitEarlierReads`].
    async fn repeat_omitted_reads(
        &mut self,
        mut replies: Vec<Bytes>,
        count: usize,
    ) -> Result<(), StepError> {
        let reads = replies.iter().take_while(|reply| reply.is_empty()).count();
        for _ in 0..reads {
            self.run_optimistically(1).await?;
        }
        self.finish_forwarded(replies.split_off(reads), Durations::default(), count)
    }
}
