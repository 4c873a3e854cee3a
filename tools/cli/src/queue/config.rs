//! The `flin queue config`, `pause` and `resume` commands.

use clap::Args;
use flin_proto::keys::{ConfigureQueueRequest, QueueSettings};

use super::views::{PauseState, Settings};
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Result;
use crate::units::parse_ms;

#[derive(Debug, Args)]
pub(crate) struct Config {
    /// The queue
    queue: Data,
    /// The number of deliveries after which a message becomes a dead letter. 0 means never
    #[arg(long, value_name = "NUMBER")]
    max_deliveries: Option<u64>,
    /// How long a taken message is leased, such as 30s
    #[arg(long = "visibility", value_name = "TIME", value_parser = parse_ms)]
    visibility_ms: Option<u64>,
    /// How long messages are kept, such as 7d. 0 means forever
    #[arg(long = "retention", value_name = "TIME", value_parser = parse_ms)]
    retention_ms: Option<u64>,
    /// The maximum number of messages, not counting dead letters. 0 means unlimited
    #[arg(long, value_name = "NUMBER")]
    max_length: Option<u64>,
    /// Whether a full queue drops its oldest message instead of rejecting new messages
    #[arg(long, value_name = "BOOL")]
    drop_oldest: Option<bool>,
    /// How long message ids are remembered for deduplication, such as 5m
    #[arg(long = "deduplication", value_name = "TIME", value_parser = parse_ms)]
    deduplication_ms: Option<u64>,
    /// The number of partitions that the queue is spread across. It can be increased later, but not
    /// decreased
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u64>,
    /// The delay after the first failed delivery, such as 1s. It doubles with each further failure
    #[arg(long = "retry-delay", value_name = "TIME", value_parser = parse_ms)]
    retry_delay_ms: Option<u64>,
    /// The maximum retry delay, such as 15m
    #[arg(long = "retry-delay-max", value_name = "TIME", value_parser = parse_ms)]
    retry_delay_max_ms: Option<u64>,
    /// The maximum number of concurrent leases across all workers. 0 means unlimited
    #[arg(long, value_name = "NUMBER")]
    max_leased: Option<u64>,
    /// How long dead letters are kept, such as 7d. 0 means forever
    #[arg(long = "dead-retention", value_name = "TIME", value_parser = parse_ms)]
    dead_retention_ms: Option<u64>,
    /// The default time limit of each delivery, such as 10m. 0 means unlimited
    #[arg(long = "timeout", value_name = "TIME", value_parser = parse_ms)]
    timeout_ms: Option<u64>,
    /// A cron expression in UTC, such as "0 6 * * MON". The queue pushes one message at each tick.
    /// An empty value removes the schedule and its payload
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// The payload of the scheduled messages
    #[arg(long, value_name = "PAYLOAD")]
    schedule_payload: Option<Data>,
}

impl Config {
    /// Changes the specified settings, and returns all settings.
    pub(super) async fn run(self, connection: &Connection) -> Result<Settings> {
        let settings = QueueSettings {
            max_deliveries: self.max_deliveries,
            visibility_ms: self.visibility_ms,
            retention_ms: self.retention_ms,
            max_length: self.max_length,
            drop_oldest: self.drop_oldest,
            deduplication_ms: self.deduplication_ms,
            shards: self.shards,
            retry_delay_ms: self.retry_delay_ms,
            retry_delay_max_ms: self.retry_delay_max_ms,
            paused: None,
            max_leased: self.max_leased,
            dead_retention_ms: self.dead_retention_ms,
            timeout_ms: self.timeout_ms,
            schedule: self.schedule,
            schedule_payload: self.schedule_payload.map(|payload| payload.0),
        };
        let changes = (settings != QueueSettings::default()).then_some(settings);
        Ok(configure(connection, &self.queue, changes).await?.into())
    }
}

/// Pauses or resumes a queue.
pub(super) async fn set_paused(
    connection: &Connection,
    queue: Data,
    paused: bool,
) -> Result<PauseState> {
    let changes = QueueSettings { paused: Some(paused), ..QueueSettings::default() };
    let paused = configure(connection, &queue, Some(changes)).await?.paused();
    Ok(PauseState { queue, paused })
}

pub(super) async fn read_settings(connection: &Connection, queue: &Data) -> Result<QueueSettings> {
    configure(connection, queue, None).await
}

async fn configure(
    connection: &Connection,
    queue: &Data,
    settings: Option<QueueSettings>,
) -> Result<QueueSettings> {
    let request = ConfigureQueueRequest { queue: queue.0.clone(), settings };
    connection.answer(connection.queues().configure(request).await)
}
