//! Why certificates cannot be read, used or issued.

use std::io;
use std::path::PathBuf;

/// Why certificates cannot be read, used or issued. No message contains a key.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Error {
    /// The file at `path` cannot be read or written, and the system reported `cause`.
    #[error("cannot use {path}: {cause}")]
    File { path: PathBuf, cause: io::Error },
    /// Something, usually a file, has the wrong content or is missing. `problem` also says what to
    /// do.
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
