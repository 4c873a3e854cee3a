//! Charges a batch's replies to the [client memory](crate::client_memory).
//!
//! The size of a reply is only known once its request has run. If the replies to reads do not fit,
//! they are dropped, and the reads return to the batch. So does a write that was rolled back
//! because its reply did not fit. The batch then waits for that much memory, and runs them again.

use std::mem;
use std::time::Duration;

use flin_groups::routing::requests::RequestError;

use super::request::LocatedRequest;
use super::{ClientReply, FinishedRequest, RequestBatch};
use crate::client_memory::{Line, MemoryReservation};
use crate::errors;

/// The size up to which the replies of a step are accepted even if memory is exhausted.
pub(super) const FREE_REPLY_BYTES: usize = 16 << 10;

/// The replies that have not been charged yet.
#[derive(Default)]
pub(super) struct UnchargedReplies {
    bytes: usize,
    /// The last finished requests, as far as they can run again, and the size of their replies.
    repeatable: Vec<LocatedRequest>,
    repeatable_bytes: usize,
    /// The memory that has been reserved for them in advance.
    credit_bytes: u64,
}

impl UnchargedReplies {
    /// Returns whether the last finished request was rolled back, and therefore has to run again.
    pub(super) fn must_repeat(&self) -> bool {
        self.repeatable.last().is_some_and(|request| request.refused_reply_bytes.is_some())
    }
}

impl RequestBatch {
    /// Records the `reply` of a request that has been removed from the batch.
    pub(super) fn finish(&mut self, request: LocatedRequest, reply: ClientReply, bytes: usize) {
        self.pushed.remember(&request, &self.submission);
        self.finished.push(FinishedRequest::of(&request, reply, bytes));

        let uncharged = &mut self.uncharged;
        let bytes = request.refused_reply_bytes.unwrap_or(bytes);
        uncharged.bytes += bytes;

        let was_refused = request.refused_reply_bytes.is_some();
        if was_refused || (request.only_reads && uncharged.bytes > FREE_REPLY_BYTES) {
            uncharged.repeatable.push(request);
            uncharged.repeatable_bytes += bytes;
        } else if !uncharged.repeatable.is_empty() {
            uncharged.repeatable.clear();
            uncharged.repeatable_bytes = 0;
        }
    }

    /// Charges the new replies to the client's `reservation`. A write has already taken effect, so
    /// the replies up to it are charged regardless of the limit.
    ///
    /// If requests have returned to the batch, this returns the memory that they need.
    pub(super) fn charge_replies(&mut self, reservation: &MemoryReservation) -> Option<u64> {
        let must_repeat = self.uncharged.must_repeat();
        let UnchargedReplies { bytes, repeatable, repeatable_bytes, credit_bytes } =
            mem::take(&mut self.uncharged);
        if credit_bytes > 0 {
            self.submission.set_has_reply_memory(false);
        }

        let total = reservation.bytes().saturating_sub(credit_bytes) + bytes as u64;
        let is_final = repeatable.is_empty() || self.stopped_at.is_some();
        if is_final && !must_repeat {
            reservation.resize(total);
            return None;
        }
        if !must_repeat && reservation.resize_if_free(total) {
            return None;
        }

        reservation.resize(total - repeatable_bytes as u64);
        self.finished.truncate(self.finished.len() - repeatable.len());
        for request in repeatable.iter().rev() {
            self.requests.push_front(request.duplicate());
        }
        self.has_to_wait = false;
        Some(repeatable_bytes as u64)
    }

    /// Waits until `bytes` have been reserved for the next replies. If that takes longer than
    /// `limit`, the first request fails.
    pub(super) async fn reserve_replies(
        &mut self,
        bytes: u64,
        reservation: &MemoryReservation,
        limit: Duration,
    ) {
        let services = self.submission.services.clone();
        match reservation.grow_in_turn(Line::Replies, bytes, &*services.clock, limit).await {
            Ok(()) => {
                self.uncharged.credit_bytes += bytes;
                self.submission.set_has_reply_memory(true);
            }
            Err(exhausted) => {
                let reply = match self.requests[0].content.is_charged() {
                    true => ClientReply::Value(errors::exhausted(exhausted)),
                    false => ClientReply::Typed(Err(RequestError::TryLater(exhausted.to_string()))),
                };
                self.fail_first(reply);
            }
        }
    }

    /// Returns whether memory has been reserved for the next replies.
    pub(super) fn has_reply_credit(&self) -> bool {
        self.uncharged.credit_bytes > 0
    }
}
