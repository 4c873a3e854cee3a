//! Backup errors, classified by whether a retry can help.

use std::fmt::Display;

use flin_storage::engine::EngineError;
use flin_storage::ids::{LogIndex, PartitionId};

/// The result type used throughout this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a backup could not be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store could not be reached, or did not answer, or reported that it is overloaded.
    #[error("cannot {act}: {reason}")]
    Outage {
        /// The action that was attempted.
        act: String,
        /// The last sign of the outage.
        reason: String,
    },
    /// The store failed in any other way, which a wrong setting may have caused.
    #[error("cannot {act}: {reason}")]
    Storage {
        /// The action that was attempted.
        act: String,
        /// The reason why the action failed.
        reason: String,
    },
    /// The store's bucket does not exist, although it may still be created.
    #[error("{0}")]
    MissingBucket(String),
    /// The scratch directory cannot be used.
    #[error("cannot create a scratch folder: {0}")]
    Scratch(std::io::Error),
    /// The engine that is being backed up, or the engine in the scratch directory, failed.
    #[error("cannot {}: {}", .0.act, .0.source)]
    Engine(EngineError),
    /// The cluster cannot serve the request at the moment.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster or the store rejected the credentials. This process cannot make further
    /// progress, but a process with different credentials may. A later process may also succeed,
    /// because a changed password takes a while to reach all nodes.
    #[error("{0}")]
    Denied(String),
    /// The nodes have discarded log entries that were not copied yet, or their history has diverged
    /// from the copy.
    #[error("the log of partition {0} cannot be continued: {1}")]
    Gap(PartitionId, String),
    /// [`crate::Progress::cancel`] was called.
    #[error("interrupted")]
    Cancelled,
    /// An object is missing or corrupted.
    #[error("the backup is damaged: {object}: {what}")]
    Damaged {
        /// The object's name.
        object: String,
        /// A description of the problem.
        what: String,
    },
    /// Replaying a log section that contains a `Prepare` did not produce the digest that the leader
    /// logged for that section.
    #[error(
        "entry {index} of partition {partition} gives another result than it did in the cluster, \
         so the restore could lose a transaction: restore a time before {time}, or another \
         backup, or use the version of Flin that wrote the log"
    )]
    ReplayDiffers {
        /// The affected partition.
        partition: PartitionId,
        /// The index of the section.
        index: LogIndex,
        /// The time at which the section was proposed, in RFC 3339 format.
        time: String,
    },
    /// Replaying a log section on a standby did not produce the logged digest, which leaves the
    /// standby's partitions without a common point in time.
    #[error(
        "partition {0} of the standby computed a different result from the source, so the standby \
         cannot be promoted: take a full backup, from which the standby starts over, or restore an \
         earlier time into another cluster"
    )]
    StandbyDiverged(PartitionId),
    /// The archive is intact, but has no log that continues from a standby's data.
    #[error("{0}")]
    Discontinued(String),
    /// The key is wrong or missing, or was given for an unencrypted backup.
    #[error("{0}")]
    Key(String),
    /// The named backup uses a different key from the running archiver, so the archiver's key may
    /// be outdated.
    #[error(
        "the new backup {0} is not encrypted with this archive's key: restart the archive with the \
         current passphrase"
    )]
    KeyChanged(String),
    /// The request is not valid for this store or cluster.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Returns whether the same request may succeed if it is retried later.
    pub fn is_transient(&self) -> bool {
        !matches!(
            self,
            Error::Damaged { .. }
                | Error::ReplayDiffers { .. }
                | Error::StandbyDiverged(_)
                | Error::Discontinued(_)
                | Error::Key(_)
                | Error::KeyChanged(_)
                | Error::Refused(_)
        )
    }

    /// Returns whether the error means that the archive cannot bring a standby any further,
    /// whatever the user corrects.
    pub fn ends_archive(&self) -> bool {
        matches!(self, Error::Damaged { .. } | Error::Discontinued(_))
    }

    pub(crate) fn storage(act: impl Display, reason: impl Display) -> Error {
        Error::Storage { act: act.to_string(), reason: reason.to_string() }
    }

    pub(crate) fn outage(act: impl Display, reason: impl Display) -> Error {
        Error::Outage { act: act.to_string(), reason: reason.to_string() }
    }

    pub(crate) fn damaged(object: impl Display, what: impl Display) -> Error {
        Error::Damaged { object: object.to_string(), what: what.to_string() }
    }
}

impl From<EngineError> for Error {
    fn from(error: EngineError) -> Error {
        Error::Engine(error)
    }
}
