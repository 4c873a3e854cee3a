//! The periodic sweep, which expires keys that no client reads, fires timers, sets cache budgets
//! and reports partition sizes.
//!
//! State machines have no clock, so a key does not disappear when its time to live elapses. It
//! disappears when a command removes it, at the same index on all replicas. The leader's executor
//! periodically looks for such keys and proposes that command.

use std::collections::BTreeSet;

use flin_data::operation::{DatabaseWrite, Write};
use flin_data::read::{first_expiry, has_due_timers};
use flin_storage::ids::{GroupId, PartitionId, Timestamp};

use crate::error::Result;
use crate::executor::Executor;
use crate::executor::sample::{LedPartition, estimate_bytes};
use crate::executor::task::Request;

/// The maximum number of expired keys that one command removes.
pub(super) const EXPIRED_PER_COMMAND: u32 = 1_000;
/// One sweep estimates the size and advances the count of at most this many partitions with
/// uncounted keys.
const ESTIMATES_PER_SWEEP: usize = 16;
/// How far a sweep looks ahead for the next expiry. The next sweep is due in half of that time.
const LOOKAHEAD_MS: u64 = 1_000;

impl Executor {
    /// Sweeps the partitions of `groups`, which this node leads.
    pub(crate) fn sweep(&mut self, groups: &[GroupId], with_upkeep: bool) -> Result<()> {
        let machines = groups.iter().filter_map(|group| self.groups.get(group));
        let partitions = machines.flat_map(|machine| &machine.partitions);
        let led: Vec<_> = partitions.map(|(partition, state)| (*partition, state)).collect();

        // Searching a queued partition would only step over the tombstones of its removed keys.
        let machines = groups.iter().filter_map(|group| self.groups.get(group));
        let queued: BTreeSet<_> =
            machines.flat_map(|machine| &machine.leader.expiring.partitions).collect();

        let mut due = BTreeSet::new();
        for &(partition, state) in led.iter().filter(|(partition, _)| !queued.contains(partition)) {
            let now = self.clock.now().max(state.last_time);
            let first_expiry = self.find_first_expiry((partition, state), now)?;
            if state.is_writable()
                && (first_expiry <= now
                    || has_due_timers(&*self.engine, partition, state.due_from, now)?)
            {
                due.insert(partition);
            }
        }

        if with_upkeep {
            self.index_timers(&led);
            self.next_estimate = self.measure(&led)?;
        }

        for group in groups {
            self.queue_expirations(*group, &due);
            self.plan_eviction(*group)?;
        }
        Ok(())
    }

    /// Returns a lower bound on the expiry times in a partition, and tells it to readers. The bound
    /// is exact unless it lies well after `now`.
    fn find_first_expiry(&self, led: LedPartition<'_>, now: Timestamp) -> Result<Timestamp> {
        let (partition, state) = led;
        let horizon = Timestamp(now.0.saturating_add(LOOKAHEAD_MS));
        let found = first_expiry(&*self.engine, partition, state.due_from, horizon)?;

        let mut counts = self.worker.partitions.of(partition).key_counts();
        debug_assert!(
            found.is_none_or(|expires| expires >= counts.first_expiry),
            "no key may expire before the time that readers rely on"
        );
        counts.first_expiry = found.unwrap_or(horizon);
        Ok(counts.first_expiry)
    }

    /// Continues indexing the timers of queues and streams from before feature level 4, in a
    /// limited number of partitions.
    fn index_timers(&self, led: &[LedPartition<'_>]) {
        let unfinished = led.iter().filter(|(_, state)| {
            state.keys > 0 && state.timers_indexed_until < u64::MAX && state.is_writable()
        });
        for (partition, _) in unfinished.take(ESTIMATES_PER_SWEEP) {
            self.propose(*partition, vec![Write::IndexTimers]);
        }
    }

    /// Reports the partitions' sizes, and returns the position at which the next round of estimates
    /// starts.
    fn measure(&self, led: &[LedPartition<'_>]) -> Result<usize> {
        let mut uncounted = Vec::new();
        for &(partition, state) in led {
            match state.data_bytes() {
                Some(bytes) => self.cluster_view.set_estimated_bytes(partition, bytes),
                None => uncounted.push((partition, state)),
            }
        }

        let start = self.next_estimate.checked_rem(uncounted.len()).unwrap_or(0);
        uncounted.rotate_left(start);
        for (turn, (partition, state)) in uncounted.into_iter().enumerate() {
            // A cache needs an estimate for every partition.
            if turn < ESTIMATES_PER_SWEEP || self.eviction.is_some() {
                let bytes = estimate_bytes(&*self.engine, (partition, state))?;
                self.cluster_view.set_estimated_bytes(partition, bytes);
            }
            if turn < ESTIMATES_PER_SWEEP && state.is_separate() && state.is_writable() {
                self.propose(partition, vec![Write::Database(DatabaseWrite::CountBytes)]);
            }
        }
        Ok(start + ESTIMATES_PER_SWEEP)
    }

    /// Queues the partitions of `group` that are `due`, behind the partitions still queued from
    /// earlier sweeps.
    fn queue_expirations(&mut self, group: GroupId, due: &BTreeSet<PartitionId>) {
        let may_execute = self.may_execute(group);
        let Some(machine) = self.groups.get_mut(&group).filter(|_| may_execute) else { return };
        let queued = &mut machine.leader.expiring.partitions;
        for partition in due.iter().filter(|id| machine.partitions.contains_key(id)) {
            if !queued.contains(partition) {
                queued.push_back(*partition);
            }
            self.busy.insert(group);
        }
    }

    /// Proposes the removal of expired keys. If the proposal is lost, the next read or sweep that
    /// finds the keys proposes it again.
    pub(crate) fn propose_expiration(&self, partition: PartitionId) {
        self.propose(partition, vec![Write::ExpireDue { limit: EXPIRED_PER_COMMAND }]);
    }

    /// Submits writes without waiting for their outcome. If they are lost, a later sweep submits
    /// them again.
    pub(crate) fn propose(&self, partition: PartitionId, writes: Vec<Write>) {
        let (answer, _) = tokio::sync::oneshot::channel();
        self.worker.execute(Request::Writes { partition, writes, answer });
    }
}
