//! Estimates the size of a partition from its first records, since counting all of them would read the whole disk.

use std::ops::ControlFlow;

use flin_data::keys::{Space, element_bytes, space_range};
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;

use crate::error::Fatal;

/// The most records, and bytes, that an estimate reads.
const ESTIMATE_RECORDS: u64 = 64;
const ESTIMATE_BYTES: u64 = 256 << 10;

/// The bytes of `keys` records of a partition, if they are like its first ones on average.
pub(crate) fn estimate_bytes(
    engine: &dyn Engine,
    partition: PartitionId,
    keys: u64,
) -> Result<u64, Fatal> {
    let (from, to) = space_range(partition, Space::Data);
    let (mut records, mut bytes) = (0_u64, 0_u64);
    engine.scan(&from, &to, &mut |key, value| {
        records += 1;
        bytes += (key.len() + value.len()) as u64 + element_bytes(value);
        let enough = records == ESTIMATE_RECORDS || bytes >= ESTIMATE_BYTES;
        if enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(bytes.saturating_mul(keys).checked_div(records).unwrap_or(0))
}
