//! The protocols that nodes use to found or join a cluster, discard their data, and recover lost
//! Raft groups.
//!
//! All of these protocols can destroy data. They take the network and the clock as parameters so
//! that the simulation can test the production code.
//!
//! | module | question | invariant |
//! |---|---|---|
//! | [`found`] | is the cluster new? | an empty disk takes no id in a formed cluster |
//! | [`join`], [`answer`] | may this node become a member? | it never replaces a live member |
//! | [`copy`] | is this node a copy of another? | a copy never acts in the original cluster |
//! | [`fault`] | is a file corrupt? | an I/O error is never treated as corruption |
//! | [`repair`] | may this node discard its data? | a majority without it has every entry |
//! | [`recovery`] | which replica takes over a group? | the most complete survivor is chosen |

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod answer;
pub mod copy;
pub mod fault;
pub mod found;
pub mod join;
pub mod network;
pub mod recovery;
pub mod repair;

#[cfg(test)]
mod test_network;
