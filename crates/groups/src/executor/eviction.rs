//! Keeps a cluster that is used as a cache within its size limit (docs/internals/storage.md).
//!
//! Each sweep gives a group a [budget](Budget) based on the sizes that the other groups have
//! reported. Before it runs an entry's requests, the leader evicts [candidates](super::candidates)
//! in the same entry until the group is back at its target size. The leader knows its own group's
//! size exactly, so the group exceeds the target by at most one entry. If the leader finds nothing
//! to evict, it tells the other groups, which evict more to compensate. If they cannot evict
//! either, the leader rejects writes that add data.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use flin_data::apply::OpenEntry;
use flin_data::keys::PartitionState;
use flin_data::operation::{DatabaseWrite, ExpireCondition, ExpireTime, Write};
use flin_storage::engine::Result;
use flin_storage::ids::{GroupId, PartitionId};

use super::candidates::{Candidates, Search};
use super::{Executor, StateMachine};
use crate::eviction_policy::{Budget, GroupSize};

/// The maximum numbers of keys evicted and samples taken in one entry. The limits bound how long
/// requests wait.
const EVICTED_MAX: usize = 2_048;
const SAMPLES_MAX: usize = 8;

/// The eviction state of a group's leader.
#[derive(Default)]
pub(super) struct Eviction {
    /// The budget, and the number of partitions for which it was computed. A split or merge
    /// invalidates the budget.
    budget: Option<(Budget, usize)>,
    /// The estimated bytes per key in each partition whose bytes have not been counted yet.
    key_bytes: BTreeMap<PartitionId, u64>,
    pub(super) candidates: Candidates,
    /// Whether a search found no key that may be evicted. Each sweep repeats the search.
    cannot_evict: bool,
    /// The group's size when requests last ran, and whether that size was within the target.
    last_turn: Option<(u64, bool)>,
    /// Whether a search found no keys, or only keys that were already evicted, while some entries
    /// were still uncommitted.
    awaits_commit: bool,
    /// Whether the next entry must evict keys even if no request is waiting.
    pub(super) is_due: bool,
    /// Whether writes that add data are rejected.
    pub(super) is_full: bool,
}

/// The reason why eviction stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EvictionOutcome {
    /// As many keys were evicted as necessary or possible.
    Enough,
    /// The entry has reached its eviction limit.
    LimitReached,
    /// The entry has reached its eviction limit, and the previous requests added more data than has
    /// been evicted since. The next requests must wait, or they would outpace eviction.
    Behind,
    /// A search sees only committed keys, so requests must wait for the commit. Otherwise, they
    /// could add keys faster than the search is repeated.
    WaitingForCommit,
}

impl Executor {
    /// Sets the budget of `group`, and tells the other groups whether it can evict keys.
    pub(super) fn plan_eviction(&mut self, group: GroupId) -> Result<()> {
        let Some(policy) = self.eviction.filter(|_| self.may_execute(group)) else { return Ok(()) };
        let mut eviction = mem::take(self.eviction_mut(group));
        let view = &self.cluster_view;
        let partitions = &self.groups[&group].partitions;

        let uncounted = partitions.iter().filter(|(_, state)| state.data_bytes().is_none());
        let key_bytes = |(partition, state): (&PartitionId, &PartitionState)| {
            (*partition, view.estimated_bytes(*partition) / state.keys)
        };
        eviction.key_bytes = uncounted.map(key_bytes).collect();
        let budget = policy.budget(partitions.len() as u64, self.other_groups(group));
        eviction.budget = Some((budget, partitions.len()));

        let sizes = partitions
            .iter()
            .map(|(partition, state)| (*partition, (state.keys, state.data_bytes())));
        let bytes: u64 = sizes.map(|(partition, size)| eviction.bytes_of(partition, size)).sum();
        let is_too_large = bytes > budget.target_bytes;
        view.set_cannot_evict(group, eviction.cannot_evict);

        eviction.candidates.forget(is_too_large || eviction.cannot_evict);
        if eviction.cannot_evict
            && let Some(search) = eviction.search(self, &self.groups[&group])
        {
            eviction.cannot_evict = !eviction.candidates.refill(&search)?;
        }

        eviction.is_due = is_too_large && policy.order.is_some() && !eviction.cannot_evict;
        self.busy.extend(eviction.is_due.then_some(group));
        *self.eviction_mut(group) = eviction;
        Ok(())
    }

    /// Returns the sizes of the other groups. The sizes are summed by partition, so that no
    /// partition is counted twice during a handover.
    fn other_groups(&self, group: GroupId) -> Vec<GroupSize> {
        let view = &self.cluster_view;
        let mut others = BTreeMap::<GroupId, GroupSize>::new();
        for (partition, owner) in (0..).map(PartitionId).zip(&view.topology().groups) {
            if !self.groups[&group].partitions.contains_key(&partition) {
                let size = others.entry(*owner).or_default();
                size.bytes += view.estimated_bytes(partition);
                size.partitions += 1;
                size.cannot_evict = *owner != group && view.leadership(*owner).cannot_evict;
            }
        }
        others.into_values().collect()
    }

    fn eviction_mut(&mut self, group: GroupId) -> &mut Eviction {
        &mut self.groups.get_mut(&group).expect("it may execute").leader.eviction
    }
}

impl Eviction {
    /// Evicts keys in `entry` while the group is above its target size. `is_first` is true if all
    /// earlier entries are committed.
    pub(super) fn run(
        &mut self,
        executor: &Executor,
        machine: &StateMachine,
        (entry, is_first): (&mut OpenEntry<'_>, bool),
    ) -> Result<EvictionOutcome> {
        let awaits_commit = mem::take(&mut self.awaits_commit) && !is_first;
        self.is_due = false;
        self.is_full = false;

        let budget = self.budget.filter(|(_, partitions)| *partitions == machine.partitions.len());
        let Some((Budget { target_bytes, bytes_max }, _)) = budget else {
            return Ok(EvictionOutcome::Enough);
        };

        let mut bytes =
            machine.partitions.keys().map(|id| self.bytes_of(*id, entry.size_of(*id))).sum();
        if bytes <= target_bytes {
            self.last_turn = Some((bytes, true));
            return Ok(EvictionOutcome::Enough);
        }

        // The requests that pushed the group over its target may have added evictable keys.
        let bytes_before = bytes;
        let (turn_bytes, was_within) = self.last_turn.unwrap_or((bytes, false));
        self.cannot_evict &= !was_within;

        let search = self.search(executor, machine).filter(|_| !self.cannot_evict);
        let mut evicted = match &search {
            None => EvictionOutcome::Enough,
            Some(_) if awaits_commit => EvictionOutcome::WaitingForCommit,
            Some(search) => {
                self.evict(executor, search, (entry, is_first), &mut bytes, target_bytes)?
            }
        };
        self.is_due = evicted == EvictionOutcome::LimitReached;
        self.awaits_commit = evicted == EvictionOutcome::WaitingForCommit;

        // Hold requests back if eviction is making progress but has not caught up with them.
        if evicted == EvictionOutcome::LimitReached && turn_bytes < bytes && bytes < bytes_before {
            evicted = EvictionOutcome::Behind;
        }
        let has_turn = matches!(evicted, EvictionOutcome::Enough | EvictionOutcome::LimitReached);
        self.last_turn = Some((if has_turn { bytes } else { turn_bytes }, false));

        // Never reject writes based on an estimated size.
        self.is_full = (search.is_none() || self.cannot_evict)
            && bytes > bytes_max
            && self.key_bytes.is_empty();
        Ok(evicted)
    }

    /// Returns the parameters for a candidate search, or `None` if the policy never evicts keys.
    fn search<'a>(&self, executor: &'a Executor, machine: &'a StateMachine) -> Option<Search<'a>> {
        let policy = executor.eviction?;
        let partitions = machine.partitions.iter().map(|(partition, state)| (*partition, state));
        Some(Search {
            engine: &*executor.engine,
            order: policy.order?,
            partitions: partitions.filter(|(_, state)| state.is_writable()).collect(),
            // Never evict a key without a time to live based on an estimated size.
            all_keys: policy.all_keys && self.key_bytes.is_empty(),
            seed: executor.clock.now().0,
        })
    }

    /// Evicts keys until the group's size, `bytes`, is down to the target.
    fn evict(
        &mut self,
        executor: &Executor,
        search: &Search<'_>,
        (entry, is_first): (&mut OpenEntry<'_>, bool),
        bytes: &mut u64,
        target_bytes: u64,
    ) -> Result<EvictionOutcome> {
        let mut tried = 0;
        let mut samples = 0;
        let mut is_fruitless = false;

        while *bytes > target_bytes {
            if tried == EVICTED_MAX || samples > SAMPLES_MAX || entry.is_exhausted() {
                return Ok(EvictionOutcome::LimitReached);
            }

            if let Some((partition, key, last_use)) = self.candidates.pop(search) {
                let before = entry.size_of(partition);
                let write = self.eviction_write(partition, key.clone(), search.all_keys);
                if entry.admits(partition, &write) {
                    entry.write_all(partition, vec![write])?;
                }

                // Evicting a key looks it up, which records a use. If the key had no recorded use,
                // forget the new one, because such uses would accumulate until the commit and
                // displace the uses of keys that stay. If the key had one, the new use needs no
                // extra space and keeps the key from being a candidate in the next sample.
                if last_use == Some(0) {
                    search.forget_use(partition, &key);
                }

                let after = entry.size_of(partition);
                executor.metrics.keys_evicted.inc_by(before.0 - after.0);
                *bytes = (*bytes + self.bytes_of(partition, after))
                    .saturating_sub(self.bytes_of(partition, before));
                tried += 1;
                is_fruitless = is_fruitless && before == after;
                continue;
            }

            // If a sample contained only deleted or locked keys, the next sample would contain the
            // same keys.
            if is_fruitless || !executor.blocking.run(|| self.candidates.refill(search))? {
                let is_committed = is_first && !entry.is_required();
                self.cannot_evict = is_committed && !is_fruitless;
                return Ok(if is_committed {
                    EvictionOutcome::Enough
                } else {
                    EvictionOutcome::WaitingForCommit
                });
            }
            samples += 1;
            is_fruitless = !self.candidates.is_empty();
        }
        Ok(EvictionOutcome::Enough)
    }

    /// Returns the write that evicts `key`, provided that the policy still allows it. `Evict` has
    /// no effect in a partition that has not counted its bytes yet, so in such a partition the
    /// write expires the key immediately if it has a time to live.
    fn eviction_write(&self, partition: PartitionId, key: Bytes, all_keys: bool) -> Write {
        if self.key_bytes.contains_key(&partition) {
            Write::Expire { key, at: ExpireTime::At(0), condition: ExpireCondition::XxLt }
        } else {
            Write::Database(DatabaseWrite::Evict { keys: vec![key], down_to_bytes: 0, all_keys })
        }
    }

    /// Returns the actual or estimated bytes of a partition with the given
    /// [size](OpenEntry::size_of).
    fn bytes_of(&self, partition: PartitionId, (keys, bytes): (u64, Option<u64>)) -> u64 {
        bytes.unwrap_or_else(|| self.key_bytes.get(&partition).map_or(0, |per_key| per_key * keys))
    }
}
