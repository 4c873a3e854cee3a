//! The address and credentials of a server.

use std::time::Duration;

use bytes::Bytes;
use flin_tls::Connector;

use crate::error::Error;

/// A server that speaks the Redis protocol.
#[derive(Clone)]
pub struct Endpoint {
    /// `HOST:PORT`
    pub address: String,
    /// The user, unless it is `default`.
    pub user: Option<Bytes>,
    /// The password.
    pub password: Option<Bytes>,
    /// With or without TLS.
    pub connector: Connector,
    /// How long the server may go on executing the writes of a lost connection. Nothing is sent for
    /// this time, so that they cannot undo later ones.
    pub reconnect_delay: Duration,
}

impl Endpoint {
    pub(crate) fn unavailable(&self, reason: impl ToString) -> Error {
        Error::Unavailable { address: self.address.clone(), reason: reason.to_string() }
    }

    pub(crate) fn refused(&self, reason: impl ToString) -> Error {
        Error::Refused { address: self.address.clone(), reason: reason.to_string() }
    }
}
