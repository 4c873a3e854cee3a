//! Reads and changes the settings of a queue.

use std::time::Duration;

use bytes::Bytes;
use redis::ToRedisArgs;

use super::{Fields, Queue};
use crate::error::Result;
use crate::request::{Effect, ms};

/// The basic settings of a queue. [`ExtendedSettings`] has the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueSettings {
    /// The number of deliveries after which a message becomes a dead letter. 0 means no limit.
    pub max_deliveries: u64,
    /// The default lease duration.
    pub lease: Duration,
    /// The retention time for messages that have no TTL of their own. Zero keeps them forever.
    pub retention: Duration,
    /// The maximum number of messages, excluding dead letters. 0 means no limit.
    pub max_length: u64,
    /// Whether a full queue drops its oldest message to make space. If false, it rejects the new
    /// message.
    pub drop_oldest: bool,
    /// How long the queue remembers [`Push::deduplication`] ids.
    pub deduplication: Duration,
    /// The number of partitions that the queue is spread over, for when a single partition cannot
    /// handle the load. Messages are ordered only within each shard. The number can be increased
    /// later, but not decreased.
    pub shards: u64,
}

/// The settings of a queue that are changed individually, with methods such as [`Queue::pause`] and
/// [`Queue::set_schedule`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedSettings {
    /// The delay after the first failed delivery, which doubles with each further failure.
    pub retry_delay: Duration,
    /// The maximum retry delay.
    pub retry_delay_max: Duration,
    /// Whether deliveries are paused.
    pub paused: bool,
    /// The maximum number of concurrent leases across all workers. 0 means no limit.
    pub max_leased: u64,
    /// How long dead letters are kept. Zero keeps them forever.
    pub dead_retention: Duration,
    /// The default time limit of each delivery. Zero means no limit.
    pub timeout: Duration,
    /// The cron expression according to which the queue pushes a message to itself.
    pub schedule: Option<String>,
    /// The payload of the scheduled messages.
    pub schedule_payload: Bytes,
}

impl Queue {
    /// Returns the queue's basic settings.
    pub async fn settings(&self) -> Result<QueueSettings> {
        let mut fields = self.read_settings().await?;
        Ok(QueueSettings {
            max_deliveries: fields.take("max-deliveries")?,
            lease: fields.take_duration("visibility-ms")?,
            retention: fields.take_duration("retention-ms")?,
            max_length: fields.take("max-length")?,
            drop_oldest: fields.take("drop-oldest")?,
            deduplication: fields.take_duration("deduplication-ms")?,
            shards: fields.take("shards")?,
        })
    }

    /// Returns the settings that are not part of [`QueueSettings`].
    pub async fn extended_settings(&self) -> Result<ExtendedSettings> {
        let mut fields = self.read_settings().await?;
        Ok(ExtendedSettings {
            retry_delay: fields.take_duration("retry-delay-ms")?,
            retry_delay_max: fields.take_duration("retry-delay-max-ms")?,
            paused: fields.take("paused")?,
            max_leased: fields.take("max-leased")?,
            dead_retention: fields.take_duration("dead-retention-ms")?,
            timeout: fields.take_duration("timeout-ms")?,
            schedule: fields.take("schedule")?,
            schedule_payload: fields.take("schedule-payload")?,
        })
    }

    /// Changes all settings in [`QueueSettings`] in a single request. The [`ExtendedSettings`] keep
    /// their values.
    pub async fn configure(&self, settings: QueueSettings) -> Result<()> {
        let values = [
            ("max-deliveries", settings.max_deliveries),
            ("visibility-ms", ms(settings.lease)),
            ("retention-ms", ms(settings.retention)),
            ("max-length", settings.max_length),
            ("drop-oldest", settings.drop_oldest.into()),
            ("deduplication-ms", ms(settings.deduplication)),
            ("shards", settings.shards),
        ];
        let request = self.request("Q.CONFIG", Effect::NotIdempotent);
        self.client.ask(request.arg(&values[..])).await
    }

    /// Configures the backoff for failed deliveries. A message is delayed by `first` after its
    /// first failure, and the delay doubles with each further failure, up to `longest`.
    pub async fn set_retry_delay(&self, first: Duration, longest: Duration) -> Result<()> {
        self.set((("retry-delay-ms", ms(first)), ("retry-delay-max-ms", ms(longest)))).await
    }

    async fn read_settings(&self) -> Result<Fields> {
        self.client.ask(self.request("Q.CONFIG", Effect::ReadOnly)).await.map(Fields)
    }

    async fn set(&self, settings: impl ToRedisArgs) -> Result<()> {
        self.client.ask(self.request("Q.CONFIG", Effect::Idempotent).arg(settings)).await
    }
}

impl Queue {
    /// Stops deliveries to all workers. Running jobs continue, and the queue still accepts
    /// messages.
    pub async fn pause(&self) -> Result<()> {
        self.set(("paused", 1)).await
    }

    /// Resumes deliveries after [`Queue::pause`].
    pub async fn resume(&self) -> Result<()> {
        self.set(("paused", 0)).await
    }

    /// Limits the number of concurrent leases across all workers. 0 removes the limit.
    pub async fn set_max_leased(&self, leases: u64) -> Result<()> {
        self.set(("max-leased", leases)).await
    }

    /// Sets how long dead letters are kept, including existing ones. Zero keeps them forever.
    pub async fn set_dead_retention(&self, retention: Duration) -> Result<()> {
        self.set(("dead-retention-ms", ms(retention))).await
    }

    /// Sets the time limit of each delivery, for messages that have no limit of their own. Zero
    /// removes the limit.
    pub async fn set_timeout(&self, timeout: Duration) -> Result<()> {
        self.set(("timeout-ms", ms(timeout))).await
    }

    /// Makes the queue push one message with `payload` at each tick of `schedule`, which is a cron
    /// expression in UTC such as `0 6 * * MON`. The message's `scheduled-at` header holds the time
    /// of the tick in Unix milliseconds.
    pub async fn set_schedule(&self, schedule: &str, payload: impl AsRef<[u8]>) -> Result<()> {
        self.set((("schedule", schedule), ("schedule-payload", payload.as_ref()))).await
    }

    /// Removes the queue's schedule.
    pub async fn remove_schedule(&self) -> Result<()> {
        self.set(("schedule", "")).await
    }
}
