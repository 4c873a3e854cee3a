//! The errors that abort a migration.

use std::io;

/// The `ACL SETUSER` rules that allow every command that an import sends to Redis.
pub(crate) const ACL_RULES: &str = "~* +@read +ping +info +time +select +psync +replconf \
                                    +function|list +command|getkeys +cluster|nodes +cluster|info";

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// An error that aborts a migration. If the message has a second line, it tells the user what to
/// do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The source and target may be the same server, so the source could be overwritten while it is
    /// being read.
    #[error(
        "source and target may be the same server\ncheck the addresses; from Flin to Flin, use an \
         empty target and no --replace"
    )]
    SameServer,
    /// A server is unreachable or temporarily unable to respond.
    #[error("{address} is not available: {reason}")]
    Unavailable {
        /// The server's address.
        address: String,
        /// The last error.
        reason: String,
    },
    /// A server replied with an error that is not specific to one key.
    #[error("{address} refused: {reason}")]
    Refused {
        /// The server's address.
        address: String,
        /// The server's error message.
        reason: String,
    },
    /// The file cannot be opened or written.
    #[error("cannot use the file: {0}")]
    File(#[source] io::Error),
    /// The temporary file that holds the fingerprints of the copied keys cannot be used.
    #[error("cannot use a temporary file: {0}; set TMPDIR to use another directory")]
    Ledger(#[source] io::Error),
    /// The file or the server's snapshot cannot be read.
    #[error("cannot read the RDB data: {0}")]
    Rdb(#[from] flin_rdb::Error),
    /// The file contains more data after the end of the RDB data.
    #[error(
        "the file continues after its RDB data, as an append-only file does\nstart Redis with it, \
         and import from that server"
    )]
    TrailingData,
    /// The path names the directory of a Redis 7 append-only file, or one of the files in it.
    #[error(
        "this belongs to an append-only file, whose writes are spread over several files\nstart \
         Redis with its directory, and import from that server"
    )]
    AppendOnlyDirectory,
    /// The target already contains data.
    #[error(
        "{0} already has data, so nothing was changed\nif an interrupted import wrote that \
         data, delete it first; otherwise, add --replace to overwrite keys and libraries with the \
         same name"
    )]
    NotEmpty(String),
    /// The target already contains some of the selected keys.
    #[error(
        "{address} already has {key}, so nothing was changed\nthe selected keys must not exist in \
         the target: delete them if an interrupted import wrote them, or else choose another \
         database with --db FROM:TO, or add --replace"
    )]
    SelectionNotEmpty {
        /// The server's address.
        address: String,
        /// One of the keys.
        key: String,
    },
    /// The keys that were taken from a backup cannot be read.
    #[error("cannot read the keys from the backup: {0}")]
    Archive(String),
    /// The selection is invalid, or matches no keys.
    #[error("{0}")]
    Selection(String),
    /// The target has a function library with the same name as one in the source, but with
    /// different code.
    #[error(
        "{address} already has a different library named {name}, so nothing was changed\nadd \
         --replace to overwrite keys and libraries with the same name"
    )]
    OtherLibrary {
        /// The server's address.
        address: String,
        /// The name of the library.
        name: String,
    },
    /// The target is in cluster mode, and would redirect clients.
    #[error(
        "{0} is in cluster mode\nfor Flin, use port 6380; for a Redis Cluster, export to a single \
         Redis, and run `redis-cli --cluster import` from there"
    )]
    ClusterTarget(String),
    /// The server is a Sentinel, which has no data of its own.
    #[error("{address} is a Sentinel, which has no data\nname a primary instead{primaries}")]
    Sentinel {
        /// The server's address.
        address: String,
        /// The primaries that the Sentinel monitors, formatted as the end of the error message.
        primaries: String,
    },
    /// The source may be missing keys or have stale values.
    #[error("{address} may not have all of its data: {reason}")]
    Incomplete {
        /// The server's address.
        address: String,
        /// The reason, and advice for the user.
        reason: String,
    },
    /// The comparison found this many keys that differ, and has reported them.
    #[error(
        "source and target differ in {0} of their keys\nthe lines above name them; check that \
         nothing else is writing to either side and that the target evicts no keys, then copy again"
    )]
    Different(u64),
    /// The source has received writes since the copy began, so the target may lack them.
    #[error(
        "the source received writes during the copy, which the target may lack\nempty the \
         target, and copy again with the source's clients stopped or with --follow; for a trial \
         copy, add --no-compare"
    )]
    SourceWritten,
    /// The source's data changed during an export to a file, which was therefore discarded.
    #[error(
        "the data changed during the export, so no file was written\nstop the cluster's clients \
         and export again; for a file that may lack keys and writes, add --no-compare"
    )]
    ChangedDuringExport,
    /// Keys may have moved between the source's shards.
    #[error(
        "the slots or primaries of the Redis Cluster are changing\nimport when no resharding or \
         failover is in progress"
    )]
    Resharding,
    /// The source does not accept this client as a replica.
    #[error(
        "the source cannot be followed: {0}\nallow PSYNC and REPLCONF, or stop its writers and \
         import without --follow; an import needs: ACL SETUSER NAME {rules}",
        rules = ACL_RULES
    )]
    NoReplication(String),
    /// The target no longer mirrors the source.
    #[error("cannot follow the source any longer: {0}\nremove the imported keys, and import again")]
    Diverged(String),
    /// Another thread has failed. That thread's error is returned to the caller instead of this
    /// one.
    #[error("another part of the migration failed")]
    Aborted,
}
