//! The input that every part of a cluster's plan is derived from.

use k8s_openapi::jiff::Timestamp;

use crate::nodes::Report;
use crate::observe::Observed;
use crate::validate::ValidatedCluster;

/// The spec, the observed state and the current time.
#[derive(Clone, Copy)]
pub(super) struct PlanInput<'a> {
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) observed: &'a Observed,
    /// The nodes' report, once the cluster is formed. Until then, the operator neither scales nor
    /// restarts pods.
    pub(super) report: Option<&'a Report>,
    pub(super) now: Timestamp,
}
