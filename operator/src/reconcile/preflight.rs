//! Tests a changed spec with a dry run before anything is written for it. A spec that Kubernetes
//! rejects must not reach the StatefulSet, which would then be unable to replace a lost pod.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::{Error, Pass, Result};
use crate::apply::{self, Applier};
use crate::desired::{DesiredObjects, desired_objects};
use crate::observe::try_pod;
use crate::plan::DesiredState;
use crate::pod_config::revision;
use crate::rejection::Rejection;

impl Pass<'_> {
    /// Dry-runs the objects that differ, and also a pod if the pod template differs.
    ///
    /// # Errors
    /// Returns [`Error::SpecRejected`], or the error from a failed request.
    pub(super) async fn preflight(&self, state: &DesiredState) -> Result<()> {
        let Self { context, object, cluster, observed } = *self;
        let recorded = object.status.as_ref().and_then(|status| status.last_valid_spec.as_ref());
        let is_changed = recorded.is_some_and(|recorded| *recorded != cluster.spec_json);
        if !is_changed || !cluster.is_formed() || cluster.spec.paused || cluster.rejection.is_some()
        {
            return Ok(());
        }

        let objects = desired_objects(cluster, state).map_err(apply::Error::from)?;
        if let Err(error) = self.dry_run().apply_all(&objects, observed).await {
            return Err(error.refusal().map_or(error.into(), rejected));
        }

        let sets = objects.statefulset.zip(observed.statefulset.as_ref());
        let Some((mut desired, current)) = sets.filter(|(new, old)| revision(new) != revision(old))
        else {
            return Ok(());
        };
        desired.metadata.uid.clone_from(&current.metadata.uid);
        let replaced = observed.pods.last();
        let ordinal = replaced.map_or(0, |pod| pod.ordinal);
        let refusal = try_pod(&context.client, &desired, ordinal, replaced).await?;
        refusal.map_or(Ok(()), |words| Err(rejected(words)))
    }

    /// Checks whether the rejection that holds back a rollout still applies. A rollout that is on
    /// hold does not lower the disruption budget to zero. If the rejected write was that zero
    /// budget, only this dry run can tell whether it would still be rejected.
    ///
    /// # Errors
    /// Returns the error from the request.
    pub(super) async fn check_held_rollout(
        &self,
        state: &DesiredState,
        objects: &DesiredObjects,
    ) -> apply::Result<()> {
        if !(self.cluster.recorded.was_refused && state.rollout.is_under_way()) {
            return Ok(());
        }
        let mut closed = objects.disruption_budget.clone();
        closed.spec.get_or_insert_default().max_unavailable = Some(IntOrString::Int(0));
        self.dry_run().apply(&closed, self.observed.disruption_budget.as_ref()).await.map(drop)
    }

    fn dry_run(&self) -> Applier<'_> {
        Applier { is_dry_run: true, ..self.applier() }
    }
}

fn rejected(message: String) -> Error {
    Error::SpecRejected(Box::new(Rejection::ByKubernetes(message)))
}
