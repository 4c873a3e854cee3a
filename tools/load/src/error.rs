//! Errors that prevent a run.

use std::io;

use crate::measurements::Errors;

/// Why a run could not start. Later errors are counted instead ([`Errors`]).
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The plan is inconsistent.
    #[error("{0}")]
    Plan(String),
    /// The server does not accept connections.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// The server.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// The server does not speak RESP.
    #[error("{address} does not speak RESP: {message}")]
    NotResp {
        /// The server.
        address: String,
        /// What it sent.
        message: String,
    },
    /// The server requires another password, or one at all.
    #[error("{address} refuses the connection: {message}")]
    Refused {
        /// The server.
        address: String,
        /// Its error.
        message: String,
    },
    /// The server does not know the leaders of the hash slots.
    #[error("{address} is not part of a cluster: {message}")]
    NoCluster {
        /// The server.
        address: String,
        /// Its error.
        message: String,
    },
    /// Some connections could not be opened.
    #[error("only {made} of {expected} connections could be made{}", first(.errors))]
    TooFew {
        /// The number of open connections.
        made: usize,
        /// The planned number.
        expected: usize,
        /// The errors.
        errors: Errors,
    },
    /// A system call of the generator failed.
    #[error("{act}: {source}")]
    Machine {
        /// What it was for.
        act: &'static str,
        /// The cause.
        source: io::Error,
    },
}

impl LoadError {
    pub(crate) fn machine(act: &'static str) -> impl FnOnce(io::Error) -> LoadError {
        move |source| LoadError::Machine { act, source }
    }
}

fn first(errors: &Errors) -> String {
    errors.iter().next().map(|(_, failed)| format!(": {}", failed.first)).unwrap_or_default()
}
