//! The ways to read a server.

mod export;
pub(crate) mod health;
mod plain;
pub(crate) mod replication;
pub(crate) mod rights;
pub(crate) mod scan;
pub(crate) mod shards;

use crate::client::Client;
use crate::error::Result;
use scan::{Emit, Form};

/// How a server is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// At one moment, as a replica. If the server refuses that, it is scanned.
    Snapshot,
    /// As a replica, with all later writes until [`crate::Monitor::cut_over`].
    Follow,
    /// Key by key.
    Scan,
}

/// Emits all libraries and keys of a server, key by key.
pub(crate) fn read_all(client: &mut Client, emit: Emit<'_>) -> Result {
    scan::read_libraries(client, emit)?;
    read_all_keys(client, Form::Dump, emit)
}

pub(crate) fn read_all_keys(client: &mut Client, form: Form, emit: Emit<'_>) -> Result {
    if export::is_available(client)? {
        export::read_all(client, form, emit)
    } else {
        scan::read_all(client, form, emit)
    }
}
