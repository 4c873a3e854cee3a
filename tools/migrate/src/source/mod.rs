//! The ways to read a server.

mod export;
pub(crate) mod health;
mod plain;
pub(crate) mod replication;
pub(crate) mod scan;
pub(crate) mod shards;

use crate::client::Client;
use crate::error::Error;
use scan::{Emit, Form};

/// Emits all libraries and keys of a server, key by key.
pub(crate) fn read_all(client: &mut Client, emit: Emit<'_>) -> Result<(), Error> {
    scan::read_libraries(client, emit)?;
    read_all_keys(client, Form::Dump, emit)
}

pub(crate) fn read_all_keys(client: &mut Client, form: Form, emit: Emit<'_>) -> Result<(), Error> {
    if export::is_available(client)? {
        export::read_all(client, form, emit)
    } else {
        scan::read_all(client, form, emit)
    }
}
