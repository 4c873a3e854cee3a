//! The errors, split by what a program can do about them.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use redis::{ErrorKind, RedisError};

/// The result of every request.
pub type Result<T> = std::result::Result<T, Error>;

/// What went wrong, split by what you can do about it. After every error but [`Error::Unknown`]
/// nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Not executed: try again later. No node could be reached, or none could do it, for ten
    /// seconds.
    #[error("not done, try again later: {0}")]
    TryLater(String),
    /// A write was sent and its outcome is unknown: read before you try again.
    #[error("it may have been done or not, read before you try again: {0}")]
    Unknown(String),
    /// Not executed: a queue or a disk is full.
    #[error("not done for want of room: {0}")]
    Full(String),
    /// Not executed: the key holds another type.
    #[error("not done, for the key holds something else: {0}")]
    WrongType(String),
    /// Not executed: the request itself is wrong, and trying again does not help.
    #[error("refused: {0}")]
    Refused(String),
    /// The password is missing or wrong.
    #[error("not let in, look at the password: {0}")]
    NotLetIn(String),
    /// The address is malformed, is not port 6380 of a node, or its certificate is not trusted.
    #[error("cannot connect to this address: {0}")]
    Address(String),
    /// A shard of a topic was given to another member of the group, which receives again what was
    /// not committed here. The consumer can go on.
    #[error(
        "{stream} has gone to another member of the group, which does again what was not committed"
    )]
    ShardLost {
        /// The stream that the shard is.
        stream: String,
    },
}

impl Error {
    /// The error for an error reply. `docs/reference/commands.md` has the table.
    pub(crate) fn from_reply(error: &RedisError) -> Error {
        let code = error.code().unwrap_or_default();
        let words = format!("{code} {}", error.detail().unwrap_or_default());
        match code {
            "MOVED" | "TRYAGAIN" | "CLUSTERDOWN" | "LOADING" => Error::TryLater(words),
            "UNKNOWNOUTCOME" => Error::Unknown(words),
            "OOM" | "QUEUEFULL" => Error::Full(words),
            "WRONGTYPE" => Error::WrongType(words),
            "NOAUTH" | "WRONGPASS" => Error::NotLetIn(words),
            _ => Error::Refused(words),
        }
    }

    /// Why there is no connection.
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
    fn only_requests_that_were_not_executed_are_to_be_retried() {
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
