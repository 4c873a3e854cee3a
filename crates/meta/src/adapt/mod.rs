//! Updates the [`Workload`] in the cluster state based on measurements
//! (docs/internals/placement.md).
//!
//! ```text
//! reports --> History --> Usage --> adapt --> Workload --> plan_moves
//!             every node            leader of the meta group
//! ```
//!
//! The planner never sees measurements, because they are noisy and the planner must converge. All
//! thresholds and delays live in this module, and each decision is stored in the state until it is
//! reversed.
//!
//! *Joint work* means requests, such as transactions and scripts, that atomically use keys in
//! several partitions. *Ordered work* means pipelines that keep their order across partitions, and
//! reads of several partitions.

mod history;
mod hold;
mod home;
mod ties;
mod usage;
mod weights;

use flin_storage::ids::FeatureLevel;

pub use self::history::{History, NodeSample, Sample};
pub(crate) use self::home::capacity_bytes;
pub use self::usage::{NodeUsage, PartitionUsage, Usage};
use crate::{ClusterState, Workload};

/// Returns the workload that `state` should record, or `None` if it is unchanged.
///
/// `is_balanced` indicates that the planner has nothing left to do. Until then, the measurements do
/// not reflect the results of earlier decisions.
pub fn adapt(state: &ClusterState, usage: &Usage, is_balanced: bool) -> Option<Workload> {
    if !state.allows(FeatureLevel::FIFTH) || usage.observed_s == 0 {
        return None;
    }

    let mut workload = state.workload.clone();
    ties::update(&mut workload, usage);
    hold::update(&mut workload, state, usage, is_balanced);
    home::update(&mut workload, state, usage);

    // A hold has its own limits for space and load, and ends before any tied partition is released.
    if is_balanced && workload.home == state.workload.home && workload.hold.is_none() {
        home::release(&mut workload, state, usage);
    }
    if is_balanced && workload.home == state.workload.home {
        weights::update(&mut workload, state, usage);
    }

    (workload != state.workload).then_some(workload)
}
