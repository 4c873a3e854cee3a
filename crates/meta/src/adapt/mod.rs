//! Adapts the [`Workload`] in the cluster state to measurements (ADR 70).
//!
//! ```text
//! reports --> History --> Usage --> adapt --> Workload --> plan_moves
//!             every node            leader of the meta group
//! ```
//!
//! Measurements are noisy, and the planner must converge, so the planner never sees them. All
//! thresholds and delays are here, and each decision stays in the state until it is reversed.

mod history;
mod home;
mod ties;
mod usage;
mod weights;

use flin_storage::ids::FeatureLevel;

pub use self::history::{History, NodeSample, Sample};
pub(crate) use self::home::capacity_bytes;
pub use self::usage::{NodeUsage, PartitionUsage, Usage};
use crate::{ClusterState, Workload};

/// Returns the workload that `state` should record, if that is a different one.
///
/// `is_balanced` says that the planner has nothing left to do. Only then do the measurements show
/// the result of earlier decisions.
pub fn adapt(state: &ClusterState, usage: &Usage, is_balanced: bool) -> Option<Workload> {
    if !state.allows(FeatureLevel::FIFTH) || usage.observed_s == 0 {
        return None;
    }

    let mut workload = state.workload.clone();
    ties::update(&mut workload, usage);
    home::update(&mut workload, state, usage);

    if is_balanced && workload.home == state.workload.home {
        home::release(&mut workload, state, usage);
    }
    if is_balanced && workload.home == state.workload.home {
        weights::update(&mut workload, state, usage);
    }

    (workload != state.workload).then_some(workload)
}
