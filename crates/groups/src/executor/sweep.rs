//! Expires keys that nobody reads, evicts keys of a full cache, and estimates how large partitions are.
//!
//! State machines have no clock, so a key is not gone when its time to live has passed but when a command
//! removes it, at the same index on all replicas. The leader's executor looks for such keys from time to time,
//! and proposes that command.

use flin_data::operation::Write;
use flin_data::read::first_due;
use flin_storage::ids::{GroupId, PartitionId};

use crate::error::Fatal;
use crate::executor::Executor;
use crate::executor::estimate::estimate_bytes;
use crate::executor::task::Request;
use crate::routing::completion::ReplySender;

/// The most keys that one command removes.
const EXPIRED_PER_COMMAND: u32 = 1_000;
/// The most partitions whose size one sweep estimates.
const ESTIMATES_PER_SWEEP: usize = 16;

impl Executor {
    /// Looks after the partitions of `groups`, which are led here.
    pub(crate) fn sweep(&mut self, groups: &[GroupId]) -> Result<(), Fatal> {
        let machines = groups.iter().filter_map(|group| self.groups.get(group));
        let partitions = Vec::from_iter(machines.flat_map(|machine| &machine.partitions));
        for (partition, state) in &partitions {
            let now = self.clock.now().max(state.last_time);
            if first_due(&*self.engine, **partition, state.due_from)?.is_some_and(|due| due <= now)
            {
                self.propose_expiration(**partition);
            }
            self.evict(**partition, state.keys, state.due_from)?;
        }

        let start = self.next_estimate.checked_rem(partitions.len()).unwrap_or(0);
        let count = ESTIMATES_PER_SWEEP.min(partitions.len());
        for (partition, state) in partitions.iter().cycle().skip(start).take(count) {
            let bytes = estimate_bytes(&*self.engine, **partition, state.keys)?;
            self.cluster_view.set_estimated_bytes(**partition, bytes);
        }
        self.next_estimate = start + count;
        Ok(())
    }

    /// Proposes to remove expired keys. If that is lost, the next read or sweep that finds them repeats it.
    pub(crate) fn propose_expiration(&self, partition: PartitionId) {
        self.propose(partition, vec![Write::ExpireDue { limit: EXPIRED_PER_COMMAND }]);
    }

    /// Submits writes without waiting for their outcome. If they are lost, a later sweep repeats them.
    pub(crate) fn propose(&self, partition: PartitionId, writes: Vec<Write>) {
        self.worker.execute([Request::Writes {
            partition,
            writes,
            answer: ReplySender::ignored(),
        }]);
    }
}
