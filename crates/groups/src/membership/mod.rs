//! Manages which replicas a node hosts: forming a cluster, planning and executing moves, creating
//! and removing replicas, and upgrades.

pub(crate) mod build;
pub mod feature_level;
pub mod form;
pub mod hosting;
pub mod log_filter;
pub mod log_holds;
pub(crate) mod moves;
pub mod rebalance;
pub(crate) mod removal;
