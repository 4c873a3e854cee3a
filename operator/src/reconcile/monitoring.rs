//! Maintains a cluster's PodMonitor.

use flin_crds::names;
use kube::ResourceExt;
use tracing::warn;

use super::security::TlsProgress;
use super::{Pass, Result};
use crate::desired::pod_monitor::{PodMonitor, ScrapeSecurity, pod_monitor};
use crate::error_chain::error_chain;
use crate::observe;
use crate::plan::{DesiredState, Mode};

impl Pass<'_> {
    /// Creates or updates the PodMonitor. A failure is only logged, because a broken monitoring
    /// stack must not stop the operator from managing a cluster.
    pub(super) async fn reconcile_pod_monitor(&self, state: &DesiredState, tls: &TlsProgress) {
        let Some(labels) = &self.context.pod_monitor_labels else { return };
        if state.mode == Mode::Paused {
            return;
        }

        let tls = tls.is_scraped_with_tls();
        let security = ScrapeSecurity { tls, password: state.pod_config.http_auth };
        if let Err(error) = self.apply_monitor(&pod_monitor(self.cluster, labels, security)).await {
            warn!(error = %error_chain(&error), "cannot write the PodMonitor");
        }
    }

    /// Applies the PodMonitor, unless a user's own PodMonitor has the same name.
    async fn apply_monitor(&self, desired: &PodMonitor) -> Result<()> {
        let observed = observe::read::<PodMonitor>(self.source(), desired.name_any()).await?;
        let manager = |monitor: &PodMonitor| monitor.labels().get(names::LABEL_MANAGED_BY).cloned();
        if observed.as_ref().is_none_or(|observed| manager(observed) == manager(desired)) {
            self.applier().apply(desired, observed.as_ref()).await?;
        }
        Ok(())
    }
}
