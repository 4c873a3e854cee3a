//! The methods for reading data from a server.

mod export;
pub(crate) mod health;
pub(crate) mod permissions;
mod plain;
pub(crate) mod replication;
pub(crate) mod scan;
pub(crate) mod shards;
pub(crate) mod stream_extras;

use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::Result;
use crate::selection::Selection;
use scan::{Emit, ReadMode};

/// The method used to read a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Read a point-in-time snapshot as a replica. If the server rejects replication, it is scanned
    /// instead.
    Snapshot,
    /// Read a snapshot as a replica, followed by all later writes until
    /// [`crate::Monitor::cut_over`].
    Follow,
    /// Read the keys one by one.
    Scan,
}

/// Fails unless the selected databases exist in the `sources`, and each pattern matches a key.
pub(crate) fn check_selection(sources: &[Endpoint], selection: &Selection) -> Result {
    for source in sources {
        Client::lazy(source).require_databases()?;
    }

    selection.require_matches(|pattern| {
        for source in sources {
            let endpoint = Endpoint { selection: selection.with_only(pattern), ..source.clone() };
            if Client::lazy(&endpoint).any_key()?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Emits all of a server's libraries and keys, one key at a time.
pub(crate) fn read_all(client: &mut Client, emit: Emit<'_>) -> Result {
    scan::read_libraries(client, emit)?;
    read_all_keys(client, ReadMode::Dump, emit)
}

pub(crate) fn read_all_keys(client: &mut Client, form: ReadMode, emit: Emit<'_>) -> Result {
    if export::is_available(client)? {
        export::read_all(client, form, emit)
    } else {
        scan::read_all(client, form, emit)
    }
}
