//! Measures how long each request runs, and reports that time to the request's client.
//!
//! The node that runs a request measures it. A leader appends the times to its replies, because
//! only the client's node knows the client.

use bytes::{Buf as _, Bytes};
use flin_commands::Scheduling;
use flin_data::operation::Reply;
use flin_data::transaction::Transaction;

use super::request::{Content, LocatedRequest};
use super::{FinishedRequest, RequestBatch};
use crate::Executed;
use crate::transaction::optimistic::Interrupt;

/// The end of a batch's latest run. The run of the next request starts right then, which saves one
/// of two clock readings.
#[derive(Clone, Copy)]
pub(super) struct LatestRun {
    position: usize,
    ended_us: u64,
}

impl RequestBatch {
    /// Runs the request at `position` once, and returns the approximate size of its reply.
    pub(super) fn run_timed(
        &mut self,
        position: usize,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Interrupt> {
        let clock = &self.submission.services.clock;
        let began_us = match self.latest_run {
            Some(run)
                if run.position + 1 == position && scheduling != Scheduling::DedicatedThread =>
            {
                run.ended_us
            }
            _ => clock.stopwatch_us(),
        };

        let request = &mut self.requests[position];
        let result =
            request.run(transaction, scheduling, &self.submission, &self.topology.partitioner);

        let ended_us = clock.stopwatch_us();
        let duration_us = u32::try_from(ended_us.saturating_sub(began_us)).unwrap_or(u32::MAX);
        request.duration_us = request.duration_us.saturating_add(duration_us);
        self.latest_run = Some(LatestRun { position, ended_us });
        result
    }

    /// Reports a finished `request` to its client, if that is connected to this node.
    pub(super) fn observe(&self, request: &LocatedRequest, duration_us: u32) {
        let Some(caller) = self.submission.caller() else { return };
        match &request.content {
            Content::Call(call) => caller.observe(call.into(), duration_us),
            Content::Exec(exec) => caller.observe(Executed::Exec(exec), duration_us),
            Content::Typed(_) => {}
        }
    }
}

/// The times of the requests that a leader has answered, in the order of its replies.
#[derive(Default)]
pub(super) struct Durations(Bytes);

impl Durations {
    pub(super) fn encode(finished: &[FinishedRequest]) -> Reply {
        let mut encoded = Vec::with_capacity(finished.len() * size_of::<u32>());
        for request in finished {
            encoded.extend(request.duration_us.to_le_bytes());
        }
        Reply::Bytes(encoded.into())
    }

    /// Removes the times from the end of a leader's `replies`.
    pub(super) fn take_from(replies: &mut Vec<Reply>) -> Self {
        Durations(replies.pop().and_then(|last| last.parse().ok()).unwrap_or_default())
    }

    /// Returns the time of the next request, or 0 if it is unknown.
    pub(super) fn next_us(&mut self) -> u32 {
        self.0.try_get_u32_le().unwrap_or(0)
    }
}
