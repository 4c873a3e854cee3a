//! Reads the values of several keys at one instant.

use bytes::Bytes;
use flin_data::operation::{Read, Reply, VALUE_BYTES_MAX};
use flin_dispatch::keyspace::Keyspace;
use flin_groups::routing::requests::Operations;
use flin_proto::keys::GetResponse;
use tonic::Status;

use super::{batch, convert};

/// Returns one result for each of `keys`.
pub(super) async fn read(
    keyspace: &Keyspace<'_>,
    keys: &[Bytes],
) -> Result<Vec<GetResponse>, Status> {
    batch::check_count("keys", keys.len())?;
    let reads: Vec<_> = keys.iter().map(|key| Read::GetWithTtl { key: key.clone() }).collect();
    reads.iter().try_for_each(Read::check).map_err(convert::refusal)?;
    if reads.is_empty() {
        return Ok(Vec::new());
    }

    let replies = match keyspace.run(Operations::Reads(reads)).await {
        Ok(replies) => replies,
        Err(error) => {
            // Values far beyond the limit exhaust some buffer, and a retry would not help.
            check_size(total_length(keyspace, keys).await.unwrap_or(0))?;
            return Err(error.into());
        }
    };

    check_size(replies.iter().map(Reply::value_bytes).sum::<usize>() as u64)?;
    replies.into_iter().map(convert::found).collect()
}

async fn total_length(keyspace: &Keyspace<'_>, keys: &[Bytes]) -> Option<u64> {
    let reads = keys.iter().map(|key| Read::Length { key: key.clone() }).collect();
    let lengths = keyspace.run(Operations::Reads(reads)).await.ok()?;
    Some(lengths.iter().filter_map(|length| length.to_integer().ok()).map(i64::unsigned_abs).sum())
}

/// Applies the limit for one value to their total, so that the reply fits every buffer on its way.
fn check_size(bytes: u64) -> Result<(), Status> {
    if bytes <= VALUE_BYTES_MAX as u64 {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "the values add up to more than {VALUE_BYTES_MAX} bytes, ask for fewer keys at a time"
    )))
}
