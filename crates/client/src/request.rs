//! A request, and whether it may be sent again when the answer is lost.

use std::time::Duration;

use redis::cluster_routing::Slot;
use redis::{Arg, Cmd, ToRedisArgs};

/// The longest that one blocking request waits. Longer waits are several requests, so that a dead
/// node is noticed.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(10);

/// A command with its routing and its retry policy.
pub(crate) struct Request {
    pub(crate) name: &'static str,
    pub(crate) command: Cmd,
    /// The slot of its key; without a key any node can answer.
    pub(crate) slot: Option<Slot>,
    pub(crate) effect: Effect,
    /// How long the node may wait before it answers.
    pub(crate) wait: Duration,
}

/// What a command changes, which decides whether it is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    ReadOnly,
    /// Repeating it changes nothing, so it is sent again when an answer takes long.
    Idempotent,
    /// Repeating it does no harm but has a cost, so it is sent again only when the connection is
    /// lost.
    Repeatable,
    NotIdempotent,
}

impl Request {
    /// A command that any node answers alike.
    pub(crate) fn new(name: &'static str, effect: Effect) -> Request {
        Request { name, command: redis::cmd(name), slot: None, effect, wait: Duration::ZERO }
    }

    /// A command about one key.
    pub(crate) fn of_key(name: &'static str, key: &[u8], effect: Effect) -> Request {
        Request { slot: Some(Slot::for_key(key)), ..Request::new(name, effect) }.arg(key)
    }

    /// The same about another key.
    pub(crate) fn about(&self, key: &[u8]) -> Request {
        let mut request = Request::of_key(self.name, key, self.effect);
        for argument in self.command.args_iter().skip(2) {
            if let Arg::Simple(argument) = argument {
                request.command.arg(argument);
            }
        }
        Request { wait: self.wait, ..request }
    }

    pub(crate) fn arg(mut self, argument: impl ToRedisArgs) -> Request {
        self.command.arg(argument);
        self
    }

    /// Adds a name and its value, if there is one.
    pub(crate) fn option(self, name: &str, value: Option<impl ToRedisArgs>) -> Request {
        match value {
            Some(value) => self.arg(name).arg(value),
            None => self,
        }
    }

    /// Makes it a blocking request.
    pub(crate) fn waiting(self, name: &str, wait: Duration) -> Request {
        Request { wait, ..self.arg(name).arg(ms(wait)) }
    }
}

/// Milliseconds, rounded up so that a short time does not become zero.
pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
