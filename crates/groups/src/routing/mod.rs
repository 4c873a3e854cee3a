//! The way of a request to the leader of its partition, on this node or another, and the way of its
//! reply back.
//!
//! Start at [`router`]. It finds the leaders in the [`cluster_view`].

pub mod cluster_view;
pub mod defects;
pub mod forward;
pub mod in_flight;
mod observed;
pub mod requests;
pub mod router;
