//! Compares a queue with its FlinQueue.

use bytes::Bytes;
use flin_crds::{
    CollectionStatus, DEFAULT_RETRY_DELAY_SECONDS, FlinQueue, FlinQueueSpec, FlinQueueStatus,
    MessagesStatus,
};
use flin_proto::keys::{Lengths, QueueSettings};
use kube::runtime::reflector::Store;

use super::{Collection, CollectionRef, Plan, milliseconds, to_unsigned};
use crate::metrics::Metrics;
use crate::not_ready::NotReady;
use crate::units::saturating_i64;

/// The feature level of version 0.4.0, which added retry delays.
const RETRY_DELAY_FEATURE_LEVEL: u32 = 4;
/// The feature level of version 0.5.0, which added the settings in [`add_level_5_changes`].
const JOB_CONTROL_FEATURE_LEVEL: u32 = 5;

/// The state of a queue in its cluster. Every queue implicitly exists, even if it has no messages
/// or settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Queue {
    /// All of the queue's settings.
    pub settings: QueueSettings,
    /// The queue's message counts.
    pub lengths: Lengths,
    /// The cluster's feature level, which determines the settings that the cluster accepts.
    pub feature_level: u32,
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
        let spec = &self.spec;
        let queue = observed.unwrap_or_default();
        let current = &queue.settings;
        let needs = |field, version| NotReady::upgrade_not_final(&spec.cluster, field, version);

        // Never reduce the number of shards, because any shard may hold messages.
        let mut desired = level_4_settings(spec);
        desired.shards = desired.shards.max(current.shards);

        // The user may not have asked for the default retry delay, so it can wait for the upgrade.
        if queue.feature_level < RETRY_DELAY_FEATURE_LEVEL {
            if spec.retry_delay_seconds > DEFAULT_RETRY_DELAY_SECONDS {
                return Err(needs("retryDelaySeconds", "0.4.0"));
            }
            desired.retry_delay_ms = current.retry_delay_ms;
            desired.retry_delay_max_ms = current.retry_delay_max_ms;
        }

        let changed_field = add_level_5_changes(self, current, &mut desired);
        match changed_field {
            Some(field) if queue.feature_level < JOB_CONTROL_FEATURE_LEVEL => {
                Err(needs(field, "0.5.0"))
            }
            None if desired == without_level_5(current) => Ok(Plan::Keep(queue)),
            _ => Ok(Plan::Change(desired)),
        }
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

/// Converts the spec to the settings that exist at feature level 4. Each of them is specified, so
/// that manual changes are reverted.
fn level_4_settings(spec: &FlinQueueSpec) -> QueueSettings {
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

fn without_level_5(settings: &QueueSettings) -> QueueSettings {
    QueueSettings {
        paused: None,
        max_leased: None,
        dead_retention_ms: None,
        timeout_ms: None,
        schedule: None,
        schedule_payload: None,
        ..settings.clone()
    }
}

/// Adds the settings of feature level 5 to `change` if they differ from the `current` ones. Returns
/// the name of the first spec field that differs.
///
/// Unchanged settings are left out because older clusters reject or ignore them, and because a
/// change to another setting must not overwrite a manual pause.
fn add_level_5_changes(
    queue: &FlinQueue,
    current: &QueueSettings,
    change: &mut QueueSettings,
) -> Option<&'static str> {
    let spec = &queue.spec;
    let was_paused_by_spec = queue.status.as_ref().is_some_and(|status| status.paused_by_spec);
    let paused = spec.paused.or(was_paused_by_spec.then_some(false));

    change.paused = paused.and_then(|paused| if_changed(paused, &current.paused));
    change.max_leased = if_changed(to_unsigned(spec.max_leased.into()), &current.max_leased);
    change.dead_retention_ms =
        if_changed(milliseconds(spec.dead_letter_retention_seconds), &current.dead_retention_ms);
    change.timeout_ms = if_changed(milliseconds(spec.timeout_seconds), &current.timeout_ms);

    // An empty expression removes the schedule along with its payload. The nodes trim the
    // expression, so an untrimmed one would always differ.
    let schedule = spec.schedule.as_ref();
    let cron = schedule.map(|schedule| schedule.cron.trim().to_owned()).unwrap_or_default();
    change.schedule = if_changed(cron, &current.schedule);
    change.schedule_payload = schedule.and_then(|schedule| {
        if_changed(Bytes::from(schedule.payload.clone()), &current.schedule_payload)
    });

    let fields = [
        ("paused", change.paused.is_some()),
        ("maxLeased", change.max_leased.is_some()),
        ("deadLetterRetentionSeconds", change.dead_retention_ms.is_some()),
        ("timeoutSeconds", change.timeout_ms.is_some()),
        ("schedule", change.schedule.is_some() || change.schedule_payload.is_some()),
    ];
    fields.into_iter().find_map(|(field, differs)| differs.then_some(field))
}

/// Returns `desired` if it differs from `current`. Nodes omit a setting that they do not know, in
/// which case it counts as zero or empty.
fn if_changed<T: Default + PartialEq>(desired: T, current: &Option<T>) -> Option<T> {
    (desired != *current.as_ref().unwrap_or(&T::default())).then_some(desired)
}
