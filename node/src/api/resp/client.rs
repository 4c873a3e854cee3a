//! The interface through which running commands access their client's connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::Command;
use flin_commands::acl::User;
use flin_dispatch::{Caller, Client, Executed};
use flin_resp::Value;
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::Port;
use super::clients::{Blocking, ConnectionInfo};
use super::commands::local;
use super::diagnostics::observer::Observer;
use super::session::Session;
use crate::api::auth::Login;

/// How often to poll whether the client has closed the connection. Waiting for the stream to become
/// readable would not work, because pending requests make it readable too.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The client that sent a pipeline.
pub(super) struct ConnectedClient<'a> {
    pub(super) port: &'a Arc<Port>,
    pub(super) stream: &'a TcpStream,
    pub(super) session: &'a Session,
    pub(super) known_shard_generation: u64,
}

impl Client for ConnectedClient<'_> {
    fn caller(&self) -> Option<Arc<dyn Caller>> {
        let login = self.session.login.clone()?;
        Some(Arc::new(PortCaller {
            port: self.port.clone(),
            login,
            info: self.session.info.clone(),
        }))
    }

    /// Resolves when the client closes its side, the connection is marked for closing, CLIENT
    /// UNBLOCK is called, or the user loses permission for the request. In the first case, it marks
    /// the connection for closing.
    fn gone(&self) -> BoxFuture<'_, ()> {
        let Session { info, login, blocking_request, .. } = self.session;
        Box::pin(async {
            let mut blocking = info.blocking.subscribe();
            let revoked = login.as_ref().map(|login| login.wait_until_revoked(blocking_request));
            tokio::select! {
                _ = OptionFuture::from(revoked) => {}
                _ = info.close.run_until_cancelled(closed(self.stream)) => info.close.cancel(),
                _ = blocking.wait_for(|state| {
                    matches!(state, Blocking::TimedOut | Blocking::Failed)
                }) => {}
            }
        })
    }

    fn has_left(&self) -> bool {
        let readiness = self.stream.ready(Interest::READABLE).now_or_never();
        readiness.is_some_and(|readiness| readiness.is_ok_and(|ready| ready.is_read_closed()))
    }

    fn known_shard_generation(&self) -> Option<u64> {
        Some(self.known_shard_generation)
    }
}

/// Resolves once the client has closed its side.
pub(super) async fn closed(stream: &TcpStream) {
    while !stream.ready(Interest::READABLE).await.is_ok_and(|readiness| readiness.is_read_closed())
    {
        sleep(CLOSE_POLL_INTERVAL).await;
    }
}

/// A user who is logged in on a port.
struct PortCaller {
    port: Arc<Port>,
    login: Login,
    info: Arc<ConnectionInfo>,
}

impl Caller for PortCaller {
    fn name(&self) -> &str {
        self.login.name()
    }

    fn user(&self) -> &User {
        self.login.user()
    }

    fn authorize_call(&self, command: &Command, request: &[Bytes]) -> Result<(), String> {
        self.login.authorize_call(command, request)
    }

    fn observe(&self, request: Executed<'_>, duration_us: u32) {
        let observer =
            Observer { options: &self.port.options, client: &self.info, user: self.login.name() };
        observer.observe(request, duration_us);
    }

    fn ask_node(
        &self,
        command: &'static Command,
        rest: &[Bytes],
    ) -> Option<BoxFuture<'static, Value>> {
        local::reply_in_transaction(&self.port, &self.login, command, rest)
    }
}
