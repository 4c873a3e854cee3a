//! The ways to read a server.

mod export;
pub(crate) mod replication;
pub(crate) mod scan;
pub(crate) mod shards;

use crate::client::Client;
use crate::error::Error;

/// Emits all libraries and keys of a server, key by key.
pub(crate) fn read_all(client: &mut Client, emit: scan::Emit<'_>) -> Result<(), Error> {
    scan::read_libraries(client, emit)?;
    if export::is_available(client)? {
        export::read_all(client, emit)
    } else {
        scan::read_all(client, emit)
    }
}
