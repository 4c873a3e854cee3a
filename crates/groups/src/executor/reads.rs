//! Reads that no lease could answer. Each waits until its group has applied the read index that
//! raft confirmed for it (Ongaro's thesis, 6.4), and sees committed rows only.

use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::is_locked;
use flin_storage::ids::{GroupId, LogIndex};

use super::Executor;
use super::task::Reads;
use crate::error::Result;
use crate::routing::requests::RequestError;

pub(super) struct WaitingReads {
    /// What the group has to apply first.
    pub(super) index: LogIndex,
    pub(super) batches: Vec<Reads>,
    pub(super) is_leader: bool,
    /// For one batch that waits for a lock: the index of its partition when it first met that.
    pub(super) arrived: Option<LogIndex>,
}

impl Executor {
    /// Answers reads, or lets them wait until the group has applied their index and transactions
    /// have released their keys.
    pub(super) fn read(&mut self, group: GroupId, reads: WaitingReads) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        if machine.state.applied < reads.index {
            machine.waiting_reads.push(reads);
            return Ok(());
        }
        let WaitingReads { batches, is_leader, arrived, .. } = reads;
        batches.into_iter().try_for_each(|batch| self.answer(group, batch, is_leader, arrived))
    }

    pub(super) fn answer_waiting_reads(&mut self, group: GroupId) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        let applied = machine.state.applied;
        let ready: Vec<WaitingReads> =
            machine.waiting_reads.extract_if(.., |reads| reads.index <= applied).collect();
        ready.into_iter().try_for_each(|reads| self.read(group, reads))
    }

    /// Answers a batch of reads from the state as it is now.
    ///
    /// An expired key has to be removed by a command first, so that it is gone on all replicas at
    /// the same index. The leader proposes that command and reads again after it. A follower leaves
    /// such reads to the leader.
    fn answer(
        &mut self,
        group: GroupId,
        batch: Reads,
        is_leader: bool,
        arrived: Option<LogIndex>,
    ) -> Result<()> {
        let Some(machine) = self.groups.get_mut(&group).filter(|_| !batch.answer.is_closed())
        else {
            return Ok(());
        };
        let partition = batch.partition;
        let not_leader = RequestError::NotLeader { leader: None };
        let is_trusted = is_leader || !self.worker.partitions.differs();
        let Some(state) = machine.partitions.get(&partition).filter(|_| is_trusted) else {
            drop(batch.answer.send(Err(not_leader)));
            return Ok(());
        };
        let arrived = arrived.unwrap_or(state.applied);
        let index = machine.state.applied.next();
        let later =
            |batch| WaitingReads { index, batches: vec![batch], is_leader, arrived: Some(arrived) };
        if is_locked(&state.transactions, &batch.reads, arrived) {
            machine.waiting_reads.push(later(batch));
            return Ok(());
        }
        match read_all(&*self.engine, partition, state, self.clock.now(), &batch.reads)? {
            ReadOutcome::Reply(replies) => {
                drop(batch.answer.send(self.unsent_replies.track_replies(replies)))
            }
            ReadOutcome::ExpireFirst if !is_leader => drop(batch.answer.send(Err(not_leader))),
            ReadOutcome::ExpireFirst => {
                machine.waiting_reads.push(later(batch));
                self.propose_expiration(partition);
            }
        }
        Ok(())
    }
}
