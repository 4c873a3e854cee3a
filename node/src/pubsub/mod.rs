//! Publish and subscribe over the whole cluster (ADR 37).
//!
//! Every message goes to every node, at most once, and in order for each publisher. The same links
//! carry the numbers of subscribers, and the commands that concern the clients of all nodes.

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
