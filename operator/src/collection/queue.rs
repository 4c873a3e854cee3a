//! Compares a queue with its FlinQueue.

use bytes::Bytes;
use flin_crds::{CollectionStatus, FlinQueue, FlinQueueStatus, MessagesStatus};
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
        let queue = observed.unwrap_or_default();
        let change = changed_settings(self, &queue.settings);
        if change == QueueSettings::default() {
            return Ok(Plan::Keep(queue));
        }
        Ok(Plan::Change(change))
    }

    fn record_intent(&self, status: &mut FlinQueueStatus) {
        status.paused_by_spec |= self.spec.paused == Some(true);
    }

    fn set_observed(status: &mut FlinQueueStatus, observed: &Queue) {
        let Lengths { ready, leased, delayed, dead } = observed.lengths;
        let [ready, leased, delayed, dead] = [ready, leased, delayed, dead].map(saturating_i64);
        status.messages = Some(MessagesStatus { ready, leased, delayed, dead });
        status.paused_by_spec &= observed.settings.paused == Some(true);
    }

    fn common_status(status: &mut FlinQueueStatus) -> &mut CollectionStatus {
        &mut status.collection
    }

    fn report_metrics(namespace: Option<String>, all: &Store<Self>, metrics: &Metrics) {
        metrics.report_queues(namespace, all.clone());
    }
}

/// Returns the settings from the spec that differ from the `current` ones. Unchanged settings are
/// left out, because a change to another setting must not overwrite a manual pause.
fn changed_settings(queue: &FlinQueue, current: &QueueSettings) -> QueueSettings {
    let spec = &queue.spec;
    let count = |value: i32, current| if_changed(to_unsigned(value.into()), current);
    let duration = |seconds, current| if_changed(milliseconds(seconds), current);

    let was_paused_by_spec = queue.status.as_ref().is_some_and(|status| status.paused_by_spec);
    let paused = spec.paused.or(was_paused_by_spec.then_some(false));

    // An empty expression removes the schedule along with its payload. The nodes trim the
    // expression, so an untrimmed one would always differ.
    let schedule = spec.schedule.as_ref();
    let cron = schedule.map(|schedule| schedule.cron.trim().to_owned()).unwrap_or_default();
    let payload = schedule.map(|schedule| Bytes::from(schedule.payload.clone()));

    QueueSettings {
        max_deliveries: count(spec.max_deliveries, &current.max_deliveries),
        visibility_ms: duration(spec.visibility_seconds, &current.visibility_ms),
        retention_ms: duration(spec.retention_seconds, &current.retention_ms),
        max_length: if_changed(to_unsigned(spec.max_length), &current.max_length),
        drop_oldest: if_changed(spec.drop_oldest, &current.drop_oldest),
        deduplication_ms: duration(spec.deduplication_seconds, &current.deduplication_ms),
        // Never reduce the number of shards, because any shard may hold messages.
        shards: Some(to_unsigned(spec.shards.into()))
            .filter(|shards| Some(*shards) > current.shards),
        retry_delay_ms: duration(spec.retry_delay_seconds, &current.retry_delay_ms),
        retry_delay_max_ms: duration(spec.retry_delay_max_seconds, &current.retry_delay_max_ms),
        paused: paused.and_then(|paused| if_changed(paused, &current.paused)),
        max_leased: count(spec.max_leased, &current.max_leased),
        dead_retention_ms: duration(spec.dead_letter_retention_seconds, &current.dead_retention_ms),
        timeout_ms: duration(spec.timeout_seconds, &current.timeout_ms),
        schedule: if_changed(cron, &current.schedule),
        schedule_payload: payload
            .and_then(|payload| if_changed(payload, &current.schedule_payload)),
    }
}

/// Returns `desired` if it differs from `current`. A missing setting counts as zero or empty.
fn if_changed<T: Default + PartialEq>(desired: T, current: &Option<T>) -> Option<T> {
    (desired != *current.as_ref().unwrap_or(&T::default())).then_some(desired)
}
