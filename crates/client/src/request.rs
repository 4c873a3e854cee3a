//! Describes requests, including whether they can be retried when a reply is lost.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::cluster_routing::Slot;
use redis::{Arg, Cmd, ToRedisArgs};

/// The maximum time that a single blocking request waits. Longer waits are split into several
/// requests, so that the client notices a dead node.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(10);

/// The longest duration that the client adds to a point in time. Longer ones could overflow.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// A command together with its routing information and retry policy.
pub(crate) struct Request {
    pub(crate) name: &'static str,
    pub(crate) command: Cmd,
    /// The slot of the command's key. `None` if there is no key and any node can serve the command.
    pub(crate) slot: Option<Slot>,
    pub(crate) effect: Effect,
    /// How long the node may block before it replies.
    pub(crate) wait: Duration,
    /// Whether the reply is an array in which an error only concerns one element.
    pub(crate) has_partial_errors: bool,
    /// Whether an attempt has ended with an unknown outcome.
    was_unanswered: AtomicBool,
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
        Request {
            name,
            command: redis::cmd(name),
            slot: None,
            effect,
            wait: Duration::ZERO,
            has_partial_errors: false,
            was_unanswered: AtomicBool::new(false),
        }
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

    /// Leaves errors that are nested in the reply to the caller, instead of failing the request.
    pub(crate) fn with_partial_errors(self) -> Request {
        Request { has_partial_errors: true, ..self }
    }

    /// Returns the total size of the arguments in bytes.
    pub(crate) fn size(&self) -> usize {
        let size =
            |argument| if let Arg::Simple(bytes) = argument { <[u8]>::len(bytes) } else { 0 };
        self.command.args_iter().map(size).sum()
    }

    pub(crate) fn mark_unanswered(&self) {
        self.was_unanswered.store(true, Ordering::Relaxed);
    }

    /// Returns whether an earlier attempt may have been executed. If so, the reply may only
    /// describe what that attempt left to do.
    pub(crate) fn was_unanswered(&self) -> bool {
        self.was_unanswered.load(Ordering::Relaxed)
    }
}

/// Converts a duration to milliseconds, rounding up so that a short duration does not become zero.
pub(crate) fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
