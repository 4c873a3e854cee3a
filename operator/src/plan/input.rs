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

impl<'a> PlanInput<'a> {
    /// Returns the report, once it shows the feature level of the formed cluster. A new cluster of
    /// the last release raises its level when it is told that it is formed.
    pub(super) fn report_after_forming(self) -> Option<&'a Report> {
        self.report.filter(|_| self.observed.is_published_as_formed())
    }
}
