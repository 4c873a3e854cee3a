//! The node's work with the other nodes of its cluster.
//!
//! [`transport`] implements the protocol between nodes. The other modules build on it: [`cluster`]
//! joins the cluster and follows its state, [`recovery`] restores a lost quorum, [`administration`]
//! executes administrators' requests, and [`backup`] serves backups and restores.

pub(crate) mod administration;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod recovery;
pub(crate) mod transport;
