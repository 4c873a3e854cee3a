//! Selects the keys that a full cache evicts next from a Raft group.
//!
//! As in Redis, the candidates are the best keys in a sample, so there is no need to keep all keys
//! in order. A sample contains the keys in one hash range, from all of the group's partitions. Each
//! sample starts where the previous one ended, like the hand of a clock. Policies that evict the
//! keys that expire soonest use the expiry indexes instead. So do policies that evict only keys
//! with a time to live, when there are few such keys.

use std::ops::ControlFlow;
use std::{iter, mem};

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::{EngineKey, hash_of, indexes};
use flin_storage::engine::{Edit, Engine, Result};
use flin_storage::ids::{PartitionId, Timestamp};

use super::sample::{self, HASHES, LedPartition};
use crate::eviction_policy::EvictionOrder;

/// The number of keys sampled for each key that is evicted.
const SAMPLED_PER_EVICTION: usize = 6;
/// The number of keys sampled per partition, each of which costs a seek. The total sample size is
/// clamped to the two limits below.
const SAMPLED_PER_PARTITION: usize = 32;
const SAMPLED_MIN: usize = 1_024;
const SAMPLED_MAX: usize = 8_192;
/// The maximum memory for a sample. Only long keys reach this limit.
const SAMPLE_BYTES_MAX: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Candidates {
    /// The current candidates, with the best one last.
    best: Vec<Candidate>,
    /// The hash at which the next sample starts.
    hand: u64,
    /// How far the hand has moved since it last found a key.
    searched: u64,
    /// The time from which the next scan of the expiry indexes starts. Keys that expire earlier are
    /// already candidates or have been evicted, and a scan would have to skip their tombstones.
    expiries_from: Timestamp,
}

struct Candidate {
    /// The sort key, where the lowest is evicted first: the expiry time or last use, followed by a
    /// random number.
    rank: (u64, u64),
    partition: PartitionId,
    key: Bytes,
}

/// The parameters of a search for candidates.
pub(super) struct Search<'a> {
    pub(super) engine: &'a dyn Engine,
    pub(super) partitions: Vec<LedPartition<'a>>,
    pub(super) order: EvictionOrder,
    pub(super) all_keys: bool,
    pub(super) seed: u64,
}

#[derive(Default)]
struct Sample {
    keys: Vec<Candidate>,
    bytes: usize,
    /// The expiry time up to which the sample is complete. At least one partition has unsampled
    /// keys that expire after this time, and they may expire sooner than keys sampled from other
    /// partitions.
    complete_until: Option<u64>,
}

impl Candidates {
    /// Returns the next key to evict, along with its [last use](Engine::last_use) if the policy
    /// orders keys by use. Skips keys that have been used since they were sampled.
    pub(super) fn pop(&mut self, search: &Search<'_>) -> Option<(PartitionId, Bytes, Option<u64>)> {
        let goes_by_use = search.order == EvictionOrder::LeastRecentlyUsed;
        iter::from_fn(|| self.best.pop()).find_map(|Candidate { rank, partition, key }| {
            let last_use = goes_by_use.then(|| search.last_use(partition, &key));
            last_use.is_none_or(|used| used <= rank.0).then_some((partition, key, last_use))
        })
    }

    /// Adds the keys in an entry's `edits` as candidates if they expire too early for the next
    /// sample to find them.
    pub(super) fn note(&mut self, edits: &[Edit]) {
        if self.expiries_from == Timestamp::default() {
            return;
        }

        for edit in edits {
            if let Edit::Record { key, value, .. } = edit
                && let Some(expires) = indexes::expiry_of(&indexes::entry_of(value.as_deref()))
                && expires < self.expiries_from
                && let Some((partition, EngineKey::Data(key))) = EngineKey::parse(key)
                && !Database::is_receipt_key(key)
            {
                let rank = (expires.0, 0);
                let key = Bytes::copy_from_slice(key);
                let position = self.best.partition_point(|candidate| candidate.rank > rank);
                self.best.insert(position, Candidate { rank, partition, key });
            }
        }

        let bytes: usize = self.best.iter().map(Candidate::bytes).sum();
        if self.best.len() > SAMPLED_MAX || bytes > SAMPLE_BYTES_MAX {
            self.forget(true);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.best.is_empty()
    }

    /// Resets the search state that newer keys may have invalidated. This always forgets which keys
    /// expire soonest. Unless `goes_on` is set, it also forgets which hash ranges had no
    /// candidates.
    pub(super) fn forget(&mut self, goes_on: bool) {
        if !goes_on {
            self.searched = 0;
        }
        if mem::take(&mut self.expiries_from) != Timestamp::default() {
            self.best.clear();
        }
    }

    /// Takes the next sample. Returns false if the group is known to have no key to evict.
    pub(super) fn refill(&mut self, search: &Search<'_>) -> Result<bool> {
        let count =
            (SAMPLED_PER_PARTITION * search.partitions.len()).clamp(SAMPLED_MIN, SAMPLED_MAX);

        let mut sample = match search.order {
            EvictionOrder::SoonestExpiry => Sample::default(),
            _ => self.sample_by_hash(search, count)?,
        };

        // If few keys have a time to live, the expiry indexes find them more reliably.
        if !search.all_keys && sample.keys.len() < count / SAMPLED_PER_PARTITION {
            sample = search.sample_by_expiry(self.expiries_from, count)?;
            if sample.keys.is_empty() && mem::take(&mut self.expiries_from) != Timestamp::default()
            {
                sample = search.sample_by_expiry(self.expiries_from, count)?;
            }
        }

        // Keep the best keys of the sample, with the very best last.
        let Sample { mut keys, complete_until, .. } = sample;
        keys.sort_unstable_by_key(|candidate| candidate.rank);
        keys.truncate(keys.len().div_ceil(SAMPLED_PER_EVICTION));
        keys.retain(|candidate| complete_until.is_none_or(|last| candidate.rank.0 <= last));
        keys.reverse();
        self.best = keys;

        if let Some(worst) = self.best.first() {
            self.searched = 0;
            if search.order == EvictionOrder::SoonestExpiry {
                self.expiries_from = Timestamp(worst.rank.0);
            }
        }
        Ok(!self.best.is_empty() || (search.all_keys && self.searched < HASHES))
    }

    /// Samples about `count` keys, starting at the hand, and returns the evictable ones.
    fn sample_by_hash(&mut self, search: &Search<'_>, count: usize) -> Result<Sample> {
        let width = (HASHES / search.keys() * count as u64).min(HASHES);
        // Always sample the full width. A short range at the end would give a small sample, whose
        // best key might be in active use.
        let start = self.hand.min(HASHES - width);
        self.hand = (start + width) % HASHES;
        self.searched = self.searched.saturating_add(width);

        let mut sample = Sample::default();
        for &led in &search.partitions {
            sample::visit_by_hash(
                search.engine,
                led,
                start..start + width,
                |key, entry| match entry
                    .is_some_and(|entry| entry.is_evictable(key, search.all_keys))
                {
                    true => sample.add(search.candidate(led.0, key, Timestamp::default())),
                    false => ControlFlow::Continue(()),
                },
            )?;
        }
        Ok(sample)
    }
}

impl Search<'_> {
    /// Samples about `count` keys: in each partition, the keys that expire first, starting at the
    /// time `from`.
    fn sample_by_expiry(&self, from: Timestamp, count: usize) -> Result<Sample> {
        let mut sample = Sample::default();
        for &led in &self.partitions {
            let share = led.1.keys * count as u64 / self.keys();
            let end = sample.keys.len() + SAMPLED_PER_EVICTION + share as usize;
            sample::visit_by_expiry(self.engine, led, from, |key, expires| {
                if Database::is_receipt_key(key) {
                    return ControlFlow::Continue(());
                }

                let flow = sample.add(self.candidate(led.0, key, expires));
                if flow.is_continue() && sample.keys.len() < end {
                    return flow;
                }
                if self.order == EvictionOrder::SoonestExpiry {
                    sample.complete_until =
                        sample.complete_until.into_iter().chain([expires.0]).min();
                }
                ControlFlow::Break(())
            })?;
        }
        Ok(sample)
    }

    /// Returns the total number of keys, or 1 if there are none.
    fn keys(&self) -> u64 {
        self.partitions.iter().map(|(_, state)| state.keys).sum::<u64>().max(1)
    }

    fn candidate(&self, partition: PartitionId, key: &[u8], expires: Timestamp) -> Candidate {
        let first = match self.order {
            EvictionOrder::SoonestExpiry => expires.0,
            EvictionOrder::LeastRecentlyUsed => self.last_use(partition, key),
            EvictionOrder::Random => 0,
        };
        let rank = (first, hash_of(&(hash_of(key) ^ self.seed).to_le_bytes()));
        Candidate { rank, partition, key: Bytes::copy_from_slice(key) }
    }

    fn last_use(&self, partition: PartitionId, key: &[u8]) -> u64 {
        self.engine.last_use(&EngineKey::Data(key).to_bytes(partition))
    }

    pub(super) fn forget_use(&self, partition: PartitionId, key: &[u8]) {
        self.engine.forget_use(&EngineKey::Data(key).to_bytes(partition));
    }
}

impl Candidate {
    fn bytes(&self) -> usize {
        size_of::<Candidate>() + self.key.len()
    }
}

impl Sample {
    fn add(&mut self, candidate: Candidate) -> ControlFlow<()> {
        self.bytes += candidate.bytes();
        self.keys.push(candidate);
        if self.bytes < SAMPLE_BYTES_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}
