//! The client against nodes that behave badly on purpose, and against real ones.

#![allow(clippy::unwrap_used)]

mod group;
mod groups;
mod outcomes;
mod processes;
mod server;
