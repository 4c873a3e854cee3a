//! Cluster-wide pub/sub (see docs/internals/execution.md).
//!
//! Every message is sent to every node, at most once and in order per publisher. A node that has
//! missed a message disconnects its subscribers. The same links also carry subscriber counts and
//! the commands that affect clients on all nodes.

mod broker;
pub(crate) mod event_channel;
pub(crate) mod event_filter;
pub(crate) mod events;
pub(crate) mod inbox;
mod link;
mod messages;
pub(crate) mod monitors;
mod peer_subscribers;
pub(crate) mod sender;
#[cfg(test)]
mod simulation;
mod subscriptions;

pub use broker::Broker;
