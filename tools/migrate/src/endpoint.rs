//! The address and credentials of a server.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use flin_tls::{Connector, Refusal};

use crate::error::Error;
use crate::selection::Selection;

/// A server that speaks the Redis protocol.
#[derive(Clone)]
pub struct Endpoint {
    /// The address, as `HOST:PORT`.
    pub address: String,
    /// The user, or `None` for the default user.
    pub user: Option<Bytes>,
    /// The password.
    pub password: Option<Bytes>,
    /// The connector, which determines whether TLS is used.
    pub connector: Connector,
    /// How long the server may keep executing writes from a lost connection. Nothing is sent during
    /// this time, so that those writes cannot overwrite later ones.
    pub reconnect_delay: Duration,
    /// The keys that belong to the migration, and the numbers that their databases have on this
    /// server. The selection of a migration's target also applies to its source.
    pub selection: Selection,
}

impl Endpoint {
    pub(crate) fn unavailable(&self, reason: impl ToString) -> Error {
        Error::Unavailable { address: self.address.clone(), reason: reason.to_string() }
    }

    /// Converts a connection failure to an error. In TLS 1.3, a missing client certificate only
    /// shows up as a failure of the first request.
    pub(crate) fn broken(&self, error: io::Error) -> Error {
        match Refusal::of(&error) {
            Refusal::NoCertificate => self.refused(
                "it requires a client certificate\nspecify one with --redis-cert-file and \
                 --redis-key-file",
            ),
            _ => self.unavailable(error),
        }
    }

    pub(crate) fn incomplete(&self, reason: impl ToString) -> Error {
        Error::Incomplete { address: self.address.clone(), reason: reason.to_string() }
    }

    pub(crate) fn refused(&self, reason: impl ToString) -> Error {
        Error::Refused { address: self.address.clone(), reason: reason.to_string() }
    }
}
