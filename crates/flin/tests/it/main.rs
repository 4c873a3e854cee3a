//! The library's integration tests, built as a single binary.

#![allow(clippy::unwrap_used)]

mod backup;
mod directory;
mod examples;
mod guide;
mod model;
mod processes;
mod stored_data;
mod threads;
