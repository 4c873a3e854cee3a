//! The interpreter with a host in memory. The differential tests of the node compare its libraries
//! with those of Redis.

mod calls;
mod host;
mod limits;
mod sandbox;
