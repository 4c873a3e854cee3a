//! Lets blocking commands that find data share the commit of their pipeline.
//!
//! A blocking command that has to wait must be alone in its pipeline: the earlier replies must not
//! wait for it, and the later requests must run with the permissions that the client has after the
//! wait. Whether it has to wait is only known on the leader, so the command first joins the request
//! batch as an *attempt*:
//!
//! ```text
//! pipeline 1   SET a 1   BLPOP x 0   BLPOP y 0   SET b 2
//!              OK        "job"       declined    not run
//! pipeline 2                         waits
//! pipeline 3                                     OK
//! ```
//!
//! An attempt either finds data, or is declined and has no effect. The pipeline then
//! [ends](Pipeline::declined) before the attempt, and the connection submits it again, along with
//! the requests behind it. This time, the command runs as a [procedure](crate::procedure).
//!
//! Idle workers would pay for a declined attempt with every command. After a declined attempt, a
//! connection therefore makes no more attempts until a procedure finds data without waiting.

use flin_commands::procedure::QueueAction;
use flin_commands::{Call, CommandCategory, Flag, Procedure};
use flin_storage::ids::FeatureLevel;

use super::Pipeline;
use crate::batch::location::Location;

/// The bounds on the number of requests from a pipeline's first attempt to its end. All these
/// requests may have to be submitted again, so the limit only grows while the attempts succeed.
const WINDOW_MIN: usize = 16;
const WINDOW_MAX: usize = 1_024;

/// A connection's limit on the number of requests from a pipeline's first attempt to its end.
#[derive(Clone, Copy)]
pub(super) struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Window(WINDOW_MAX)
    }
}

impl Window {
    /// Prevents attempts, because one has been declined.
    pub(super) fn close(&mut self) {
        self.0 = 0;
    }

    /// Allows more requests, because blocking commands have found data.
    pub(super) fn widen(&mut self) {
        self.0 = (4 * self.0).clamp(WINDOW_MIN, WINDOW_MAX);
    }
}

impl Pipeline {
    /// Returns whether `call` would run as a procedure that may wait. Such a call should start its
    /// own pipeline.
    pub fn would_wait(&self, call: &Call) -> bool {
        if !call.command.has(Flag::Blocking) {
            return false;
        }

        // Commands on queues make no attempts.
        let location = Location::of_keys(&self.topology, |visit| call.each_key(visit));
        if call.command.category != CommandCategory::Queue && self.allows_attempt(&location) {
            return false;
        }

        match call.procedure(&self.topology.partitioner) {
            Ok(Some(Procedure::Wait(_))) => true,
            Ok(Some(Procedure::Queue(_, QueueAction::Take(_, wait)))) => !wait.is_zero(),
            _ => false,
        }
    }

    /// Returns the position of the pipeline's first attempt. The connection must be able to submit
    /// the requests from there on again.
    pub fn first_attempt(&self) -> Option<usize> {
        self.first_attempt
    }

    /// Returns the position of the attempt that was declined, after the pipeline has run. Neither
    /// that request nor any later one has run or has a reply.
    pub fn declined(&self) -> Option<usize> {
        self.declined
    }

    /// Returns whether a blocking command at `location` may join the request batch. A leader below
    /// level 6 may run 0.5.0, which would answer it without waiting.
    pub(super) fn allows_attempt(&self, location: &Location) -> bool {
        self.makes_attempts
            && self.history.window.0 > 0
            && location.group.is_some()
            && self.topology.allows(FeatureLevel::SIXTH)
    }

    /// Returns whether no more requests may follow the pipeline's first attempt.
    pub(super) fn is_window_full(&self) -> bool {
        self.first_attempt.is_some_and(|first| self.len() - first >= self.history.window.0)
    }
}
