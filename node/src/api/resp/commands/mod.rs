//! Commands that act on the connection, the node, the topology or the users. Commands on keys are
//! in [`flin_commands::redis`].

mod acl;
pub(super) mod all_nodes;
mod client;
mod cluster;
mod config;
mod diagnostics;
pub(super) mod local;
pub(super) mod pubsub;
pub(super) mod server;
mod table;
mod tracking;

use flin_resp::Value;
use futures::future::BoxFuture;

/// A reply that requires other nodes. No work is done until the future is polled.
pub(super) type DeferredReply = BoxFuture<'static, Value>;
