//! Tests that start a server.

#[cfg(feature = "remote")]
mod cloud_requests;
#[cfg(feature = "remote")]
mod cloud_servers;
#[cfg(feature = "remote")]
mod clouds;
