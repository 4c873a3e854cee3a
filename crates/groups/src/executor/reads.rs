//! Reads that no lease could answer. Each waits until its group has applied the read index that raft confirmed for it (Ongaro's
//! thesis, 6.4), and sees committed rows only.

use flin_data::operation::Read;
use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::is_locked;
use flin_storage::ids::{GroupId, LogIndex};

use super::Executor;
use crate::error::Fatal;
use crate::routing::completion::ReplySender;
use crate::routing::requests::RequestError;

pub(super) struct WaitingReads {
    /// What has to be applied first.
    pub(super) index: LogIndex,
    pub(super) batches: Vec<(Vec<Read>, ReplySender)>,
    pub(super) is_leader: bool,
}

impl Executor {
    /// Answers reads, or lets them wait until the group has applied their index and transactions have released their keys.
    pub(super) fn read(&mut self, group: GroupId, reads: WaitingReads) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        if machine.state.applied < reads.index {
            machine.waiting_reads.push(reads);
            return Ok(());
        }
        let WaitingReads { index, mut batches, is_leader } = reads;
        let locked = batches
            .extract_if(.., |(batch, _)| is_locked(&machine.state.transactions, batch, index));
        let locked: Vec<_> = locked.filter(|(_, answer)| !answer.is_closed()).collect();
        if !locked.is_empty() {
            machine.waiting_reads.push(WaitingReads { index, batches: locked, is_leader });
        }
        for (batch, answer) in batches {
            self.answer(group, batch, answer, is_leader)?;
        }
        Ok(())
    }

    pub(super) fn answer_waiting_reads(&mut self, group: GroupId) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        let applied = machine.state.applied;
        let ready: Vec<WaitingReads> =
            machine.waiting_reads.extract_if(.., |reads| reads.index <= applied).collect();
        ready.into_iter().try_for_each(|reads| self.read(group, reads))
    }

    /// Answers a batch of reads from the state as it is now.
    ///
    /// An expired key has to be removed by a command first, so that it is gone on all replicas at the same
    /// index. The leader proposes that command and reads again after it. A follower leaves such reads to the
    /// leader.
    fn answer(
        &mut self,
        group: GroupId,
        reads: Vec<Read>,
        answer: ReplySender,
        is_leader: bool,
    ) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        match read_all(&*self.engine, group, &machine.state, self.clock.now(), &reads)? {
            ReadOutcome::Reply(replies) => {
                drop(answer.send(self.unsent_replies.track_replies(replies)));
            }
            ReadOutcome::ExpireFirst if !is_leader => {
                drop(answer.send(Err(RequestError::NotLeader { leader: None })));
            }
            ReadOutcome::ExpireFirst if !answer.is_closed() => {
                let index = machine.state.applied.next();
                let batches = vec![(reads, answer)];
                machine.waiting_reads.push(WaitingReads { index, batches, is_leader });
                self.propose_expiration(group);
            }
            ReadOutcome::ExpireFirst => {}
        }
        Ok(())
    }
}
