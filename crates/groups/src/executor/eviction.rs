//! Keeps a cluster that is used as a cache within its limit (ADR 67).
//!
//! Each sweep gives a group its [budget](Budget), by the sizes that the other groups have reported.
//! Before the requests of an entry run, the leader evicts [candidates](super::candidates) in that
//! entry until the group is at its target. It knows its own size exactly, so the group exceeds the
//! target by one entry at most. If it finds nothing to evict, it tells the other groups, which then
//! make room. If they cannot either, it refuses writes that add data.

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

/// The most keys that one entry evicts, and the most samples that it takes. Requests wait
/// meanwhile.
const EVICTED_MAX: usize = 2_048;
const SAMPLES_MAX: usize = 8;

/// What the leader of a group keeps for eviction.
#[derive(Default)]
pub(super) struct Eviction {
    /// With the number of partitions that it is for: a split or a merge makes it wrong.
    budget: Option<(Budget, usize)>,
    /// The estimated bytes of one key, in the partitions whose bytes are not counted yet.
    key_bytes: BTreeMap<PartitionId, u64>,
    pub(super) candidates: Candidates,
    /// Whether a search has found that no key may be evicted. It is repeated at each sweep.
    cannot_evict: bool,
    /// The size of the group when requests last got a turn, and whether that was within the target.
    last_turn: Option<(u64, bool)>,
    /// Whether a search has found no key, or only evicted ones, while some entries were not
    /// committed.
    awaits_commit: bool,
    /// Whether the next entry has to evict even if no request waits.
    pub(super) is_due: bool,
    /// Whether writes that add data are refused.
    pub(super) is_full: bool,
}

/// Why evicting has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Evicted {
    /// As far as is needed or possible.
    Enough,
    /// One entry takes no more.
    ForNow,
    /// The same, and the last requests have added more than was evicted since. The next ones wait,
    /// or they would outrun it.
    Behind,
    /// A search sees only committed keys. Requests have to wait for the commit, or they could add
    /// keys faster than it is repeated.
    UntilCommit,
}

impl Executor {
    /// Sets the budget of `group`, and tells the others whether it can evict.
    pub(super) fn plan_eviction(&mut self, group: GroupId) -> Result<()> {
        let Some(policy) = self.eviction.filter(|_| self.may_execute(group)) else { return Ok(()) };
        let mut eviction = mem::take(self.eviction_of(group));
        let view = &self.cluster_view;
        let partitions = &self.groups[&group].partitions;

        let uncounted = partitions.iter().filter(|(_, state)| state.data_bytes().is_none());
        let key_bytes = |(partition, state): (&PartitionId, &PartitionState)| {
            (*partition, view.estimated_bytes(*partition) / state.keys)
        };
        eviction.key_bytes = uncounted.map(key_bytes).collect();
        let budget = policy.budget(partitions.len() as u64, self.other_groups(group));
        eviction.budget = Some((budget, partitions.len()));

        let sizes = partitions.iter().map(|(it, state)| (*it, (state.keys, state.data_bytes())));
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
        *self.eviction_of(group) = eviction;
        Ok(())
    }

    /// Their sizes are added up by partition, so that none counts twice while it is handed over.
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

    fn eviction_of(&mut self, group: GroupId) -> &mut Eviction {
        &mut self.groups.get_mut(&group).expect("it may execute").leader.eviction
    }
}

impl Eviction {
    /// Evicts keys in `entry` while its group is too large. `is_first` says whether all earlier
    /// entries are committed.
    pub(super) fn run(
        &mut self,
        executor: &Executor,
        machine: &StateMachine,
        (entry, is_first): (&mut OpenEntry<'_>, bool),
    ) -> Result<Evicted> {
        let awaits_commit = mem::take(&mut self.awaits_commit) && !is_first;
        (self.is_due, self.is_full) = (false, false);
        let budget = self.budget.filter(|(_, partitions)| *partitions == machine.partitions.len());
        let Some((Budget { target_bytes, bytes_max }, _)) = budget else {
            return Ok(Evicted::Enough);
        };
        let mut bytes =
            machine.partitions.keys().map(|it| self.bytes_of(*it, entry.size_of(*it))).sum();
        if bytes <= target_bytes {
            self.last_turn = Some((bytes, true));
            return Ok(Evicted::Enough);
        }

        // The requests that have crossed the target may have added keys that can be evicted.
        let bytes_before = bytes;
        let (turn_bytes, was_within) = self.last_turn.unwrap_or((bytes, false));
        self.cannot_evict &= !was_within;
        let search = self.search(executor, machine).filter(|_| !self.cannot_evict);
        let mut evicted = match &search {
            None => Evicted::Enough,
            Some(_) if awaits_commit => Evicted::UntilCommit,
            Some(search) => {
                self.evict(executor, search, (entry, is_first), &mut bytes, target_bytes)?
            }
        };
        (self.is_due, self.awaits_commit) =
            (evicted == Evicted::ForNow, evicted == Evicted::UntilCommit);
        if evicted == Evicted::ForNow && turn_bytes < bytes && bytes < bytes_before {
            evicted = Evicted::Behind;
        }
        let has_turn = matches!(evicted, Evicted::Enough | Evicted::ForNow);
        self.last_turn = Some((if has_turn { bytes } else { turn_bytes }, false));
        // No write is refused for an estimate.
        self.is_full = (search.is_none() || self.cannot_evict)
            && bytes > bytes_max
            && self.key_bytes.is_empty();
        Ok(evicted)
    }

    /// `None` if the policy evicts no key.
    fn search<'a>(&self, executor: &'a Executor, machine: &'a StateMachine) -> Option<Search<'a>> {
        let policy = executor.eviction?;
        let partitions = machine.partitions.iter().map(|(partition, state)| (*partition, state));
        Some(Search {
            engine: &*executor.engine,
            order: policy.order?,
            partitions: partitions.filter(|(_, state)| state.is_writable()).collect(),
            // No key that was meant to stay is given up for an estimate.
            all_keys: policy.all_keys && self.key_bytes.is_empty(),
            seed: executor.clock.now().0,
        })
    }

    /// Evicts keys until the group's `bytes` are at the target.
    fn evict(
        &mut self,
        executor: &Executor,
        search: &Search<'_>,
        (entry, is_first): (&mut OpenEntry<'_>, bool),
        bytes: &mut u64,
        target_bytes: u64,
    ) -> Result<Evicted> {
        let mut tried = 0;
        let mut samples = 0;
        let mut is_fruitless = false;
        while *bytes > target_bytes {
            if tried == EVICTED_MAX || samples > SAMPLES_MAX || entry.is_exhausted() {
                return Ok(Evicted::ForNow);
            }
            if let Some((partition, key, last_use)) = self.candidates.pop(search) {
                let before = entry.size_of(partition);
                let write = self.write_of(partition, key.clone(), search.all_keys);
                if entry.admits(partition, &write) {
                    entry.write_all(partition, vec![write])?;
                }
                // Until the commit, the lookups of keys without a known use would add up, and
                // displace the uses of keys that stay. Other keys take no more room, and their new
                // use keeps them out of the next sample's best.
                if last_use == Some(0) {
                    search.forget_use(partition, &key);
                }
                let after = entry.size_of(partition);
                executor.metrics.keys_evicted.inc_by(before.0 - after.0);
                *bytes = (*bytes + self.bytes_of(partition, after))
                    .saturating_sub(self.bytes_of(partition, before));
                (tried, is_fruitless) = (tried + 1, is_fruitless && before == after);
                continue;
            }

            // After a sample of keys that are gone or locked, the next one would have the same.
            if is_fruitless || !executor.blocking.run(|| self.candidates.refill(search))? {
                let is_committed = is_first && !entry.is_required();
                self.cannot_evict = is_committed && !is_fruitless;
                return Ok(if is_committed { Evicted::Enough } else { Evicted::UntilCommit });
            }
            (samples, is_fruitless) = (samples + 1, !self.candidates.is_empty());
        }
        Ok(Evicted::Enough)
    }

    /// The write that evicts `key` if the policy still allows it. `Evict` does nothing in a
    /// partition that has not counted its bytes, so that gets "expire now if you have a time to
    /// live".
    fn write_of(&self, partition: PartitionId, key: Bytes, all_keys: bool) -> Write {
        if self.key_bytes.contains_key(&partition) {
            Write::Expire { key, at: ExpireTime::At(0), condition: ExpireCondition::XxLt }
        } else {
            Write::Database(DatabaseWrite::Evict { keys: vec![key], down_to_bytes: 0, all_keys })
        }
    }

    /// The bytes of a partition with this [size](OpenEntry::size_of).
    fn bytes_of(&self, partition: PartitionId, (keys, bytes): (u64, Option<u64>)) -> u64 {
        bytes.unwrap_or_else(|| self.key_bytes.get(&partition).map_or(0, |each| each * keys))
    }
}
