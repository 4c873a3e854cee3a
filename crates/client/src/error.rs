//! The client's errors, categorized by how an application can respond to them.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use redis::{ErrorKind, RedisError};

/// The result type of every request.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason that a request failed, categorized by what you can do about it. Every error except
/// [`Error::Unknown`] means that nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request was not executed and can be retried later. For ten seconds, no node was
    /// reachable or able to execute it.
    #[error("not done, try again later: {0}")]
    TryLater(String),
    /// A write was sent, but its outcome is unknown. Read the data before you retry.
    #[error("it may have been done or not, read before you try again: {0}")]
    Unknown(String),
    /// The request was not executed because a queue or a disk is full.
    #[error("not done for want of room: {0}")]
    Full(String),
    /// The request was not executed because the key holds a different type.
    #[error("not done, for the key holds something else: {0}")]
    WrongType(String),
    /// The request was not executed because it is invalid. Retrying will not help.
    #[error("refused: {0}")]
    Refused(String),
    /// The password is missing or wrong.
    #[error("not let in, look at the password: {0}")]
    NotLetIn(String),
    /// The address is malformed, does not point to a node's port 6380, or presents an untrusted
    /// certificate.
    #[error("cannot connect to this address: {0}")]
    Address(String),
    /// A shard of the topic was reassigned to another member of the consumer group. Entries that
    /// this member had not committed are redelivered to the new owner. The consumer remains usable.
    #[error(
        "{stream} has gone to another member of the group, which does again what was not committed"
    )]
    ShardLost {
        /// The name of the shard's stream.
        stream: String,
    },
}

impl Error {
    /// Returns whether the same request may succeed if it is sent again shortly.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Error::TryLater(_) | Error::Unknown(_))
    }

    /// Converts an error reply into an `Error`. `docs/reference/commands.md` lists the error codes.
    pub(crate) fn from_reply(error: &RedisError) -> Error {
        let code = error.code().unwrap_or_default();
        let message = format!("{code} {}", error.detail().unwrap_or_default());
        match code {
            "MOVED" | "TRYAGAIN" | "CLUSTERDOWN" | "LOADING" => Error::TryLater(message),
            "UNKNOWNOUTCOME" => Error::Unknown(message),
            "OOM" | "QUEUEFULL" => Error::Full(message),
            "WRONGTYPE" => Error::WrongType(message),
            "NOAUTH" | "WRONGPASS" => Error::NotLetIn(message),
            _ => Error::Refused(message),
        }
    }

    /// Converts a failure to connect into an `Error`.
    pub(crate) fn unreachable(error: &RedisError) -> Error {
        if let Some(refusal) = io_source(error).and_then(flin_tls::explain) {
            return Error::Address(refusal.to_string());
        }
        match error.kind() {
            ErrorKind::AuthenticationFailed => Error::NotLetIn(error.to_string()),
            ErrorKind::Server(_) | ErrorKind::Extension => Error::from_reply(error),
            ErrorKind::InvalidClientConfig => Error::Address(error.to_string()),
            _ => Error::TryLater(error.to_string()),
        }
    }
}

fn io_source(error: &RedisError) -> Option<&io::Error> {
    error.source()?.downcast_ref::<Arc<dyn StdError + Send + Sync>>()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use redis::make_extension_error;

    use super::*;

    #[test]
    fn only_requests_that_were_not_executed_are_retryable() {
        let from_reply =
            |code: &str| Error::from_reply(&make_extension_error(code.into(), Some("x".into())));
        for code in ["MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING"] {
            assert_eq!(from_reply(code), Error::TryLater(format!("{code} x")));
        }
        assert_eq!(from_reply("UNKNOWNOUTCOME"), Error::Unknown("UNKNOWNOUTCOME x".into()));
        assert_eq!(from_reply("OOM"), Error::Full("OOM x".into()));
        assert_eq!(from_reply("NOGROUP"), Error::Refused("NOGROUP x".into()));
    }
}
