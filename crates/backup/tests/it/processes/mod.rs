//! Tests that start a server.

#[cfg(feature = "remote")]
mod s3;
