//! SCAN, KEYS and RANDOMKEY: walks over the keys of all partitions in the order of their hashes.
//!
//! A cursor needs no memory on any node and survives concurrent writes and changes of leadership.
//! Keys that the user does not see are left out.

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
use crate::reply::{check_size, scan_page};

/// A cursor is a partition and so many upper bits of a hash. It fits into a double, in which some
/// clients keep it.
const POSITION_BITS: u32 = f64::MANTISSA_DIGITS - PARTITIONS_MAX.ilog2();
const DROPPED_BITS: u32 = HASH_BITS - POSITION_BITS;

/// The most partitions that are read at once; their number doubles while few keys are found.
const WIDTH_MAX: usize = 8;
/// A call of SCAN returns after so many partitions, even without keys.
const VISITS_MAX: usize = 64;
/// Among how many neighbours a random key is chosen.
const CANDIDATES: u32 = 32;
/// The keys in a range of hashes on average: so few that it hardly ever has more than the
/// candidates.
const RANGE_KEYS: u64 = 12;
const DRAWS_MAX: u32 = 32;

/// The keys of some partitions that a filter selects.
pub(super) struct Listing<'a, P> {
    pub(super) partitions: &'a P,
    pub(super) filter: &'a Filter,
}

/// The wanted queues or topics, in order. The shards of a queue are queues too, and are left out.
pub async fn names<P: Partitions>(partitions: &P, filter: &Filter) -> Result<Vec<Bytes>, P::Error> {
    let listing = Listing { partitions, filter: &Filter { pattern: None, ..*filter } };
    let all: BTreeSet<_> = listing.keys().await?.into_iter().collect();
    let is_shard = |name: &Bytes| {
        filter.kind == Some(Kind::Queue)
            && split_shard(name).is_some_and(|(queue, shard)| {
                (1..QUEUE_SHARDS_MAX).contains(&shard) && all.contains(&queue)
            })
    };
    let is_wanted = |name: &Bytes| filter.pattern.as_ref().is_none_or(|it| matches(it, name));
    Ok(all.iter().filter(|name| is_wanted(name) && !is_shard(name)).cloned().collect())
}

impl<P: Partitions> Listing<'_, P> {
    /// A page with the keys that the filter selects and the client sees.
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

    /// One page and the cursor of the next.
    pub(super) async fn scan(&self, cursor: u64, count: u32) -> Result<Value, P::Error> {
        let first = match u16::try_from(cursor >> POSITION_BITS) {
            Ok(first) if first < self.partitions.total() => PartitionId(first),
            _ => return Ok(scan_page(0, Vec::new())),
        };
        let mut ahead = self.partitions.included();
        if cursor > 0 {
            // A partition that a walk has begun is finished even if its leadership has moved since.
            ahead.retain(|partition| *partition > first);
            ahead.insert(0, first);
        }
        let mut position = (cursor % (1 << POSITION_BITS)) << DROPPED_BITS;
        let mut keys = Vec::new();
        let mut visited = 0;
        while visited < ahead.len().min(VISITS_MAX) && keys.len() < count as usize {
            let missing = count - keys.len() as u32;
            let width = (visited + 1).min(WIDTH_MAX);
            let batch = ahead[visited..].iter().take(width);
            let pages: Vec<_> = batch.map(|it| self.advance(*it, position, missing)).collect();
            for page in try_join_all(pages).await? {
                keys.extend(page.keys);
                if let Some(next) = page.next {
                    return Ok(scan_page(encode_cursor(ahead[visited], next), keys));
                }
                visited += 1;
                if keys.len() >= count as usize {
                    break;
                }
            }
            position = 0;
        }
        Ok(scan_page(ahead.get(visited).map_or(0, |next| encode_cursor(*next, 0)), keys))
    }

    /// A page that is long enough for the next one to have another cursor.
    async fn advance(
        &self,
        partition: PartitionId,
        position: u64,
        count: u32,
    ) -> Result<KeyPage, P::Error> {
        let mut keys = Vec::new();
        let mut next = Some(position);
        while let Some(from) = next.filter(|next| next >> DROPPED_BITS == position >> DROPPED_BITS)
        {
            let page = self.page(partition, from, count).await?;
            keys.extend(page.keys);
            next = page.next;
        }
        Ok(KeyPage { keys, next })
    }

    /// All wanted keys.
    pub(super) async fn keys(&self) -> Result<Vec<Bytes>, P::Error> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        for partition in self.partitions.included() {
            let mut next = Some(0);
            while let Some(position) = next {
                let page = self.page(partition, position, SCAN_COUNT_MAX).await?;
                bytes += page.keys.iter().map(|key| size_of::<Value>() + key.len()).sum::<usize>();
                check_size(bytes)?;
                keys.extend(page.keys);
                next = page.next;
            }
        }
        Ok(keys)
    }

    /// A random key, each with the same chance. A partition is chosen by its number of keys; in it
    /// a range of hashes and a slot, again and again until the range has a key in that slot.
    pub(super) async fn random_key(&self) -> Result<Value, P::Error> {
        let included = self.partitions.included();
        let count = |it: &PartitionId| self.partitions.count(*it, self.filter.database);
        let counts: Vec<_> = included.iter().map(count).collect();
        let counts: Vec<_> = included.into_iter().zip(try_join_all(counts).await?).collect();
        let Ok(&(partition, keys)) =
            counts.choose_weighted(&mut rand::rng(), |(_, keys)| *keys.max(&0))
        else {
            return self.any_key().await;
        };
        let ranges = keys.unsigned_abs().div_ceil(RANGE_KEYS);
        let width = (1_u64 << HASH_BITS).div_ceil(ranges);
        for _ in 0..DRAWS_MAX {
            let start = width * rand::random_range(0..ranges);
            let mut page = self.page(partition, start, CANDIDATES).await?;
            page.keys.retain(|name| hash_of(&self.filter.database.key(name)) < start + width);
            let slot = rand::random_range(0..keys.min(CANDIDATES.into()) as usize);
            if let Some(key) = page.keys.get(slot) {
                return Ok(Value::Bulk(key.clone()));
            }
        }
        self.any_key().await
    }

    /// A key behind a random position of a random partition that has some. It serves users who see
    /// few keys.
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
                    // A user who sees few of the keys would need very many small pages.
                    (next, count) = (page.next, (2 * count).min(SCAN_COUNT_MAX));
                }
            }
        }
        Ok(Value::Null)
    }
}

fn encode_cursor(partition: PartitionId, position: u64) -> u64 {
    u64::from(partition.0) << POSITION_BITS | position >> DROPPED_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greatest_cursor_is_exact_as_a_double() {
        assert!(encode_cursor(PartitionId(PARTITIONS_MAX - 1), (1 << HASH_BITS) - 1) < 1 << 53);
    }
}
