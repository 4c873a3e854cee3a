//! Evicts keys when a cluster that is used as a cache holds more data than it may (like Redis with
//! `volatile-ttl`).
//!
//! Only keys with a time to live are evicted, those first that would expire soonest; but a key that was read
//! recently is passed over once. The leader of a partition chooses the keys and removes them with a command. That
//! command is "expire now if you have a time to live" (`EXPIREAT key 0 XX LT`), so a key that was meanwhile set
//! without one stays.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::keys::{EngineKey, expiry_range};
use flin_data::operation::{ExpireCondition, ExpireTime, Write};
use flin_storage::engine::Engine;
use flin_storage::ids::{PartitionId, Timestamp};

use crate::error::Fatal;
use crate::executor::Executor;
use crate::executor::estimate::estimate_bytes;

/// The most keys that one command evicts, and the most bytes of their names.
const EVICTED_MAX: u64 = 5_000;
const KEY_BYTES_MAX: usize = 256 << 10;
/// So many keys are looked at for each that is evicted. If all of them were read recently, those that expire
/// soonest are evicted all the same.
const CANDIDATES_PER_EVICTION: usize = 4;

impl Executor {
    /// Evicts keys of a partition that is led here if it holds more than its share of the cluster's limit. `keys`
    /// is how many it has, and none of them expires before `due_from`.
    pub(crate) fn evict(
        &self,
        partition: PartitionId,
        keys: u64,
        due_from: Timestamp,
    ) -> Result<(), Fatal> {
        let Some(bytes_max) = self.evict_above_bytes else { return Ok(()) };
        let partitions =
            self.cluster_view.topology().cluster.as_ref().map_or(1, |state| state.partitions);
        let bytes = estimate_bytes(&*self.engine, partition, keys)?;
        let Some(excess) = bytes.checked_sub(bytes_max / u64::from(partitions.max(1)) + 1) else {
            return Ok(());
        };
        let count = excess / (bytes / keys.max(1)).max(1) + 1;
        let count = count.min(EVICTED_MAX) as usize;
        let evicted = keys_to_evict(&*self.engine, partition, due_from, count)?;
        if evicted.is_empty() {
            return Ok(());
        }
        let evicted_count = evicted.len() as u64;
        let writes = evicted.into_iter().map(|key| Write::Expire {
            key,
            at: ExpireTime::At(0),
            condition: ExpireCondition::XxLt,
        });
        self.propose(partition, writes.collect());
        self.metrics.keys_evicted.inc_by(evicted_count);
        Ok(())
    }
}

/// Chooses up to `count` keys of `partition` that have a time to live.
fn keys_to_evict(
    engine: &dyn Engine,
    partition: PartitionId,
    due_from: Timestamp,
    count: usize,
) -> Result<Vec<Bytes>, Fatal> {
    let (from, to) = expiry_range(partition, due_from, Timestamp(u64::MAX));
    let (mut idle, mut recently_read) = (Vec::new(), Vec::new());
    let (mut candidates, mut key_bytes) = (0, 0);
    engine.scan(&from, &to, &mut |entry, _| {
        if let Some((_, EngineKey::Expiry(_, key))) = EngineKey::parse(entry) {
            let was_read = engine.was_read(&EngineKey::Data(key).to_bytes(partition));
            let keys = if was_read { &mut recently_read } else { &mut idle };
            keys.push(Bytes::copy_from_slice(key));
            key_bytes += key.len();
        }
        candidates += 1;
        let enough = idle.len() >= count || candidates >= CANDIDATES_PER_EVICTION * count;
        if enough || key_bytes > KEY_BYTES_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    idle.append(&mut recently_read);
    idle.truncate(count);
    Ok(idle)
}
