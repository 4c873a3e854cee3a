//! What a command with several steps works with.

use std::sync::Arc;

use flin_groups::routing::requests::Topology;
use flin_resp::commands::Command;

use crate::keyspace::Keyspace;
use crate::{Client, Mode, Services};

/// The surroundings of a running command.
pub(crate) struct Context<'a> {
    pub(crate) command: &'static Command,
    pub(crate) keyspace: Keyspace<'a>,
    pub(crate) client: &'a dyn Client,
    /// Whether other nodes may be used ([`Mode::Proxy`]) or the client is redirected to them.
    pub(crate) mode: Mode,
    /// Whether a follower may execute the reads.
    pub(crate) stale_reads: bool,
    pub(crate) topology: &'a Topology,
    pub(crate) services: &'a Arc<Services>,
}
