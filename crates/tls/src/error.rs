//! Why certificates cannot be read, used or issued.

use std::io;
use std::path::PathBuf;

/// Why certificates cannot be read, used or issued. No message contains a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written.
    #[error("cannot use {path}: {cause}")]
    File {
        /// The file.
        path: PathBuf,
        /// What the system reported.
        cause: io::Error,
    },
    /// Something has the wrong content, or is missing.
    #[error("{name} {problem}")]
    Invalid {
        /// What it is, usually the name of a file.
        name: String,
        /// What is wrong with it, and what to do.
        problem: String,
    },
    /// A certificate cannot be issued.
    #[error("issue a certificate")]
    Issue(#[from] rcgen::Error),
}

impl Error {
    pub(crate) fn invalid(name: impl ToString, problem: impl Into<String>) -> Error {
        Error::Invalid { name: name.to_string(), problem: problem.into() }
    }
}
