//! Restarts every pod, one at a time.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Impact, LoadedCluster};
use crate::traffic::recorder::unix_us;

impl LoadedCluster {
    /// Changes the pod configuration of a settled cluster under load, and waits for the rollout to
    /// finish.
    ///
    /// # Errors
    /// Fails if the rollout does not finish or is not reported in the status, or if a pod was
    /// replaced more than once or at the same time as another pod.
    pub(crate) async fn restart_all(&self, nodes: u32, timeout: Duration) -> Result<Impact> {
        let begin_us = unix_us();
        self.observer.forget_pods();
        self.cluster.change(json!({"config": {"logLevel": "warn"}})).await?;
        self.observer
            .until("the rollout begins", timeout, |s| s.rollout_phase() == "Rolling")
            .await?;
        self.settled(nodes, timeout).await?;

        self.check_restarted_once(nodes)?;
        let phases = self.observer.phases_since(begin_us);
        let shown = phases.iter().any(|phases| phases.phase == "RollingOut");
        ensure!(shown, "the phase was never RollingOut: {phases:?}");
        self.impact(begin_us, unix_us()).await
    }

    /// Checks that each pod was replaced exactly once since [`Observer::forget_pods`], and that no
    /// two pods were replaced at the same time.
    ///
    /// # Errors
    /// Fails if either check does not hold.
    pub(crate) fn check_restarted_once(&self, nodes: u32) -> Result<()> {
        let pods = self.observer.pods();
        ensure!(pods.uids.len() == nodes as usize, "there were other pods: {:?}", pods.uids);
        let once = pods.uids.values().all(|uids| uids.len() == 2);
        ensure!(once, "every pod must be replaced once; uids by name: {:?}", pods.uids);
        ensure!(pods.missing_max == 1, "{} pods were down at the same time", pods.missing_max);
        Ok(())
    }
}
