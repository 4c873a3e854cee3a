//! Builds the `Keyspace` section of `INFO`.

use std::time::Duration;

use flin_commands::Mode;
use flin_commands::redis::databases::Partitions as _;
use flin_data::database::Database;
use flin_data::operation::{DatabaseRead, Read, Reply};
use flin_resp::Value;
use flin_storage::ids::PartitionId;
use futures::future::join_all;
use tokio::time::timeout;

use super::Context;
use crate::keyspace::partitions::VisiblePartitions;

/// The timeout for reading a partition's statistics. Slower partitions are omitted, because clients
/// send `INFO` when they connect, and that has to work even during a failover.
const READ_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns the reply to `INFO`, which consists of the `other` sections followed by the `Keyspace`
/// section.
pub(crate) async fn info(context: &Context<'_>, other: &[u8]) -> Value {
    let only_led = (context.mode == Mode::Redirect).then_some(context.topology);
    let all = VisiblePartitions::new(context.keyspace, None, only_led);
    let included = if context.topology.serving.is_ok() { all.included() } else { Vec::new() };

    let mut totals = [[0_i64; 3]; Database::COUNT as usize];
    for numbers in join_all(included.into_iter().map(|partition| numbers(context, partition))).await
    {
        for (total, number) in totals.as_flattened_mut().iter_mut().zip(numbers) {
            *total = total.saturating_add(number.to_integer().unwrap_or(0));
        }
    }

    let mut text = String::from(if other.is_empty() { "" } else { "\r\n" }) + "# Keyspace\r\n";
    for (number, [keys, expires, ttl_ms]) in totals.into_iter().enumerate() {
        if keys > 0 {
            let average = ttl_ms / expires.max(1);
            text += &format!("db{number}:keys={keys},expires={expires},avg_ttl={average}\r\n");
        }
    }
    Value::Verbatim([other, text.as_bytes()].concat().into())
}

/// Returns a partition's reply to [`DatabaseRead::Statistics`], or an empty list if the reply does
/// not arrive in time.
async fn numbers(context: &Context<'_>, partition: PartitionId) -> Vec<Reply> {
    let read = Read::Database(DatabaseRead::Statistics);
    match timeout(READ_TIMEOUT, context.keyspace.read_partition(partition, read)).await {
        Ok(Ok(Reply::Array(numbers))) => numbers,
        _ => Vec::new(),
    }
}
