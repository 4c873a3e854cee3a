//! Errors, by whether another attempt can help.

use std::fmt::Display;

use flin_storage::engine::EngineError;
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId};

/// The result of everything in this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a backup could not be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store or a disk failed.
    #[error("cannot {act}: {reason}")]
    Storage {
        /// What was attempted.
        act: String,
        /// Why it failed.
        reason: String,
    },
    /// The engine that is backed up has failed.
    #[error("cannot {}: {}", .0.act, .0.source)]
    Engine(EngineError),
    /// The cluster cannot do it now.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster or the store refuses the credentials. This process will not get further; one
    /// with other credentials may, and so may a later one, because a changed password takes a while
    /// to reach all nodes.
    #[error("{0}")]
    Denied(String),
    /// The nodes have dropped log entries that were not copied yet, or have another history.
    #[error(
        "the nodes no longer have the log of partition {0}: the store was too slow for their log \
         budget, or the partition was recovered or rolled back"
    )]
    Gap(PartitionId),
    /// The log of a backup cannot be continued, because versions that can read its manifest could
    /// not read the new entries.
    #[error("the cluster's feature level has risen to {0} since its last backup")]
    LevelRaised(FeatureLevel),
    /// [`crate::Progress::cancel`] was called.
    #[error("interrupted")]
    Cancelled,
    /// An object is missing, or is not as it was written.
    #[error("the backup is damaged: {object}: {what}")]
    Damaged {
        /// Its name.
        object: String,
        /// What is wrong.
        what: String,
    },
    /// A section with a `Prepare` has not given the digest that its leader has logged.
    #[error(
        "entry {index} of partition {partition} gives another result than it did in the cluster, \
         so the restore could lose a transaction: restore a time before {time}, or another \
         backup, or use the version of Flin that wrote the log"
    )]
    ReplayDiffers {
        /// The partition.
        partition: PartitionId,
        /// The index of the section.
        index: LogIndex,
        /// When it was proposed, in the form of RFC 3339.
        time: String,
    },
    /// The same in a standby, whose partitions are then at no common moment.
    #[error(
        "partition {0} of the standby has computed another result than the source, so the standby \
         cannot be promoted: make a full backup, with which it begins again, or restore an earlier \
         time into another cluster"
    )]
    StandbyDiverged(PartitionId),
    /// The key is wrong, missing, or given for a backup without encryption.
    #[error("{0}")]
    Key(String),
    /// This backup has another key than the running archiver, whose key may therefore be outdated.
    #[error(
        "the new backup {0} does not have the key of this archive: start the archive again with \
         the current passphrase"
    )]
    KeyChanged(String),
    /// The request does not fit the store or the cluster.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        !matches!(
            self,
            Error::Damaged { .. }
                | Error::ReplayDiffers { .. }
                | Error::StandbyDiverged(_)
                | Error::Key(_)
                | Error::KeyChanged(_)
                | Error::Refused(_)
        )
    }

    pub(crate) fn storage(act: impl Display, reason: impl Display) -> Error {
        Error::Storage { act: act.to_string(), reason: reason.to_string() }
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
