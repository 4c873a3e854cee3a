//! The node's interfaces for clients and administrators.
//!
//! Applications connect over [`resp`] or [`grpc`]. The [`http`] port serves health checks, metrics
//! and the web `console`. All of these accept connections through a [`listener`] and identify users
//! with [`auth`]. [`pubsub`] delivers published messages to subscribers.

pub mod auth;
pub(crate) mod console;
pub mod grpc;
pub mod http;
pub mod listener;
pub mod pubsub;
mod ranking;
pub mod resp;
