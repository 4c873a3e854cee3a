//! Implements `SCAN`, `KEYS` and `RANDOMKEY`, which iterate over the keys of all partitions in hash
//! order.
//!
//! A cursor needs no state on any node, and stays valid across concurrent writes and leader
//! changes. Keys that the user may not see are omitted.
//!
//! On port 6384, a scan covers only some partitions, and the low bits of its cursor are a *tag*
//! that identifies them. If one of them moves away, its new node's scan may already have passed it.
//! The scan then continues over all remaining partitions, which can repeat keys but misses none.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::keys::{HASH_BITS, hash_of};
use flin_data::operation::{KeyPage, Kind, QUEUE_SHARDS_MAX, SCAN_COUNT_MAX, split_shard};
use flin_data::read::matches;
use flin_data::slot::PARTITIONS_MAX;
use flin_resp::Value;
use flin_storage::ids::PartitionId;
use futures::future::try_join_all;
use rand::seq::{IndexedRandom, SliceRandom};

use super::partitions::Partitions;
use crate::procedure::Filter;
use crate::reply::check_size;

/// The number of high hash bits in a cursor, which consists of a partition and a hash position. The
/// whole cursor has to fit into a double, because some clients store it as one.
const POSITION_BITS: u32 = f64::MANTISSA_DIGITS - PARTITIONS_MAX.ilog2();
const DROPPED_BITS: u32 = HASH_BITS - POSITION_BITS;

const TAG_BITS: u32 = 12;
const TAG_MAX: u64 = (1 << TAG_BITS) - 1;
/// The tag of a scan that covers all partitions.
const ALL_PARTITIONS: u64 = 0;

/// The maximum number of partitions that are read concurrently. The number starts at 1 and doubles
/// as long as too few keys are found.
const CONCURRENCY_MAX: usize = 8;
/// The maximum number of partitions that one `SCAN` call visits, even if it finds no keys.
const VISITS_MAX: usize = 64;
/// The number of adjacent keys from which a random key is chosen.
const CANDIDATES: u32 = 32;
/// The average number of keys in a hash range. It is small enough that a range rarely contains more
/// than `CANDIDATES` keys.
const RANGE_KEYS: u64 = 12;

/// The maximum number of attempts to draw a uniformly random key.
const DRAWS_MAX: u32 = 32;

/// The keys in a set of partitions that match a filter.
pub(super) struct Listing<'a, P> {
    pub(super) partitions: &'a P,
    pub(super) filter: &'a Filter,
}

/// Returns the sorted names of the queues or topics that match `filter`. A queue's shards are
/// queues themselves, but are omitted.
pub async fn names<P: Partitions>(partitions: &P, filter: &Filter) -> Result<Vec<Bytes>, P::Error> {
    let listing = Listing { partitions, filter: &Filter { pattern: None, ..*filter } };
    let all: BTreeSet<_> = listing.keys().await?.into_iter().collect();

    let is_shard = |name: &Bytes| {
        filter.kind == Some(Kind::Queue)
            && split_shard(name).is_some_and(|(queue, shard)| {
                (1..QUEUE_SHARDS_MAX).contains(&shard) && all.contains(&queue)
            })
    };
    let is_wanted =
        |name: &Bytes| filter.pattern.as_ref().is_none_or(|pattern| matches(pattern, name));
    Ok(all.iter().filter(|name| is_wanted(name) && !is_shard(name)).cloned().collect())
}

impl<P: Partitions> Listing<'_, P> {
    /// Returns a page of the keys that match the filter and that the client may see.
    async fn page(
        &self,
        partition: PartitionId,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, P::Error> {
        let mut page = self.partitions.page(partition, self.filter, position, count).await?;
        page.keys.retain(|name| self.partitions.sees_key(name));
        Ok(page)
    }

    /// Returns the next cursor and a page of keys, as `SCAN` does.
    pub(super) async fn scan(
        &self,
        cursor: u64,
        count: u32,
    ) -> Result<(u64, Vec<Bytes>), P::Error> {
        let first = match u16::try_from(cursor >> POSITION_BITS) {
            Ok(first) if first < self.partitions.total() => PartitionId(first),
            _ => return Ok((0, Vec::new())),
        };

        let tag_bits = if self.partitions.shard_version().is_some() { TAG_BITS } else { 0 };
        let (mut ahead, tag) = self.scanned_partitions(cursor);
        ahead.retain(|partition| *partition >= first);

        // The tag replaces the low bits of the position.
        let round_down = |cursor: u64| cursor >> tag_bits << tag_bits;
        let cursor_at = |partition, position| round_down(encode_cursor(partition, position)) | tag;
        let mut position = (round_down(cursor) % (1 << POSITION_BITS)) << DROPPED_BITS;
        let mut keys = Vec::new();
        let mut visited = 0;
        while visited < ahead.len().min(VISITS_MAX) && keys.len() < count as usize {
            let missing = count - keys.len() as u32;
            let width = (visited + 1).min(CONCURRENCY_MAX);
            let batch = ahead[visited..].iter().take(width);
            let pages: Vec<_> = batch
                .map(|partition| self.advance(*partition, position, missing, tag_bits))
                .collect();

            for page in try_join_all(pages).await? {
                keys.extend(page.keys);
                if let Some(next) = page.next {
                    return Ok((cursor_at(ahead[visited], next), keys));
                }
                visited += 1;
                if keys.len() >= count as usize {
                    break;
                }
            }
            position = 0;
        }

        Ok((ahead.get(visited).map_or(0, |next| cursor_at(*next, 0)), keys))
    }

    /// Returns the partitions that the scan with `cursor` covers, and the tag for its next cursor.
    fn scanned_partitions(&self, cursor: u64) -> (Vec<PartitionId>, u64) {
        if let Some(shard) = self.partitions.shard_version() {
            // A client with an outdated topology may not scan the new owners of the other slots.
            let tag = 1 + shard.generation % TAG_MAX;
            if (cursor == 0 && shard.is_known) || cursor & TAG_MAX == tag {
                return (self.partitions.included(), tag);
            }
        }
        ((0..self.partitions.total()).map(PartitionId).collect(), ALL_PARTITIONS)
    }

    /// Returns a page that advances far enough to change the cursor. Cursors drop the low hash
    /// bits, so a shorter page could return the same cursor again.
    async fn advance(
        &self,
        partition: PartitionId,
        position: u64,
        count: u32,
        tag_bits: u32,
    ) -> Result<KeyPage, P::Error> {
        let dropped = DROPPED_BITS + tag_bits;
        let mut keys = Vec::new();
        let mut next = Some(position);
        while let Some(from) = next.filter(|next| next >> dropped == position >> dropped) {
            let page = self.page(partition, from, count).await?;
            keys.extend(page.keys);
            next = page.next;
        }
        Ok(KeyPage { keys, next })
    }

    /// Returns all matching keys.
    pub(super) async fn keys(&self) -> Result<Vec<Bytes>, P::Error> {
        loop {
            if let Some(keys) = self.keys_if_memory_allows().await? {
                return Ok(keys);
            }
            self.partitions.wait_for_memory().await?;
        }
    }

    async fn keys_if_memory_allows(&self) -> Result<Option<Vec<Bytes>>, P::Error> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        for partition in self.partitions.included() {
            let mut next = Some(0);
            while let Some(position) = next {
                let page = self.page(partition, position, SCAN_COUNT_MAX).await?;
                bytes += page.keys.iter().map(|key| size_of::<Value>() + key.len()).sum::<usize>();
                check_size(bytes)?;
                if !self.partitions.reserve(bytes) {
                    return Ok(None);
                }

                keys.extend(page.keys);
                next = page.next;
            }
        }
        Ok(Some(keys))
    }

    /// Returns a uniformly random key.
    ///
    /// This first chooses a partition, weighted by its key count. It then repeatedly draws a hash
    /// range and an index, until the range has a key at that index.
    pub(super) async fn random_key(&self) -> Result<Value, P::Error> {
        let included = self.partitions.included();
        let counts = self.partitions.counts(&included, self.filter.database).await?;
        let counts: Vec<_> = included.into_iter().zip(counts).collect();
        let Ok(&(partition, keys)) =
            counts.choose_weighted(&mut rand::rng(), |(_, keys)| *keys.max(&0))
        else {
            return self.any_key().await;
        };

        let ranges = keys.unsigned_abs().div_ceil(RANGE_KEYS);
        let width = (1_u64 << HASH_BITS).div_ceil(ranges);
        for _ in 0..DRAWS_MAX {
            let start = width * rand::random_range(0..ranges);
            let index = rand::random_range(0..keys.min(CANDIDATES.into()) as u32);
            let page = self.partitions.page(partition, self.filter, start, index + 1).await?;
            if let Some(name) = page.keys.get(index as usize)
                && hash_of(&self.filter.database.key(name)) < start + width
                && self.partitions.sees_key(name)
            {
                return Ok(Value::Bulk(name.clone()));
            }
        }

        self.any_key().await
    }

    /// Returns a key that follows a random position in a random non-empty partition. This is the
    /// fallback for users who may only see a few of the keys.
    async fn any_key(&self) -> Result<Value, P::Error> {
        let mut included = self.partitions.included();
        included.shuffle(&mut rand::rng());

        for partition in included {
            for start in [rand::random_range(0..1 << HASH_BITS), 0] {
                let mut next = Some(start);
                let mut count = CANDIDATES;
                while let Some(position) = next {
                    let page = self.page(partition, position, count).await?;
                    if let Some(key) = page.keys.choose(&mut rand::rng()) {
                        return Ok(Value::Bulk(key.clone()));
                    }

                    // Double the page size, or a user who may only see a few keys would need a huge
                    // number of small pages.
                    next = page.next;
                    count = (2 * count).min(SCAN_COUNT_MAX);
                }
            }
        }
        Ok(Value::Null)
    }
}

pub(super) fn encode_cursor(partition: PartitionId, position: u64) -> u64 {
    u64::from(partition.0) << POSITION_BITS | position >> DROPPED_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_cursor_is_exactly_representable_as_a_double() {
        assert!(encode_cursor(PartitionId(PARTITIONS_MAX - 1), (1 << HASH_BITS) - 1) < 1 << 53);
    }
}
