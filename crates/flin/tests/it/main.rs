//! Integration tests of the library, in one binary.

#![allow(clippy::unwrap_used)]

mod backup;
mod directory;
mod examples;
mod guide;
mod model;
mod processes;
mod stored_data;
mod threads;
