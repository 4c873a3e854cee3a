//! Decides where a request runs next when it cannot finish where it is
//! (docs/internals/transactions.md).
//!
//! A request starts in its leader's executor, or on a snapshot if it only reads. That is the
//! fastest place, but other requests have to wait for it. A handler that cannot continue only
//! reports an [`Obstacle`]. The run is then rolled back, and [`next_place`] chooses the place for
//! the next run:
//!
//! ```text
//!            slow or declined                  slow                      needs bulk
//!  executor -----------------> shared commit -------> dedicated thread -------------> bulk
//!                                    ^                                                  |
//!                                    +---------------- slow or declined ----------------+
//! ```
//!
//! A forwarded request can also *return to its origin*, the client's node, where it starts again in
//! a shared commit.
//!
//! Every failed run wastes time, so the node remembers which kinds of requests have recently failed
//! in an executor or as bulk scripts. Later requests of those kinds skip that place.

use flin_commands::Scheduling;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::Abort;

use super::request::{Content, LocatedRequest};
use crate::Services;
use crate::transaction::optimistic::Interrupt;
use crate::transaction::submission::Submission;

/// The reason why a request cannot finish where it is running.
#[derive(Clone, Copy, Debug)]
pub(super) enum Obstacle {
    /// The executor cannot run the request, because the request has used up its time slice or needs
    /// another Raft group.
    Declined,
    /// The request would block other requests for too long. Only scripts and large pops have a time
    /// limit.
    Slow { has_time_limit: bool },
    /// The request is too large to win its conflicts as an optimistic transaction.
    NeedsBulk,
    /// The request needs the client's node, or its reply does not fit into a message to that node.
    NeedsOrigin,
}

/// The place where a request runs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// See [`Scheduling::SharedCommit`].
    SharedCommit,
    /// See [`Scheduling::DedicatedThread`].
    DedicatedThread,
    /// See [`Scheduling::Bulk`].
    Bulk,
    /// The client's node, which has forwarded the request to this node.
    Origin,
}

/// Whether a request is a [bulk script](Scheduling::Bulk).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bulk {
    No,
    /// The request runs as an optimistic transaction on its Raft group's leader, so it could move
    /// to that node's executor as a bulk script.
    Possible,
    Yes,
}

/// Returns where a request runs next, after it has met `obstacle` while running with `scheduling`.
pub(super) fn next_place(obstacle: Obstacle, scheduling: Scheduling, is_forwarded: bool) -> Place {
    match (obstacle, scheduling) {
        (Obstacle::NeedsOrigin, _) => Place::Origin,
        (Obstacle::NeedsBulk, _) => Place::Bulk,
        (Obstacle::Declined, _) | (Obstacle::Slow { .. }, Scheduling::Executor) => {
            Place::SharedCommit
        }
        // Without a time limit, the request could take longer than the forwarding node waits.
        (Obstacle::Slow { has_time_limit: false }, _) if is_forwarded => Place::Origin,
        (Obstacle::Slow { .. }, Scheduling::Bulk) => Place::SharedCommit,
        (Obstacle::Slow { .. }, _) => Place::DedicatedThread,
    }
}

impl LocatedRequest {
    /// Sends the request to `place`. Returns the interrupt that rolls back the current run.
    pub(super) fn move_to(&mut self, place: Place, submission: &Submission) -> Interrupt {
        match place {
            Place::SharedCommit => Abort::Declined.into(),
            Place::DedicatedThread => Interrupt::NeedsDedicatedThread,
            Place::Bulk => {
                self.bulk = Bulk::Yes;
                Abort::Restart.into()
            }
            Place::Origin => {
                submission.return_to_origin();
                Abort::Declined.into()
            }
        }
    }

    /// Allows the request to come back to the executor as a bulk script, unless that has recently
    /// failed for its kind. An `EXEC` with scripts never qualifies, because each of its scripts
    /// would get the full time limit.
    pub(super) fn allow_bulk(&mut self, services: &Services, partitioner: &Partitioner) {
        let qualifies = matches!(self.content, Content::Call(_)) || !self.content.has_script();
        if qualifies && !services.failed_bulk.skips(self.content.kind(partitioner)) {
            self.bulk = Bulk::Possible;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Obstacle::{Declined, NeedsBulk, NeedsOrigin};
    use super::Place::{Bulk, DedicatedThread, Origin, SharedCommit};
    use super::*;

    const SLOW_SCRIPT: Obstacle = Obstacle::Slow { has_time_limit: true };
    const LARGE_COPY: Obstacle = Obstacle::Slow { has_time_limit: false };

    #[test]
    fn obstacle_and_scheduling_determine_the_next_place() {
        // The last two columns are the places of a local request and of a forwarded request.
        for (scheduling, obstacle, local, forwarded) in [
            (Scheduling::Executor, Declined, SharedCommit, SharedCommit),
            (Scheduling::Executor, SLOW_SCRIPT, SharedCommit, SharedCommit),
            (Scheduling::Executor, LARGE_COPY, SharedCommit, SharedCommit),
            (Scheduling::SharedCommit, SLOW_SCRIPT, DedicatedThread, DedicatedThread),
            (Scheduling::SharedCommit, LARGE_COPY, DedicatedThread, Origin),
            (Scheduling::DedicatedThread, LARGE_COPY, DedicatedThread, Origin),
            (Scheduling::DedicatedThread, NeedsBulk, Bulk, Bulk),
            (Scheduling::Bulk, Declined, SharedCommit, SharedCommit),
            (Scheduling::Bulk, SLOW_SCRIPT, SharedCommit, SharedCommit),
            (Scheduling::Bulk, LARGE_COPY, SharedCommit, Origin),
        ] {
            let places =
                [false, true].map(|is_forwarded| next_place(obstacle, scheduling, is_forwarded));
            assert_eq!(places, [local, forwarded], "{obstacle:?} in {scheduling:?}");
        }
    }

    #[test]
    fn request_that_needs_its_origin_returns_there_from_every_place() {
        for scheduling in [
            Scheduling::Executor,
            Scheduling::SharedCommit,
            Scheduling::DedicatedThread,
            Scheduling::Bulk,
        ] {
            assert_eq!(next_place(NeedsOrigin, scheduling, true), Origin, "{scheduling:?}");
        }
    }
}
