//! Integration tests of the library, in one binary.

#![allow(clippy::unwrap_used)]

mod backup;
mod directory;
mod examples;
mod guide;
mod killed;
mod model;
mod stored_data;
mod threads;
