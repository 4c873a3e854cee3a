//! Errors, by what the caller can do about them.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use flin_data::operation::Refusal;
use flin_engine::data_dir::DataDirError;
use flin_storage::engine::EngineError;
use flin_storage::log::LogError;

/// The cause of an error, with its own causes.
pub type Cause = Arc<dyn std::error::Error + Send + Sync>;

/// The result of all operations of a database.
pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation failed. The variants differ in what the caller can do.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is invalid: for example, a limit is exceeded, or a counter is not a number.
    /// Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Try again later: the database is open already, or the disk is full. Nothing was changed.
    #[error(transparent)]
    TryLater(Cause),
    /// The directory has other files, or its database is damaged. Choose another directory, or
    /// restore this one. The message says what was found. If it names a key, only that value is damaged.
    #[error(transparent)]
    Unusable(Cause),
    /// The disk failed. Drop every handle and open the database again: all acknowledged writes are
    /// there then, and a write that returned this error may be.
    #[error(transparent)]
    Stopped(Cause),
}

impl Error {
    /// The error of an open database that cannot be used any more.
    pub(crate) fn stopped(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Stopped(Arc::from(error.into()))
    }

    /// The error of a database that cannot be opened.
    pub(crate) fn unusable(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Unusable(Arc::from(error.into()))
    }

    /// The error of an operation that can be tried again.
    pub(crate) fn try_later(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::TryLater(Arc::from(error.into()))
    }

    /// Converts an error of the log while the database is opened.
    pub(crate) fn of_opened_log(error: LogError) -> Error {
        match &error {
            LogError::Disk { source, .. } if source.kind() == ErrorKind::StorageFull => {
                Error::try_later(error)
            }
            _ => Error::unusable(error),
        }
    }

    /// Converts an error of the engine while the database is opened.
    pub(crate) fn of_opened_engine(error: EngineError) -> Error {
        if is_damage(&error) { Error::unusable(Damaged(error)) } else { Error::unusable(error) }
    }

    /// Converts an error of a read.
    pub(crate) fn of_read(error: EngineError) -> Error {
        if is_damage(&error) { Error::unusable(DamagedValue(error)) } else { error.into() }
    }
}

fn is_damage(error: &EngineError) -> bool {
    error.source.downcast_ref().map(io::Error::kind) == Some(ErrorKind::InvalidData)
}

#[derive(Debug, thiserror::Error)]
#[error("cannot {}: {}; set or delete the key, or restore a backup", .0.act, .0.source)]
struct DamagedValue(EngineError);

#[derive(Debug, thiserror::Error)]
#[error("the database is damaged: restore a backup into an empty directory")]
struct Damaged(#[source] EngineError);

impl From<DataDirError> for Error {
    fn from(error: DataDirError) -> Error {
        match error {
            DataDirError::InUse { path } => Error::try_later(format!(
                "the database in {} is open already, in this process or another: clone its handle, or close it first",
                path.display()
            )),
            error => Error::unusable(error),
        }
    }
}

/// An error of the engine of an open database.
impl From<EngineError> for Error {
    fn from(error: EngineError) -> Error {
        Error::stopped(error)
    }
}
