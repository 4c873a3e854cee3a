//! Checks that pipelines on many connections behave as if one sequential Redis server ran them.
//!
//! The checker searches for one order of all commands in which:
//!
//! - the commands of a pipeline keep their order;
//! - a command that was answered precedes every pipeline that was sent after the answer;
//! - each command that was answered runs once, atomically, and gives its reply;
//! - no other command runs, unless its pipeline ends with an unknown outcome.
//!
//! A connection sends its next pipeline after the replies to the previous one, so the timestamps
//! already imply the connection's order.
//!
//! `TRYAGAIN` and `UNKNOWNOUTCOME` close the connection, and differ in what may still run:
//!
//! ```text
//! SET a   SET b            SET c   SET d
//! OK      TRYAGAIN         -       -        a has run, and nothing else ever runs
//! OK      UNKNOWNOUTCOME   -       -        a has run, and then nothing, b, b c, or b c d
//! ```
//!
//! In the second case, the commands may run at any time, even after the connection has closed.
//!
//! The search is exponential in the number of concurrent pipelines, and a history cannot be divided
//! by key. Recorders should therefore produce many short histories, each with keys of its own.

mod model;
mod search;

use std::fmt;

pub use self::model::{Command, Key, Reply};
use self::search::{Sequence, search};

/// The commands that a client sent together, each with its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pipeline {
    /// The time at which the client sent the commands.
    pub from_us: u64,
    /// The time at which the client had all responses. It is ignored if no command has a reply.
    pub to_us: u64,
    /// The commands, in order.
    pub calls: Vec<(Command, Response)>,
}

/// What a client has learned about a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The command has run.
    Reply(Reply),
    /// The command had no effect, and the connection stayed open, as after `NOSCRIPT`.
    Refused,
    /// The command had no effect, and the connection was closed.
    TryAgain,
    /// The outcome is unknown, and the connection was closed or has broken.
    Unknown,
}

/// The reason why a history did not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A command has a reply although an earlier command had closed the connection.
    #[error("pipeline {pipeline} continued behind a failure")]
    ContinuedBehindFailure {
        /// The pipeline's position in the history.
        pipeline: usize,
    },
    /// No order of the commands gives all replies.
    #[error("no order explains more than {explained} of the {replies} replies")]
    NoOrder {
        /// The largest number of replies that an order has explained.
        explained: usize,
        /// The number of replies in the history.
        replies: usize,
    },
    /// The search has exceeded its budget. The history may be right or wrong.
    #[error("the search has exceeded its budget")]
    Undecided,
}

/// Checks a history whose keys are absent at the start. The search visits at most `states_max`
/// states.
///
/// # Errors
/// Returns why the history is wrong, or [`Failure::Undecided`].
pub fn check(history: &[Pipeline], states_max: usize) -> Result<(), Failure> {
    let mut sequences = Vec::new();
    for (position, pipeline) in history.iter().enumerate() {
        if pipeline.behind_failure().iter().any(|(_, reply)| matches!(reply, Response::Reply(_))) {
            return Err(Failure::ContinuedBehindFailure { pipeline: position });
        }
        sequences.push(Sequence::new(pipeline));
    }

    search(&sequences, states_max)
}

impl Pipeline {
    /// Returns the position of the command that closed the connection, if there is one.
    pub fn failure(&self) -> Option<usize> {
        let mut responses = self.calls.iter().map(|(_, response)| response);
        responses.position(|response| matches!(response, Response::TryAgain | Response::Unknown))
    }

    /// Returns the commands behind the command that closed the connection.
    pub fn behind_failure(&self) -> &[(Command, Response)] {
        match self.failure() {
            Some(position) => &self.calls[position + 1..],
            None => &[],
        }
    }
}

impl fmt::Display for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "from {} to {} us", self.from_us, self.to_us)?;
        for (command, response) in &self.calls {
            match response {
                Response::Reply(reply) => write!(f, "\n  {command:?} -> {reply:?}")?,
                failure => write!(f, "\n  {command:?} -> {failure:?}")?,
            }
        }
        Ok(())
    }
}
