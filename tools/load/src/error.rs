//! Errors that prevent a run from starting.

use std::io;

use crate::measurements::Errors;

/// The reason that a run could not start. Errors during a run are counted in [`Errors`] instead.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The plan is inconsistent.
    #[error("{0}")]
    Plan(String),
    /// The server does not accept connections.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// The server's address.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// The server does not speak RESP.
    #[error("{address} does not speak RESP: {message}")]
    NotResp {
        /// The server's address.
        address: String,
        /// The data that the server sent.
        message: String,
    },
    /// The password is missing or wrong.
    #[error("{address} refuses the connection: {message}")]
    Refused {
        /// The server's address.
        address: String,
        /// The server's error message.
        message: String,
    },
    /// The server does not know the leaders of the hash slots.
    #[error("{address} is not part of a cluster: {message}")]
    NoCluster {
        /// The server's address.
        address: String,
        /// The server's error message.
        message: String,
    },
    /// Some connections could not be opened.
    #[error("only {made} of {expected} connections could be made{}", first_error_suffix(.errors))]
    TooFew {
        /// The number of open connections.
        made: usize,
        /// The planned number of connections.
        expected: usize,
        /// The connection errors.
        errors: Errors,
    },
    /// A system call failed in the generator.
    #[error("{act}: {source}")]
    Machine {
        /// The operation that failed.
        act: &'static str,
        /// The cause.
        source: io::Error,
    },
}

impl LoadError {
    pub(crate) fn system(act: &'static str) -> impl FnOnce(io::Error) -> LoadError {
        move |source| LoadError::Machine { act, source }
    }
}

fn first_error_suffix(errors: &Errors) -> String {
    errors.iter().next().map(|(_, failed)| format!(": {}", failed.first)).unwrap_or_default()
}
