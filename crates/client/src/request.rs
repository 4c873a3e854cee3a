//! Describes requests, including whether they can be retried when a reply is lost.

use std::time::Duration;

use redis::cluster_routing::Slot;
use redis::{Arg, Cmd, ToRedisArgs};

/// The maximum time that a single blocking request waits. Longer waits are split into several
/// requests, so that the client notices a dead node.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(10);

/// A command together with its routing information and retry policy.
pub(crate) struct Request {
    pub(crate) name: &'static str,
    pub(crate) command: Cmd,
    /// The slot of the command's key. `None` if there is no key and any node can serve the command.
    pub(crate) slot: Option<Slot>,
    pub(crate) effect: Effect,
    /// How long the node may block before it replies.
    pub(crate) wait: Duration,
}

/// A command's effect on the data, which determines whether it can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    ReadOnly,
    /// Repeating the command has no further effect, so it is retried even when a reply is merely
    /// slow.
    Idempotent,
    /// Repeating the command is harmless but has a cost, so it is retried only when the connection
    /// is lost.
    Repeatable,
    NotIdempotent,
}

impl Request {
    /// Creates a request that any node can serve.
    pub(crate) fn new(name: &'static str, effect: Effect) -> Request {
        Request { name, command: redis::cmd(name), slot: None, effect, wait: Duration::ZERO }
    }

    /// Creates a request for a single key.
    pub(crate) fn for_key(name: &'static str, key: &[u8], effect: Effect) -> Request {
        Request { slot: Some(Slot::for_key(key)), ..Request::new(name, effect) }.arg(key)
    }

    /// Returns a copy of this request that targets a different key.
    pub(crate) fn about(&self, key: &[u8]) -> Request {
        let mut request = Request::for_key(self.name, key, self.effect);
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

    /// Appends an option's name and value, unless `value` is `None`.
    pub(crate) fn option(self, name: &str, value: Option<impl ToRedisArgs>) -> Request {
        match value {
            Some(value) => self.arg(name).arg(value),
            None => self,
        }
    }

    /// Turns this into a blocking request, passing `wait` as the option `name`.
    pub(crate) fn waiting(self, name: &str, wait: Duration) -> Request {
        Request { wait, ..self.arg(name).arg(ms(wait)) }
    }
}

/// Converts a duration to milliseconds, rounding up so that a short duration does not become zero.
pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
