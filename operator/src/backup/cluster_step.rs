//! The inputs to the restore and standby steps of a pass over a FlinCluster.

use flin_crds::FlinCluster;

use super::pod::PodBuilder;
use crate::apply::Applier;
use crate::observe::{Observed, Source};
use crate::plan::DesiredState;
use crate::requests::namespace_of;

/// The cluster as the current pass has observed and planned it.
#[derive(Clone, Copy)]
pub(crate) struct ClusterStep<'a> {
    pub(crate) applier: Applier<'a>,
    pub(crate) cluster: &'a FlinCluster,
    pub(crate) state: &'a DesiredState,
    pub(crate) observed: &'a Observed,
}

impl ClusterStep<'_> {
    pub(super) fn source(&self) -> Source<'_> {
        (self.applier.client, namespace_of(self.cluster))
    }

    /// Returns the pod builder, or `None` while the cluster has no nodes.
    pub(super) fn pod_builder(&self) -> Option<PodBuilder> {
        PodBuilder::new(self.cluster, self.observed.statefulset.as_ref()?)
    }
}
