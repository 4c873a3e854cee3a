//! The state machine of the meta group: the members of the cluster and the placement of replicas.
//!
//! A cluster begins with one [`Change::Form`] and serves clients after [`Change::ConfirmFormed`]. Every
//! change is deterministic and atomic: it is applied completely, or [`Rejected`] without an effect.
//! [`plan_moves`] plans moves of replicas from the state alone.

mod apply;
mod balance;
mod change;
mod genesis;
mod leadership;
mod lookup;
mod placement;
mod recovery;
mod rejected;
mod state;

pub use apply::apply_cluster;
pub use balance::{ADDITIONS_PER_NODE_MAX, BalancerInput, Plan, plan_moves};
pub use change::{Change, Move};
pub use genesis::{BadGenesis, Genesis, GenesisMember, MEMBERS_MAX};
pub use lookup::RemovalReason;
pub use recovery::{Sighting, Verdict, judge};
pub use rejected::Rejected;
pub use state::{
    ClusterState, Job, MOVES_MAX, Member, MemberState, Moved, Placement, Position,
    RebalanceSettings, StoredUser, USERS_BYTES_MAX,
};
