//! Tests that start a server.

#[cfg(feature = "remote")]
mod s3;
#[cfg(feature = "remote")]
mod s3_requests;
