//! Routes a request to its partition's leader, on this node or another, and routes the reply back.
//!
//! Start reading at [`router`], which looks up leaders in the [`cluster_view`].

pub mod cluster_shard;
pub mod cluster_view;
pub mod defects;
pub mod forward;
pub mod in_flight;
mod observed;
pub mod requests;
pub mod roles;
pub mod router;
