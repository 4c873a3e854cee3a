//! Errors that occur when reading, using or issuing certificates.

use std::io;
use std::path::PathBuf;

/// An error in reading, using or issuing certificates. The messages never contain a private key.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Error {
    /// The file at `path` cannot be read or written. `cause` is the operating system's error.
    #[error("cannot use {path}: {cause}")]
    File { path: PathBuf, cause: io::Error },
    /// An input, usually a file, is missing or has invalid contents. `problem` also explains how to
    /// fix it.
    #[error("{name} {problem}")]
    Invalid { name: String, problem: String },
    /// A certificate cannot be issued.
    #[error("issue a certificate")]
    Issue(#[from] rcgen::Error),
}

impl Error {
    pub(crate) fn invalid(name: impl ToString, problem: impl Into<String>) -> Error {
        Error::Invalid { name: name.to_string(), problem: problem.into() }
    }
}
