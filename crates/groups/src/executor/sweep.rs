//! Expires keys that nobody reads, fires timers, sets the budgets of a cache, and reports how large
//! partitions are.
//!
//! State machines have no clock, so a key is not gone when its time to live has passed but when a
//! command removes it, at the same index on all replicas. The leader's executor looks for such keys
//! from time to time, and proposes that command.

use std::collections::BTreeSet;

use flin_data::operation::{DatabaseWrite, Write};
use flin_data::read::has_due;
use flin_storage::ids::{FeatureLevel, GroupId, PartitionId};

use crate::error::Result;
use crate::executor::Executor;
use crate::executor::sample::{LedPartition, estimate_bytes};
use crate::executor::task::Request;

/// The most keys that one command removes.
pub(super) const EXPIRED_PER_COMMAND: u32 = 1_000;
/// The most partitions with uncounted keys that one sweep estimates, and lets count some more.
const ESTIMATES_PER_SWEEP: usize = 16;

impl Executor {
    /// Looks after the partitions of `groups`, which are led here.
    pub(crate) fn sweep(&mut self, groups: &[GroupId], with_upkeep: bool) -> Result<()> {
        let machines = groups.iter().filter_map(|group| self.groups.get(group));
        let partitions = machines.flat_map(|machine| &machine.partitions);
        let led: Vec<_> = partitions.map(|(partition, state)| (*partition, state)).collect();
        let mut due = BTreeSet::new();
        for &(partition, state) in &led {
            let now = self.clock.now().max(state.last_time);
            if state.is_writable() && has_due(&*self.engine, partition, state.due_from, now)? {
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

    /// Lets some partitions go on with their queues and streams from before feature level 4.
    fn index_timers(&self, led: &[LedPartition<'_>]) {
        if self.cluster_view.topology().allows(FeatureLevel::FOURTH) {
            let unfinished = led.iter().filter(|(_, state)| {
                state.keys > 0 && state.timers_indexed_until < u64::MAX && state.is_writable()
            });
            for (partition, _) in unfinished.take(ESTIMATES_PER_SWEEP) {
                self.propose(*partition, vec![Write::IndexTimers]);
            }
        }
    }

    /// Reports the sizes of the partitions, and returns where the next estimates begin.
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
            // A cache needs the size of each.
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

    /// Queues the partitions of `group` that are `due`, behind those that still wait from earlier
    /// sweeps.
    fn queue_expirations(&mut self, group: GroupId, due: &BTreeSet<PartitionId>) {
        let may_execute = self.may_execute(group);
        let Some(machine) = self.groups.get_mut(&group).filter(|_| may_execute) else { return };
        let queued = &mut machine.leader.expiring.partitions;
        for partition in due.iter().filter(|it| machine.partitions.contains_key(it)) {
            if !queued.contains(partition) {
                queued.push_back(*partition);
            }
            self.busy.insert(group);
        }
    }

    /// Proposes to remove expired keys. If that is lost, the next read or sweep that finds them
    /// repeats it.
    pub(crate) fn propose_expiration(&self, partition: PartitionId) {
        self.propose(partition, vec![Write::ExpireDue { limit: EXPIRED_PER_COMMAND }]);
    }

    /// Submits writes without waiting for their outcome. If they are lost, a later sweep repeats
    /// them.
    pub(crate) fn propose(&self, partition: PartitionId, writes: Vec<Write>) {
        let (answer, _) = tokio::sync::oneshot::channel();
        self.worker.execute(Request::Writes { partition, writes, answer });
    }
}
