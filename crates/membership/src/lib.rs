//! The protocols by which nodes enter a cluster, give up their data, and recover lost groups.
//!
//! All can destroy data, so they take the network and the clock as parameters, and the simulation
//! runs the code that ships.
//!
//! | module | question | invariant |
//! |---|---|---|
//! | [`join`], [`answer`] | may this node become a member? | it never replaces a live member |
//! | [`copy`] | is this node a copy of another? | a copy never acts in the original cluster |
//! | [`fault`] | is a file corrupt? | an I/O error is never corruption |
//! | [`repair`] | may this node give up its data? | a majority without it has every entry |
//! | [`recovery`] | which replica continues a group? | the most complete one that is left |

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod answer;
pub mod copy;
pub mod fault;
pub mod join;
pub mod network;
pub mod recovery;
pub mod repair;

#[cfg(test)]
mod test_network;
