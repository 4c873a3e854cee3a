//! Serves reads that could not be served on their connection's thread. Each read waits until its
//! group has applied the read index that Raft confirmed for it (Ongaro's thesis, 6.4), and sees
//! only committed rows.

use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::is_locked;
use flin_storage::ids::{GroupId, LogIndex, Term};

use super::Executor;
use super::task::Reads;
use crate::error::Result;
use crate::routing::requests::RequestError;

pub(super) struct WaitingReads {
    /// The index that the group must apply before the reads are served.
    pub(super) index: LogIndex,
    pub(super) batches: Vec<Reads>,
    /// See [`Task::Read`](super::task::Task::Read).
    pub(super) led_in: Option<Term>,
    /// For a batch that is waiting for a lock, the partition's index when the batch first
    /// encountered the lock.
    pub(super) arrived: Option<LogIndex>,
}

impl Executor {
    /// Serves reads, or queues them until the group has applied their index and transactions have
    /// released their keys.
    pub(super) fn read(&mut self, group: GroupId, reads: WaitingReads) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        if machine.state.applied < reads.index {
            machine.waiting_reads.push(reads);
            return Ok(());
        }
        let WaitingReads { batches, led_in, arrived, .. } = reads;
        batches.into_iter().try_for_each(|batch| self.answer(group, batch, led_in, arrived))
    }

    pub(super) fn answer_waiting_reads(&mut self, group: GroupId) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        let applied = machine.state.applied;
        let ready: Vec<WaitingReads> =
            machine.waiting_reads.extract_if(.., |reads| reads.index <= applied).collect();
        ready.into_iter().try_for_each(|reads| self.read(group, reads))
    }

    /// Serves a batch of reads from the current state.
    ///
    /// An expired key must first be removed by a command, so that it disappears at the same index
    /// on all replicas. The leader proposes that command and retries the reads afterwards. A
    /// follower leaves such reads to the leader.
    fn answer(
        &mut self,
        group: GroupId,
        batch: Reads,
        led_in: Option<Term>,
        arrived: Option<LogIndex>,
    ) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group).filter(|_| !batch.answer.is_closed())
        else {
            return Ok(());
        };

        // A follower must not serve reads if a replica on this node has diverged from its leader. A
        // former leader must not serve a later leader's writes, which that leader's own readers may
        // not see yet.
        let partition = batch.partition;
        let not_leader = RequestError::NotLeader { leader: None };
        let is_trusted = match led_in {
            Some(term) => machine.state.applied_term <= term,
            None => !self.worker.partitions.differs(),
        };
        let Some(state) = machine.partitions.get(&partition).filter(|_| is_trusted) else {
            drop(batch.answer.send(Err(not_leader)));
            return Ok(());
        };

        let arrived = arrived.unwrap_or(state.applied);
        let index = machine.state.applied.next();
        let later =
            |batch| WaitingReads { index, batches: vec![batch], led_in, arrived: Some(arrived) };
        if is_locked(&state.transactions, &batch.reads, arrived) {
            machine.waiting_reads.push(later(batch));
            return Ok(());
        }

        match read_all(&*self.engine, partition, state, self.clock.now(), &batch.reads)? {
            ReadOutcome::Reply(replies) => {
                drop(batch.answer.send(self.unsent_replies.track_replies(replies)))
            }
            ReadOutcome::ExpireFirst if led_in.is_none() => {
                drop(batch.answer.send(Err(not_leader)))
            }
            ReadOutcome::ExpireFirst => {
                machine.waiting_reads.push(later(batch));
                self.propose_expiration(partition);
            }
        }
        Ok(())
    }
}
