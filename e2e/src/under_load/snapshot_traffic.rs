//! Counts the bytes of keys and values that nodes send each other in snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use crate::harness::FlinCluster;

/// How often the metric is read. A node that is being removed stays around for longer than this
/// after sending its last snapshot.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const METRIC: &str = "flin_snapshot_bytes_sent_total";

/// The bytes that each pod has sent. They are tracked by pod uid because a pod's counter is lost
/// along with the pod.
pub(super) struct SnapshotTraffic {
    cluster: FlinCluster,
    before: BTreeMap<String, u64>,
    last: BTreeMap<String, u64>,
}

impl SnapshotTraffic {
    /// Starts counting.
    ///
    /// # Errors
    /// Fails if a node does not return the metric.
    pub(super) async fn begin(cluster: &FlinCluster) -> Result<Self> {
        let before = cluster.metric_by_pod(METRIC).await?;
        Ok(Self { cluster: cluster.clone(), last: before.clone(), before })
    }

    /// Keeps counting while `work` runs, and returns its result.
    ///
    /// # Errors
    /// Fails if `work` fails, or if a node does not return the metric at the end.
    pub(super) async fn count_during<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let ask = async {
            loop {
                sleep(POLL_INTERVAL).await;
                // Pods that are starting or stopping do not respond. The next read makes up for a
                // failure.
                if let Ok(sent) = self.cluster.metric_by_pod(METRIC).await {
                    self.last.extend(sent);
                }
            }
        };

        let done = tokio::select! {
            done = work => done?,
            never = ask => never,
        };
        self.last.extend(self.cluster.metric_by_pod(METRIC).await?);
        Ok(done)
    }

    /// Returns the number of bytes sent since counting started.
    pub(super) fn bytes(&self) -> u64 {
        let before = |pod: &String| self.before.get(pod).copied().unwrap_or(0);
        self.last.iter().map(|(pod, sent)| sent.saturating_sub(before(pod))).sum()
    }
}
