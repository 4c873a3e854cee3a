//! A connection as its running commands see it.

use std::sync::Arc;
use std::time::Duration;

use flin_commands::{Caller, Client};
use futures::future::{BoxFuture, OptionFuture};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::clients::Blocking;
use super::session::Session;

/// Requests that the client has sent make the stream readable, too, so that waiting for that would not help.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The client of a pipeline.
pub(super) struct ConnectedClient<'a> {
    pub(super) stream: &'a TcpStream,
    pub(super) session: &'a Session,
}

impl Client for ConnectedClient<'_> {
    fn caller(&self) -> Option<Arc<dyn Caller>> {
        Some(Arc::new(self.session.login.clone()?))
    }

    /// Resolves once the client has closed its side, or the connection is to be closed. Also after CLIENT UNBLOCK, and when the
    /// user loses the right to its request.
    fn gone(&self) -> BoxFuture<'_, ()> {
        let Session { info, login, blocking_request, .. } = self.session;
        Box::pin(async {
            let closed = async {
                while !self
                    .stream
                    .ready(Interest::READABLE)
                    .await
                    .is_ok_and(|it| it.is_read_closed())
                {
                    sleep(LOOK_INTERVAL).await;
                }
            };
            let mut blocking = info.blocking.subscribe();
            let revoked = login.as_ref().map(|login| login.revoked(blocking_request));
            tokio::select! {
                _ = OptionFuture::from(revoked) => {}
                _ = info.close.run_until_cancelled(closed) => {}
                _ = blocking.wait_for(|it| matches!(it, Blocking::TimedOut | Blocking::Failed)) => {}
            }
        })
    }
}
