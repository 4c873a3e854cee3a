//! What all parts of the plan of a cluster are derived from.

use k8s_openapi::jiff::Timestamp;

use crate::nodes::Report;
use crate::observe::Observed;
use crate::validate::ValidatedCluster;

/// The spec, the observed state and the time.
#[derive(Clone, Copy)]
pub(super) struct PlanInput<'a> {
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) observed: &'a Observed,
    /// The report of a formed cluster. Before that, neither scale nor pods are changed.
    pub(super) report: Option<&'a Report>,
    pub(super) now: Timestamp,
}
