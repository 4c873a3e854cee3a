//! SCAN, KEYS and RANDOMKEY: walks over the keys of all partitions in the order of their hashes.
//!
//! A cursor needs no memory on any node and survives concurrent writes and changes of leadership. Keys that the user does not
//! see are left out.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::keys::{HASH_BITS, hash_of};
use flin_data::operation::{
    KeyPage, Kind, QUEUE_SHARDS_MAX, REPLY_BYTES_MAX, Refusal, SCAN_COUNT_MAX, split_shard,
};
use flin_data::read::matches;
use flin_data::slot::PARTITIONS_MAX;
use flin_resp::Value;
use flin_storage::ids::PartitionId;
use futures::future::try_join_all;
use rand::seq::{IndexedRandom, SliceRandom};

use super::partitions::Partitions;
use crate::procedure::Filter;
use crate::reply::scan_page;

/// A cursor is a partition and so many upper bits of a hash. It fits into a double, in which some clients keep it.
const POSITION_BITS: u32 = f64::MANTISSA_DIGITS - PARTITIONS_MAX.ilog2();
const DROPPED_BITS: u32 = HASH_BITS - POSITION_BITS;

/// The most partitions that are read at once; their number doubles while few keys are found.
const WIDTH_MAX: usize = 8;
/// A call of SCAN returns after so many partitions, even without keys.
const VISITS_MAX: usize = 64;
/// Among how many neighbours a random key is chosen.
const CANDIDATES: u32 = 32;
/// The keys in a range of hashes on average: so few that it hardly ever has more than the candidates.
const RANGE_KEYS: u64 = 12;
const DRAWS_MAX: u32 = 32;

/// A page with the keys that `filter` selects and the client sees.
async fn visible_page<P: Partitions>(
    partitions: &P,
    filter: &Filter,
    partition: PartitionId,
    position: u64,
    count: u32,
) -> Result<KeyPage, P::Error> {
    let mut page = partitions.page(partition, filter, position, count).await?;
    page.keys.retain(|name| partitions.sees_key(name));
    Ok(page)
}

fn encode_cursor(partition: PartitionId, position: u64) -> u64 {
    u64::from(partition.0) << POSITION_BITS | position >> DROPPED_BITS
}

/// One page and the cursor of the next.
pub(super) async fn scan<P: Partitions>(
    partitions: &P,
    filter: &Filter,
    cursor: u64,
    count: u32,
) -> Result<Value, P::Error> {
    let first = match u16::try_from(cursor >> POSITION_BITS) {
        Ok(first) if first < partitions.total() => PartitionId(first),
        _ => return Ok(scan_page(0, Vec::new())),
    };
    let mut ahead = partitions.included();
    if cursor > 0 {
        // A partition that a walk has begun is finished even if its leadership has moved since.
        ahead.retain(|partition| *partition > first);
        ahead.insert(0, first);
    }
    let mut position = (cursor % (1 << POSITION_BITS)) << DROPPED_BITS;
    let (mut keys, mut visited) = (Vec::new(), 0);
    while visited < ahead.len().min(VISITS_MAX) && keys.len() < count as usize {
        let (missing, width) = (count - keys.len() as u32, (visited + 1).min(WIDTH_MAX));
        let batch = ahead[visited..].iter().take(width);
        let pages: Vec<_> = batch
            .map(|partition| advance(partitions, *partition, filter, position, missing))
            .collect();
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
async fn advance<P: Partitions>(
    partitions: &P,
    partition: PartitionId,
    filter: &Filter,
    position: u64,
    count: u32,
) -> Result<KeyPage, P::Error> {
    let (mut keys, mut next) = (Vec::new(), Some(position));
    while let Some(from) = next.filter(|next| next >> DROPPED_BITS == position >> DROPPED_BITS) {
        let page = visible_page(partitions, filter, partition, from, count).await?;
        keys.extend(page.keys);
        next = page.next;
    }
    Ok(KeyPage { keys, next })
}

/// All wanted keys.
pub(super) async fn keys<P: Partitions>(
    partitions: &P,
    filter: &Filter,
) -> Result<Vec<Bytes>, P::Error> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    for partition in partitions.included() {
        let mut next = Some(0);
        while let Some(position) = next {
            let page =
                visible_page(partitions, filter, partition, position, SCAN_COUNT_MAX).await?;
            bytes += page.keys.iter().map(|key| size_of::<Value>() + key.len()).sum::<usize>();
            if bytes > REPLY_BYTES_MAX {
                return Err(Refusal::ReplyTooLarge.into());
            }
            keys.extend(page.keys);
            next = page.next;
        }
    }
    Ok(keys)
}

/// The wanted queues or topics, in order. The shards of a queue are queues too, and are left out.
pub async fn names<P: Partitions>(partitions: &P, filter: &Filter) -> Result<Vec<Bytes>, P::Error> {
    let all = BTreeSet::from_iter(keys(partitions, &Filter { pattern: None, ..*filter }).await?);
    let is_shard = |name: &Bytes| {
        filter.kind == Some(Kind::Queue)
            && split_shard(name).is_some_and(|(queue, shard)| {
                (1..QUEUE_SHARDS_MAX).contains(&shard) && all.contains(&queue)
            })
    };
    let is_wanted = |name: &Bytes| filter.pattern.as_ref().is_none_or(|it| matches(it, name));
    Ok(all.iter().filter(|name| is_wanted(name) && !is_shard(name)).cloned().collect())
}

/// A random key, each with the same chance. A partition is chosen by its number of keys; in it a range of hashes and a slot, again
/// and again until the range has a key in that slot.
pub(super) async fn random_key<P: Partitions>(
    partitions: &P,
    filter: &Filter,
) -> Result<Value, P::Error> {
    let included = partitions.included();
    let counts: Vec<_> = included.iter().map(|it| partitions.count(*it, filter.database)).collect();
    let counts: Vec<_> = included.into_iter().zip(try_join_all(counts).await?).collect();
    let Ok(&(partition, keys)) =
        counts.choose_weighted(&mut rand::rng(), |(_, keys)| *keys.max(&0))
    else {
        return any_key(partitions, filter).await;
    };
    let ranges = keys.unsigned_abs().div_ceil(RANGE_KEYS);
    let width = (1_u64 << HASH_BITS).div_ceil(ranges);
    for _ in 0..DRAWS_MAX {
        let start = width * rand::random_range(0..ranges);
        let mut page = visible_page(partitions, filter, partition, start, CANDIDATES).await?;
        page.keys.retain(|name| hash_of(&filter.database.key(name)) < start + width);
        if let Some(key) =
            page.keys.get(rand::random_range(0..keys.min(CANDIDATES.into()) as usize))
        {
            return Ok(Value::Bulk(key.clone()));
        }
    }
    any_key(partitions, filter).await
}

/// A key behind a random position of a random partition that has some. It serves users who see few keys.
async fn any_key<P: Partitions>(partitions: &P, filter: &Filter) -> Result<Value, P::Error> {
    let mut included = partitions.included();
    included.shuffle(&mut rand::rng());
    for partition in included {
        for start in [rand::random_range(0..1 << HASH_BITS), 0] {
            let (mut next, mut count) = (Some(start), CANDIDATES);
            while let Some(position) = next {
                let page = visible_page(partitions, filter, partition, position, count).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greatest_cursor_is_exact_as_a_double() {
        assert!(encode_cursor(PartitionId(PARTITIONS_MAX - 1), (1 << HASH_BITS) - 1) < 1 << 53);
    }
}
