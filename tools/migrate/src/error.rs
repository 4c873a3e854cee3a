//! Why a migration ends early.

use std::io;

/// Why a migration ends early. A second line of the message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The source could be overwritten while it is read.
    #[error(
        "source and target may be the same server\ncheck the addresses; from Flin to Flin, use an empty target and no --replace"
    )]
    SameServer,
    /// A server cannot be reached or cannot answer now.
    #[error("{address} is not available: {reason}")]
    Unavailable {
        /// The server.
        address: String,
        /// The last error.
        reason: String,
    },
    /// A server replied with an error that concerns more than one key.
    #[error("{address} refused: {reason}")]
    Refused {
        /// The server.
        address: String,
        /// Its reply.
        reason: String,
    },
    /// The file cannot be opened or written.
    #[error("cannot use the file: {0}")]
    File(#[source] io::Error),
    /// The file, or the snapshot of a server, cannot be read.
    #[error("cannot read the RDB data: {0}")]
    Rdb(#[from] flin_rdb::Error),
    /// There is more after the end of the RDB data.
    #[error(
        "the file continues after its RDB data, as an append-only file does\nstart Redis with it, and import from that server"
    )]
    TrailingData,
    /// The target has data.
    #[error(
        "{0} already has data, and nothing was changed\nadd --replace to overwrite what has the same name"
    )]
    NotEmpty(String),
    /// The target redirects clients.
    #[error(
        "{0} is in cluster mode\nof Flin use the port 6380; for a Redis Cluster export to a single Redis, and run `redis-cli --cluster import` from there"
    )]
    ClusterTarget(String),
    /// Keys may have moved between the shards of the source.
    #[error(
        "the slots or primaries of the Redis Cluster are changing\nimport when no resharding or failover is in progress"
    )]
    Resharding,
    /// The source does not replicate to us.
    #[error(
        "the source cannot be followed: {0}\nallow PSYNC and REPLCONF, or stop its writers and import without --follow"
    )]
    NoReplication(String),
    /// The target no longer mirrors the source.
    #[error("cannot follow the source any longer: {0}\nremove the imported keys, and import again")]
    Diverged(String),
    /// Another thread has failed, whose error is returned in place of this one.
    #[error("another part of the migration failed")]
    Aborted,
}

/// The error that has caused the others.
pub(crate) fn root_cause(
    results: impl IntoIterator<Item = Result<(), Error>>,
) -> Result<(), Error> {
    let errors = results.into_iter().filter_map(Result::err);
    errors.min_by_key(|error| matches!(error, Error::Aborted)).map_or(Ok(()), Err)
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn join<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
