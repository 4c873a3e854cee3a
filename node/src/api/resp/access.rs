//! Checks a connection's permissions. They are checked when a request arrives, and again if they
//! change while the request is queued or blocked, or while the connection is subscribed.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::errors::NOAUTH;
use flin_commands::{Command, Flag};
use flin_groups::routing::requests::Topology;
use flin_resp::Value;
use futures::StreamExt as _;

use super::Port;
use super::monitor::Monitor;
use super::session::Session;
use super::transaction::QueuedRequests;
use crate::api::auth::{Auth, Denied, RequestContext};

impl Session {
    /// Refreshes the session's permissions. Returns false if the connection must be closed because
    /// it has lost its login, or the permission for its subscriptions or for MONITOR.
    pub(super) fn renew(&mut self, auth: &Auth, topology: &Topology) -> bool {
        auth.observe(topology.cluster.as_deref());
        let Some(login) = &mut self.login else { return true };
        match (login.renew(), &self.login) {
            (Ok(true), Some(login)) => {
                self.may_listen(login) && (self.monitor.is_none() || Monitor::is_allowed(login))
            }
            (renewed, _) => renewed.is_ok(),
        }
    }

    /// Waits until the login is outdated and [`Session::renew`] needs to be called.
    pub(super) async fn outdated(&self) {
        match &self.login {
            Some(login) => login.outdated().await,
            None => std::future::pending().await,
        }
    }

    /// Authorizes an incoming request.
    pub(super) fn authorize(&mut self, command: &Command, request: &[Bytes]) -> Result<(), Value> {
        let Some(login) = &self.login else {
            return if command.has(Flag::NoAuth) { Ok(()) } else { Err(NOAUTH) };
        };
        let is_queued = self.transaction.is_open();
        let context = if is_queued { RequestContext::Multi } else { RequestContext::TopLevel };
        Ok(login.authorize(command, request, context)?)
    }

    /// Takes the queued requests for EXEC, provided that all of them are still allowed.
    pub(super) fn take_transaction(&mut self) -> Result<QueuedRequests, Value> {
        let queued = self.transaction.take()?;
        let login = self.login.as_ref().ok_or(NOAUTH)?;
        for request in &queued.requests {
            login.authorize_action("exec", request, RequestContext::Multi)?;
        }
        Ok(queued)
    }

    /// Finishes a blocking request. If the request consumed nothing and is no longer allowed, its
    /// `reply` is replaced with an error.
    pub(super) fn finish_blocking(&self, request: &[Bytes], reply: &mut Value) {
        let is_empty = [Value::Null, Value::NullArray, Value::Array(Vec::new())].contains(reply);
        if request.is_empty() || !is_empty {
            return;
        }

        // Renew a clone, so that the session's own `renew` still sees the change.
        let Some(mut login) = self.login.clone() else { return };
        let command = String::from_utf8_lossy(&request[0]).to_ascii_lowercase();
        if login.renew().is_ok()
            && let Err(denied) = login.authorize_action(&command, request, RequestContext::TopLevel)
        {
            *reply = denied.into();
        }
    }
}

impl From<Denied> for Value {
    fn from(denied: Denied) -> Value {
        Value::error(format!("NOPERM {denied}"))
    }
}

/// Closes the connections on `port` whose logins are revoked, including idle connections.
pub(super) async fn close_revoked(port: Arc<Port>) {
    let mut changes = pin!(port.options.auth.changes());
    while changes.next().await.is_some() {
        for info in port.connections.cards() {
            if info.labels().login.as_mut().is_some_and(|login| login.renew().is_err()) {
                info.close.cancel();
            }
        }
    }
}
