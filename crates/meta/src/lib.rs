//! The meta group's state machine, which stores the cluster's members and the placement of
//! replicas.
//!
//! A cluster starts with a single [`Change::Form`], and serves clients after
//! [`Change::ConfirmFormed`]. Every change is deterministic and atomic: it is either applied in
//! full or [`Rejected`] with no effect. [`plan_moves`] plans replica moves, group splits and group
//! merges based only on the state. [`adapt`] uses measurements to decide what the state should
//! record about the workload.

mod adapt;
mod advice;
mod apply;
mod balance;
mod change;
mod genesis;
mod groups;
mod leadership;
mod legacy;
mod lookup;
mod partition_ranges;
mod recovery;
mod rejected;
mod state;
mod workload;

pub use adapt::{History, NodeSample, NodeUsage, PartitionUsage, Sample, Usage, adapt};
pub use advice::{advice, describe_scale_up};
pub use apply::apply_cluster;
pub use balance::{
    ADDITIONS_PER_NODE_MAX, BalancerInput, HANDOVERS_MAX, Plan, Uneven, UnevenReason,
    exposed_to_zone, plan_moves, uneven_zones,
};
pub use change::{Change, Move, PlannedHandover};
pub use genesis::{BadGenesis, Genesis, GenesisMember, MEMBERS_MAX};
pub use groups::{DataGroups, FIRST_POST_GENESIS_GROUP, Placement};
pub use lookup::{InitialReplicaState, RemovalReason};
pub use recovery::{Sighting, Verdict, judge};
pub use rejected::Rejected;
pub use state::{
    ClusterState, Handover, MOVES_MAX, Member, MemberState, MoveJob, MoveTotals, Position,
    RebalanceSettings, RebalanceUpdate, Regrouped, StoredUser, USERS_BYTES_MAX,
};
pub use workload::{Peak, ScaleUp, Separation, Tie, TiePeriod, Workload};
