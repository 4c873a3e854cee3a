//! Expires keys that nobody reads, evicts keys of a full cache, and estimates how large groups are.
//!
//! State machines have no clock, so a key is not gone when its time to live has passed but when a command
//! removes it, at the same index on all replicas. The leader's executor looks for such keys from time to time,
//! and proposes that command.

use flin_data::operation::Write;
use flin_data::read::first_due;
use flin_storage::ids::GroupId;

use crate::error::Fatal;
use crate::executor::Executor;
use crate::executor::estimate::estimate_bytes;
use crate::executor::task::Request;
use crate::routing::completion::ReplySender;

/// The most keys that one command removes.
const EXPIRED_PER_COMMAND: u32 = 1_000;
/// The most groups whose size one sweep estimates.
const ESTIMATES_PER_SWEEP: usize = 8;

impl Executor {
    /// Looks after `groups`, which are led here.
    pub(crate) fn sweep(&mut self, groups: &[GroupId]) -> Result<(), Fatal> {
        for group in groups {
            let Some(machine) = self.groups.get(group) else { continue };
            let (due_from, keys) = (machine.state.due_from, machine.state.keys);
            let now = self.clock.now().max(machine.state.last_time);
            if first_due(&*self.engine, *group, due_from)?.is_some_and(|due| due <= now) {
                self.propose_expiration(*group);
            }
            self.evict(*group, keys, due_from)?;
        }
        self.estimate(groups)
    }

    /// Proposes to remove expired keys. If that is lost, the next read or sweep that finds them repeats it.
    pub(crate) fn propose_expiration(&self, group: GroupId) {
        self.propose(group, vec![Write::ExpireDue { limit: EXPIRED_PER_COMMAND }]);
    }

    /// Submits writes without waiting for their outcome. If they are lost, a later sweep repeats them.
    pub(crate) fn propose(&self, group: GroupId, writes: Vec<Write>) {
        let answer = ReplySender::ignored();
        self.worker.executors.submit([(group, Request::Writes { writes, answer })]);
    }

    /// Estimates the live data of the next few groups, in turn.
    fn estimate(&mut self, groups: &[GroupId]) -> Result<(), Fatal> {
        let Some(start) = self.next_estimate.checked_rem(groups.len()) else { return Ok(()) };
        self.next_estimate = self.next_estimate.wrapping_add(ESTIMATES_PER_SWEEP);
        let count = ESTIMATES_PER_SWEEP.min(groups.len());
        for group in groups.iter().cycle().skip(start).take(count) {
            let Some(machine) = self.groups.get(group) else { continue };
            let bytes = estimate_bytes(&*self.engine, *group, machine.state.keys)?;
            self.cluster_view.set_estimated_bytes(*group, bytes);
        }
        Ok(())
    }
}
