//! Linearizable reads from a follower, which spare the leader all but one question for each batch
//! of reads.
//!
//! The follower asks for the [`Position`] of its readers' partitions, and the leader answers under
//! its lease. If the follower's replica is at that very position while it is read, the reply is the
//! one that the leader would have given when it answered. Otherwise the read is forwarded.
//!
//! A replica that is *ahead* of the answer must not be read, unlike with a read index (Ongaro's
//! thesis, 6.4): it may have applied an entry that the leader's own readers do not see yet
//! (ADR-0019).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use flin_mutant::{Bug, is_active};
use flin_proto::peer::PositionsQuestion;
use flin_storage::ids::{NodeId, PartitionId};
use flin_storage::mutex::lock;

use super::{Attempt, Destination, Encoded, REPLICA_TIME, Router};
use crate::clock::{within, yield_now};
use crate::job::{Job, JobProgress};
use crate::read::jobs::{ReadAccess, ReadsDone};
use crate::read::position::Position;
use crate::routing::forward::Run;

/// For so long the reads of a partition are forwarded without a question after its replica was at
/// another position. A partition that is written all the time thus costs few questions.
const FORWARD_MS: u64 = 20;

/// What the readers of one node share.
#[derive(Default)]
pub(super) struct FollowerReads {
    leaders: BTreeMap<NodeId, Questions>,
    partitions: BTreeMap<PartitionId, History>,
}

/// The questions to one leader, of which one at a time is under way.
#[derive(Default)]
struct Questions {
    /// How many have been asked.
    asked: u64,
    /// The partitions of the next one.
    wanted: BTreeSet<PartitionId>,
    /// The reader that asks holds the lock, and the others queue up for it.
    last: Arc<tokio::sync::Mutex<Answer>>,
}

#[derive(Default)]
struct Answer {
    /// The number of its question, from 1 on.
    number: u64,
    positions: BTreeMap<PartitionId, Position>,
}

#[derive(Default)]
struct History {
    forwards_until_ms: u64,
    /// The reads that were answered here, and that the leader has not counted yet.
    unreported_reads: u32,
}

impl Router {
    /// Runs some of the first `count` requests of `job` on this node's follower, if that is exactly
    /// as far as the `leader`.
    pub(super) async fn read_at_positions(
        &self,
        leader: NodeId,
        job: &mut dyn Job,
        count: usize,
    ) -> JobProgress {
        let mut wanted = BTreeSet::new();
        for position in 0..count {
            job.each_key(position, &mut |partition, _| _ = wanted.insert(partition));
        }
        let Some(positions) = self.positions_at(leader, &wanted).await else {
            return JobProgress::default();
        };

        let done = self.groups.partitions.read(job, count, &ReadAccess::Positions(positions)).await;
        let progress = done.progress();
        let mut shared = lock(&self.follower_reads);
        for position in 0..progress.done {
            let history = shared.partitions.entry(job.partition(position)).or_default();
            history.unreported_reads = history.unreported_reads.saturating_add(1);
        }
        if !matches!(done, ReadsDone::Paused(_)) {
            let history = shared.partitions.entry(job.partition(progress.done)).or_default();
            history.forwards_until_ms = self.clock.monotonic_ms() + FORWARD_MS;
        }
        progress
    }

    /// The positions that `wanted` partitions have on their leader at one moment during this call,
    /// as far as it tells them; `None` if that is not worth a question.
    async fn positions_at(
        &self,
        leader: NodeId,
        wanted: &BTreeSet<PartitionId>,
    ) -> Option<BTreeMap<PartitionId, Position>> {
        let (asked_before, last) = {
            let mut shared = lock(&self.follower_reads);
            let now_ms = self.clock.monotonic_ms();
            let is_worth_asking = |partition: &PartitionId| {
                let history = shared.partitions.get(partition);
                self.groups.partitions.may_have_position(*partition)
                    && history.is_none_or(|it| it.forwards_until_ms <= now_ms)
            };
            if !wanted.iter().all(is_worth_asking) {
                return None;
            }
            let questions = shared.leaders.entry(leader).or_default();
            questions.wanted.extend(wanted);
            (questions.asked, questions.last.clone())
        };

        let mut last = last.lock().await;
        // A question that was under way already may have been answered before a write that this
        // read has to see.
        if last.number <= asked_before.saturating_sub(is_active(Bug::ShareEarlierQuestion).into()) {
            // The other reads of this pipeline, and of connections that are ready, join meanwhile.
            yield_now().await;
            *last = self.ask(leader).await;
        }
        let known = |partition: &PartitionId| Some((*partition, *last.positions.get(partition)?));
        Some(wanted.iter().filter_map(known).collect())
    }

    /// Asks the next question. If that fails, the answer has no positions.
    async fn ask(&self, leader: NodeId) -> Answer {
        let (number, partitions, question) = lock(&self.follower_reads).next_question(leader);
        let to = Destination::Partition(partitions.first().copied().unwrap_or(PartitionId(0)));
        let request = Encoded { to, run: Run::Positions(question), is_idempotent: true };
        let attempt = within(&*self.clock, REPLICA_TIME, self.on_peer(leader, request));
        let replies = match attempt.await {
            Some(Attempt::Done(Ok(replies))) => replies,
            Some(Attempt::Done(Err(_)) | Attempt::Retry(_)) | None => Vec::new(),
        };
        let known = |(partition, reply)| Some((partition, Position::from_reply(reply)?));
        let positions = partitions.into_iter().zip(&replies).filter_map(known).collect();
        Answer { number, positions }
    }
}

impl FollowerReads {
    /// The number of the next question to `leader`, its partitions, and the question.
    fn next_question(&mut self, leader: NodeId) -> (u64, BTreeSet<PartitionId>, PositionsQuestion) {
        let questions = self.leaders.entry(leader).or_default();
        questions.asked += 1;
        let partitions = mem::take(&mut questions.wanted);
        let unreported = |partition: &PartitionId| {
            mem::take(&mut self.partitions.entry(*partition).or_default().unreported_reads)
        };
        let question = PositionsQuestion {
            partitions: partitions.iter().map(|partition| partition.0.into()).collect(),
            reads: partitions.iter().map(unreported).collect(),
        };
        (questions.asked, partitions, question)
    }
}
