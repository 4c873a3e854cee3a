//! What a command with several steps works with.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_groups::routing::requests::Topology;
use flin_resp::commands::Command;
use futures::future::OptionFuture;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::clients::{Blocking, ConnectionInfo};
use super::{Mode, Services};
use crate::auth::Login;
use crate::keyspace::Keyspace;

/// The surroundings of a running command.
pub(super) struct Context<'a, R> {
    pub(super) command: &'static Command,
    pub(super) keyspace: Keyspace<'a, R>,
    pub(super) client: Client<'a>,
    /// Whether other nodes may be used ([`Mode::Proxy`]) or the client is redirected to them.
    pub(super) mode: Mode,
    /// Whether a follower may execute the reads.
    pub(super) stale_reads: bool,
    pub(super) topology: &'a Topology,
    pub(super) services: &'a Arc<Services>,
}

/// The client of a running command.
pub(super) struct Client<'a> {
    pub(super) stream: &'a TcpStream,
    pub(super) info: &'a ConnectionInfo,
    pub(super) login: Option<&'a Login>,
    pub(super) blocking_request: &'a [Bytes],
}

impl Client<'_> {
    /// Returns once the client has closed its side, or the connection is to be closed: what is taken for it then would be lost.
    /// Also returns after CLIENT UNBLOCK, and when the user loses the right to its request.
    pub(super) async fn gone(&self) {
        /// Requests that the client has sent make the stream readable, too, so that waiting for that would not help.
        const LOOK_INTERVAL: Duration = Duration::from_millis(100);
        let closed = async {
            while !self.stream.ready(Interest::READABLE).await.is_ok_and(|it| it.is_read_closed()) {
                sleep(LOOK_INTERVAL).await;
            }
        };
        let mut blocking = self.info.blocking.subscribe();
        let revoked = self.login.map(|login| login.revoked(self.blocking_request));
        tokio::select! {
            _ = OptionFuture::from(revoked) => {}
            _ = self.info.close.run_until_cancelled(closed) => {}
            _ = blocking.wait_for(|it| matches!(it, Blocking::TimedOut | Blocking::Failed)) => {}
        }
    }
}
