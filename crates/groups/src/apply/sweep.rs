//! Expires keys that nobody reads, evicts keys of a full cache, and estimates how large groups are.
//!
//! State machines have no clock, so a key is not gone when its time to live has passed but when a command
//! removes it, at the same index on all replicas. The leader's applier looks for such keys from time to time,
//! and proposes that command.

use flin_data::operation::Write;
use flin_data::read::first_due;
use flin_storage::ids::GroupId;
use tracing::debug;

use crate::apply::applier::Applier;
use crate::apply::estimate::estimate_bytes;
use crate::error::Fatal;
use crate::mailbox::Input;
use crate::routing::completion::ReplySender;

/// The most keys that one command removes.
const EXPIRED_PER_COMMAND: u32 = 1_000;
/// The most groups whose size one sweep estimates.
const ESTIMATES_PER_SWEEP: usize = 8;

impl Applier {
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

    /// Proposes writes whose outcome nobody waits for. Returns false if the worker's mailbox is full; nothing
    /// is done then.
    pub(crate) fn propose(&self, group: GroupId, writes: Vec<Write>) -> bool {
        let answer = ReplySender::ignored();
        let is_sent = self.worker.tell(Input::Write { group, writes, answer });
        if !is_sent {
            debug!(%group, "the mailbox is full, keys are removed later");
        }
        is_sent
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
