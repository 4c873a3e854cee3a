//! Builds the `Keyspace` section of `INFO`.
//!
//! Tools find the databases to copy in this section, so it never contains a partial count.

use std::time::Duration;

use flin_commands::Mode;
use flin_commands::redis::databases::Partitions as _;
use flin_data::database::Database;
use flin_data::operation::{DatabaseRead, Read};
use flin_groups::clock::with_timeout;
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;
use futures::future::try_join_all;

use super::Context;
use crate::keyspace::partitions::VisiblePartitions;
use crate::keyspace::{OperationError, Result};

/// How long the other sections wait for the counts. It is long enough for an election, and shorter
/// than the timeouts of clients that send `INFO` when they connect.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The section in a reply that cannot contain the counts.
const UNAVAILABLE: &str = "# Keyspace\r\nkeyspace_unavailable:1\r\n";

/// Returns the reply to `INFO`, which consists of the `other` sections followed by the `Keyspace`
/// section. Without other sections, the command waits and fails like `DBSIZE`.
pub(crate) async fn info(context: &Context<'_>, other: &[u8]) -> Value {
    if other.is_empty() {
        return match keyspace_section(context).await {
            Ok(section) => append(other, &section),
            Err(error) => context.error(None, &error),
        };
    }

    // The other sections are needed most while partitions are unavailable.
    let clock = &*context.keyspace.services.clock;
    match with_timeout(clock, WAIT_MAX, keyspace_section(context)).await {
        Some(Ok(section)) => append(other, &section),
        Some(Err(_)) | None => info_without_key_counts(other),
    }
}

/// Returns a reply to `INFO` that consists of the `other` sections, and a `Keyspace` section which
/// says that the counts are unavailable.
pub fn info_without_key_counts(other: &[u8]) -> Value {
    append(other, UNAVAILABLE)
}

fn append(other: &[u8], section: &str) -> Value {
    let separator = if other.is_empty() { "" } else { "\r\n" };
    Value::Verbatim([other, separator.as_bytes(), section.as_bytes()].concat().into())
}

async fn keyspace_section(context: &Context<'_>) -> Result<String> {
    if let Err(why) = &context.topology.serving {
        let error = RequestError::TryLater(why.clone());
        return Err(OperationError::Failed { error, is_write: false });
    }

    let shard = (context.mode == Mode::Redirect).then_some(&context.topology.shard);
    let included = VisiblePartitions::new(context.keyspace, None, shard).included();
    let reads = included.into_iter().map(|partition| {
        context.keyspace.read_partition(partition, Read::Database(DatabaseRead::Statistics))
    });

    let mut totals = [[0_i64; 3]; Database::COUNT as usize];
    for reply in try_join_all(reads).await? {
        for (total, number) in totals.as_flattened_mut().iter_mut().zip(reply.into_array()?) {
            *total = total.saturating_add(number.to_integer()?);
        }
    }

    let mut text = String::from("# Keyspace\r\n");
    for (number, [keys, expires, ttl_ms]) in totals.into_iter().enumerate() {
        if keys > 0 {
            let average = ttl_ms / expires.max(1);
            text += &format!("db{number}:keys={keys},expires={expires},avg_ttl={average}\r\n");
        }
    }
    Ok(text)
}
