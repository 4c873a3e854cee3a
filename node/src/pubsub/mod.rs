//! Publish and subscribe over the whole cluster (ADR 37).
//!
//! A node knows only its own subscribers. Every message goes to every node, at most once, and in order for each publisher.

mod broker;
pub(crate) mod event_channel;
pub(crate) mod event_filter;
pub(crate) mod events;
pub(crate) mod inbox;
mod link;
mod messages;
pub(crate) mod monitors;
pub(crate) mod sender;
#[cfg(test)]
mod simulation;
mod subscriptions;

pub use broker::Broker;
