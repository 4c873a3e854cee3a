//! Commands on the connection, the node, the topology and the users. Those on keys are in
//! [`flin_commands::redis`].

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

/// A reply that needs other nodes. Nothing happens until it is polled.
pub(super) type LaterReply = BoxFuture<'static, Value>;
