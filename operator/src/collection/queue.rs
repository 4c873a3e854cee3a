//! Compares a queue with its FlinQueue.

use flin_crds::{CollectionStatus, FlinQueue, FlinQueueSpec, FlinQueueStatus, MessagesStatus};
use flin_proto::keys::{Lengths, QueueSettings};
use kube::runtime::reflector::Store;

use super::{Collection, CollectionRef, Plan, milliseconds, to_unsigned};
use crate::metrics::Metrics;
use crate::not_ready::NotReady;
use crate::units::saturating_i64;

/// The state of a queue in its cluster. Every queue implicitly exists, even if it has no messages
/// or settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Queue {
    /// All of the queue's settings.
    pub settings: QueueSettings,
    /// The queue's message counts.
    pub lengths: Lengths,
}

impl Collection for FlinQueue {
    type Observed = Queue;
    type Change = QueueSettings;

    fn reference(&self) -> CollectionRef<'_> {
        let spec = &self.spec;
        let name = self.metadata.name.as_deref();
        CollectionRef {
            cluster: &spec.cluster,
            key: spec.queue.as_deref().or(name).unwrap_or_default(),
            deletion_policy: spec.deletion_policy,
        }
    }

    fn plan(&self, observed: Option<Queue>) -> Result<Plan<Self>, NotReady> {
        let mut desired = settings(&self.spec);

        // Never reduce the number of shards, because any shard may hold messages.
        let current = observed.as_ref().and_then(|queue| queue.settings.shards);
        desired.shards = desired.shards.max(current);

        // Nodes before 0.4.0 do not support retry delays, which is fine as long as the spec does
        // not ask for one.
        let is_older =
            observed.as_ref().is_some_and(|queue| queue.settings.retry_delay_ms.is_none());
        if is_older && self.spec.retry_delay_seconds == 0 {
            (desired.retry_delay_ms, desired.retry_delay_max_ms) = (None, None);
        }

        Ok(match observed {
            Some(queue) if queue.settings == desired => Plan::Keep(queue),
            _ => Plan::Change(desired),
        })
    }

    fn set_counts(status: &mut FlinQueueStatus, observed: &Queue) {
        let Lengths { ready, leased, delayed, dead } = observed.lengths;
        let [ready, leased, delayed, dead] = [ready, leased, delayed, dead].map(saturating_i64);
        status.messages = Some(MessagesStatus { ready, leased, delayed, dead });
    }

    fn common_status(status: &mut FlinQueueStatus) -> &mut CollectionStatus {
        &mut status.collection
    }

    fn report_metrics(namespace: Option<String>, all: &Store<Self>, metrics: &Metrics) {
        metrics.report_queues(namespace, all.clone());
    }
}

/// Converts the spec to queue settings. Every setting is specified, so that manual changes are
/// reverted.
fn settings(spec: &FlinQueueSpec) -> QueueSettings {
    QueueSettings {
        max_deliveries: Some(to_unsigned(spec.max_deliveries.into())),
        visibility_ms: Some(milliseconds(spec.visibility_seconds)),
        retention_ms: Some(milliseconds(spec.retention_seconds)),
        max_length: Some(to_unsigned(spec.max_length)),
        drop_oldest: Some(spec.drop_oldest),
        deduplication_ms: Some(milliseconds(spec.deduplication_seconds)),
        shards: Some(to_unsigned(spec.shards.into())),
        retry_delay_ms: Some(milliseconds(spec.retry_delay_seconds)),
        retry_delay_max_ms: Some(milliseconds(spec.retry_delay_max_seconds)),
        ..QueueSettings::default()
    }
}
