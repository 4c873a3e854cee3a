//! Errors, classified by what the caller can do about them.

use std::io::{self, ErrorKind};
use std::iter;
use std::sync::Arc;

use flin_data::operation::Refusal;
use flin_engine::data_dir::{DataDirError, with_real_paths};
use flin_storage::engine::EngineError;
use rustix::io::Errno;

type BoxedError = Box<dyn std::error::Error + Send + Sync>;

/// The underlying cause of an error, which may have causes of its own.
pub type Cause = Arc<dyn std::error::Error + Send + Sync>;

/// The result type of all database operations.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why an operation failed. The variants are distinguished by what the caller can do
/// about them.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request is invalid, for example because it exceeds a limit or because a counter is not a
    /// number. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The operation can be retried later, because the database is already open or the disk is
    /// full. Nothing was changed.
    #[error(transparent)]
    TryLater(Cause),
    /// The directory contains unrelated files, or its database is corrupted. Choose another
    /// directory or restore from a backup. The message describes the problem. If it names a key,
    /// only that key's value is corrupted.
    #[error(transparent)]
    Unusable(Cause),
    /// The disk failed. Drop every handle and reopen the database. It will then contain all
    /// acknowledged writes, and may or may not contain a write that returned this error.
    #[error(transparent)]
    Stopped(Cause),
}

impl Error {
    /// Creates the error for an open database that can no longer be used.
    pub(crate) fn stopped(error: impl Into<BoxedError>) -> Error {
        Error::Stopped(cause(error.into()))
    }

    /// Creates the error for a database that cannot be opened.
    pub(crate) fn unusable(error: impl Into<BoxedError>) -> Error {
        Error::Unusable(cause(error.into()))
    }

    /// Creates the error for an operation that can be retried.
    pub(crate) fn try_later(error: impl Into<BoxedError>) -> Error {
        Error::TryLater(cause(error.into()))
    }

    /// Converts an error that prevented the database from opening.
    pub(crate) fn from_open_error(error: impl std::error::Error + Send + Sync + 'static) -> Error {
        let is_any = |codes: &[Errno]| codes.iter().any(|code| is_caused_by(&error, *code));

        if is_any(&[Errno::NOSPC, Errno::DQUOT]) {
            Error::try_later(OpenFailed("the disk is full: free a few MiB", error.into()))
        } else if is_any(&[Errno::MFILE, Errno::NFILE]) {
            let advice = "too many files are open: close some, or raise `ulimit -n`";
            Error::try_later(OpenFailed(advice, error.into()))
        } else if is_any(&[Errno::ACCESS, Errno::ROFS]) {
            let advice = "the directory must be writable, even for reading: change its \
                          permissions, or copy it";
            Error::unusable(OpenFailed(advice, error.into()))
        } else {
            Error::unusable(error)
        }
    }

    /// Converts an engine error that occurred while opening the database.
    pub(crate) fn from_engine_open_error(error: EngineError) -> Error {
        if is_corruption(&error) {
            Error::unusable(Damaged(error))
        } else {
            Error::from_open_error(error)
        }
    }

    /// Converts an error from a read.
    pub(crate) fn from_read_error(error: EngineError) -> Error {
        if is_corruption(&error) { Error::unusable(DamagedValue(error)) } else { error.into() }
    }
}

/// Iterates over an error and its causes.
fn chain<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    iter::successors(Some(error), |error| error.source())
}

/// Returns whether the error was caused by a system call that failed with `code`. This compares
/// messages, because RocksDB only reports the text of such errors.
fn is_caused_by(error: &(dyn std::error::Error + 'static), code: Errno) -> bool {
    let text = io::Error::from(code).to_string();
    let text = text.split(" (os error").next().unwrap_or(&text);
    chain(error).any(|cause| cause.to_string().contains(text))
}

/// Prepares an error for the application by replacing pinned directory paths, which mean nothing to
/// users, with the real paths.
fn cause(error: BoxedError) -> Cause {
    let has_pinned_path = chain(&*error).any(|cause| {
        let message = cause.to_string();
        with_real_paths(&message) != message
    });
    if has_pinned_path { copy_with_real_paths(&*error).into() } else { error.into() }
}

/// Returns a copy of an error with real paths in its messages. Operating system errors keep their
/// type.
fn copy_with_real_paths(error: &(dyn std::error::Error + 'static)) -> BoxedError {
    if let Some(code) = error.downcast_ref().and_then(io::Error::raw_os_error) {
        return io::Error::from_raw_os_error(code).into();
    }

    let message = with_real_paths(&error.to_string());
    Rewritten { message, source: error.source().map(copy_with_real_paths) }.into()
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Rewritten {
    message: String,
    source: Option<BoxedError>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot open the database, because {0}")]
struct OpenFailed(&'static str, #[source] BoxedError);

fn is_corruption(error: &EngineError) -> bool {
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
                "the database in {} is open already, in this process or another: clone its handle, \
                 or close it first",
                path.display()
            )),
            error @ DataDirError::Disk { .. } => Error::from_open_error(error),
            error => Error::unusable(error),
        }
    }
}

/// Converts an engine error from an open database.
impl From<EngineError> for Error {
    fn from(error: EngineError) -> Error {
        Error::stopped(error)
    }
}
