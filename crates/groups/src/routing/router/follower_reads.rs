//! Linearizable follower reads, which cost the leader only one position query per batch of reads.
//!
//! The follower asks for the [`Position`] of each partition that its readers need, and the leader
//! responds once it is [confirmed](crate::read::confirmation). If the follower's replica is at
//! exactly that position during the read, the reply is the same one that the leader would have
//! given when it responded. Otherwise, the read is forwarded.
//!
//! Unlike with a read index (Ongaro's thesis, 6.4), a replica that is *ahead* of the reported
//! position must not be read. It may have applied an entry that the leader's own readers cannot see
//! yet (docs/internals/replication.md).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use flin_proto::peer::PositionsQuestion;
use flin_storage::ids::{NodeId, PartitionId};
use flin_storage::mutex::lock;

use super::{Attempt, Destination, Encoded, FOLLOWER_READ_TIMEOUT, Recovery, Router};
use crate::batch::{BatchProgress, RequestBatch};
use crate::clock::with_timeout;
use crate::read::batches::{ReadAccess, ReadStepOutcome};
use crate::read::position::{Position, Positions};
use crate::read::shared_query::SharedQuery;
use crate::routing::forward::Run;

/// After a partition's replica is found at a different position from its leader, the partition's
/// reads are forwarded for this long without a position query. This keeps the number of queries low
/// for partitions that are written constantly.
const FORWARD_AFTER_MISMATCH_MS: u64 = 20;

/// The state shared by all readers on a node.
#[derive(Default)]
pub(super) struct FollowerReads {
    /// The position queries to each leader.
    leaders: BTreeMap<NodeId, Arc<SharedQuery<BTreeSet<PartitionId>, Positions>>>,
    partitions: BTreeMap<PartitionId, PartitionReadState>,
}

#[derive(Default)]
struct PartitionReadState {
    forwards_until_ms: u64,
    /// The number of reads that this node has answered and the leader has not counted yet.
    unreported_reads: u32,
}

impl Router {
    /// Runs up to `count` requests from the start of `batch` on this node's follower, provided that
    /// it is at exactly the same position as the `leader`.
    pub(super) async fn read_at_positions(
        &self,
        leader: NodeId,
        batch: &mut dyn RequestBatch,
        count: usize,
    ) -> BatchProgress {
        let mut wanted = BTreeSet::new();
        for index in 0..count {
            batch.each_key(index, &mut |partition, _| _ = wanted.insert(partition));
        }
        let Some(positions) = self.positions_at(leader, &wanted).await else {
            return BatchProgress::default();
        };

        let done =
            self.groups.partitions.read(batch, count, &ReadAccess::Positions(positions)).await;
        let progress = done.progress();

        let mut shared = lock(&self.follower_reads);
        for index in 0..progress.done {
            let read_state = shared.partitions.entry(batch.partition(index)).or_default();
            read_state.unreported_reads = read_state.unreported_reads.saturating_add(1);
        }
        if !matches!(done, ReadStepOutcome::Paused(_)) {
            let read_state = shared.partitions.entry(batch.partition(progress.done)).or_default();
            read_state.forwards_until_ms = self.clock.monotonic_ms() + FORWARD_AFTER_MISMATCH_MS;
        }
        progress
    }

    /// Returns the positions that the `wanted` partitions had on their leader at one instant during
    /// this call, omitting any that the leader does not report. Returns `None` if a query is not
    /// worthwhile.
    async fn positions_at(
        &self,
        leader: NodeId,
        wanted: &BTreeSet<PartitionId>,
    ) -> Option<Positions> {
        let query = {
            let mut shared = lock(&self.follower_reads);
            let now_ms = self.clock.monotonic_ms();
            let is_worth_asking = |partition: &PartitionId| {
                let read_state = shared.partitions.get(partition);
                self.groups.partitions.may_have_position(*partition)
                    && read_state.is_none_or(|recent| recent.forwards_until_ms <= now_ms)
            };
            if !wanted.iter().all(is_worth_asking) {
                return None;
            }
            shared.leaders.entry(leader).or_default().clone()
        };

        let extend = |partitions: &mut BTreeSet<PartitionId>| partitions.extend(wanted);
        Some(query.ask(extend, |partitions| self.ask(leader, partitions)).await)
    }

    /// Asks for the positions of `partitions`. If it fails, the result contains no positions.
    async fn ask(&self, leader: NodeId, partitions: BTreeSet<PartitionId>) -> Positions {
        let question = lock(&self.follower_reads).question(&partitions);
        let to = Destination::Partition(partitions.first().copied().unwrap_or(PartitionId(0)));
        let request = Encoded { to, run: Run::Positions(question), recovery: Recovery::Resend };
        let attempt =
            with_timeout(&*self.clock, FOLLOWER_READ_TIMEOUT, self.on_peer(leader, request));
        let replies = match attempt.await {
            Some(Attempt::Done(Ok(replies))) => replies,
            Some(Attempt::Done(Err(_)) | Attempt::Retry(_)) | None => Vec::new(),
        };

        let known = |(partition, reply)| Some((partition, Position::from_reply(reply)?));
        Arc::new(partitions.into_iter().zip(&replies).filter_map(known).collect())
    }
}

impl FollowerReads {
    /// Builds a query for `partitions`, which also reports their reads since the last query.
    fn question(&mut self, partitions: &BTreeSet<PartitionId>) -> PositionsQuestion {
        let unreported = |partition: &PartitionId| {
            mem::take(&mut self.partitions.entry(*partition).or_default().unreported_reads)
        };
        PositionsQuestion {
            partitions: partitions.iter().map(|partition| partition.0.into()).collect(),
            reads: partitions.iter().map(unreported).collect(),
        }
    }
}
