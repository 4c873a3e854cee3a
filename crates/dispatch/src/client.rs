//! What commands need to know of the client that has sent them.

use std::sync::Arc;

use bytes::Bytes;
use flin_acl::User;
use flin_commands::Command;
use flin_resp::Value;
use futures::future::BoxFuture;

/// The connection whose pipeline runs.
pub trait Client: Sync {
    /// Its user; `None` before it has logged in.
    fn caller(&self) -> Option<Arc<dyn Caller>>;

    /// Resolves when a blocking command has to stop waiting, because what it takes would not reach
    /// the client.
    fn gone(&self) -> BoxFuture<'_, ()>;
}

/// The user of a client. The node has checked the requests themselves; this is for what they go on
/// to do.
pub trait Caller: Send + Sync {
    /// Its rights.
    fn user(&self) -> &User;

    /// Checks a `request` that a script makes, and records a refusal.
    ///
    /// # Errors
    /// The right that is missing, in words.
    fn authorize_call(&self, command: &Command, request: &[Bytes]) -> Result<(), String>;

    /// The node's reply to INFO, PUBSUB, OBJECT IDLETIME or FUNCTION with the arguments `rest`;
    /// `None` if the client has no RESP port.
    fn ask_node(
        &self,
        _command: &'static Command,
        _rest: &[Bytes],
    ) -> Option<BoxFuture<'static, Value>> {
        None
    }
}
