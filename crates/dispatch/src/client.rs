//! The interface through which commands learn about the client that sent them.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::{Call, Command, Exec};
use flin_data::database::Database;
use flin_resp::Value;
use futures::future::BoxFuture;

/// The client connection that a pipeline runs for.
pub trait Client: Sync {
    /// Returns the connection's user, or `None` if the client has not authenticated yet.
    fn caller(&self) -> Option<Arc<dyn Caller>>;

    /// Resolves when a blocking command must stop waiting, because a value that it popped would no
    /// longer reach the client.
    fn gone(&self) -> BoxFuture<'_, ()>;

    /// Returns whether the client has closed its side of the connection.
    fn has_left(&self) -> bool;

    /// Returns the generation of this node's shard in which a cluster client has connected, or has
    /// last asked for the topology.
    fn known_shard_generation(&self) -> Option<u64> {
        None
    }
}

/// A request that has been executed.
#[derive(Clone, Copy)]
pub enum Executed<'a> {
    /// A single command with its database and its arguments, which start with its name.
    Command(&'static Command, Database, &'a [Bytes]),
    /// The commands between `MULTI` and `EXEC`.
    Exec(&'a Exec),
}

impl<'a> From<&'a Call> for Executed<'a> {
    fn from(call: &'a Call) -> Self {
        Executed::Command(call.command, call.database, &call.arguments)
    }
}

/// A client's authenticated user. The node has already authorized the client's requests. This trait
/// authorizes what those requests do while they run, such as the commands that a script calls.
pub trait Caller: Send + Sync {
    /// Returns the user's name.
    fn name(&self) -> &str;

    /// Returns the user's permissions.
    fn user(&self) -> &User;

    /// Authorizes a `request` made by a script, and logs the request if it is denied.
    ///
    /// # Errors
    /// Returns a description of the missing permission.
    fn authorize_call(&self, command: &Command, request: &[Bytes]) -> Result<(), String>;

    /// Records that `request` has run for `duration_us`, on this node or on its leader. The time
    /// does not include waiting for other requests, for data or for the commit.
    fn observe(&self, _request: Executed<'_>, _duration_us: u32) {}

    /// Returns the node's reply to `INFO`, `PUBSUB`, `OBJECT IDLETIME` or `FUNCTION` with the
    /// arguments `rest`. Returns `None` if the client is not connected to a RESP port.
    fn ask_node(
        &self,
        _command: &'static Command,
        _rest: &[Bytes],
    ) -> Option<BoxFuture<'static, Value>> {
        None
    }
}
