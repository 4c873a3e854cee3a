//! The progress of a partition's replica, in a form that can be compared across nodes, and the
//! leader's answer to a follower that asks for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::keys::PartitionState;
use flin_data::operation::Reply;
use flin_proto::peer::{PositionsQuestion, ReplicaTerm};
use flin_storage::ids::{GroupId, PartitionId};

use crate::read::partitions::Partitions;

/// A replica's applied index, term and partition time. Two replicas at the same position have the
/// same rows. The index alone does not guarantee that, because indexes are reused after recovery
/// from a lost quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position([u64; 3]);

/// The positions that a leader has reported in one response.
pub(crate) type Positions = Arc<BTreeMap<PartitionId, Position>>;

impl Position {
    pub(crate) fn of(state: &PartitionState) -> Self {
        Position([state.applied.0, state.applied_term.0, state.last_time.0])
    }

    pub(crate) fn into_reply(self) -> Reply {
        numbers_into_reply(self.0)
    }

    pub(crate) fn from_reply(reply: &Reply) -> Option<Self> {
        numbers_from_reply(reply).map(Position)
    }
}

/// Encodes a position or a replica's term for the node that has asked for it.
pub(super) fn numbers_into_reply(numbers: [u64; 3]) -> Reply {
    Reply::Array(numbers.map(|number| Reply::Int(number.cast_signed())).into())
}

/// Performs the inverse of [`numbers_into_reply`].
pub(super) fn numbers_from_reply(reply: &Reply) -> Option<[u64; 3]> {
    let Reply::Array(parts) = reply else { return None };
    let [Reply::Int(first), Reply::Int(second), Reply::Int(third)] = parts[..] else { return None };
    Some([first, second, third].map(i64::cast_unsigned))
}

impl Partitions {
    /// Returns the position of each partition in `question`, or nil for a partition whose
    /// leadership this node cannot confirm. `terms` are the terms that came with the question. All
    /// positions are from the same instant, so that the reads of a pipeline stay in order.
    pub(crate) async fn answer_positions(
        &self,
        question: &PositionsQuestion,
        terms: &[ReplicaTerm],
    ) -> Vec<Reply> {
        let mut asked = Vec::with_capacity(question.partitions.len());
        for (partition, reads) in question.partitions.iter().zip(&question.reads) {
            let partition = u16::try_from(*partition).ok().map(PartitionId);
            asked.push((partition.and_then(|id| Some((id, self.group_of(id)?))), *reads));
        }
        let placed: Vec<_> = asked.iter().filter_map(|(placed, _)| *placed).collect();
        let accesses = self.leader_accesses(&placed, terms).await;

        let boot_us = self.reader().map_or(u64::MAX, |reader| reader.clock.boot_us());
        let position = |placed: Option<(PartitionId, GroupId)>, reads: u32| {
            // An access is tied to a replica, so it does not open a partition that has moved.
            let (partition, group) = placed?;
            let open = self.open_for(partition, accesses.get(&group)?, boot_us)?;
            let local = self.of(partition);
            local.traffic.add_reads(reads.into());
            local.current_position().filter(|_| open.is_valid() && !self.differs())
        };
        let first: Vec<_> = asked.iter().map(|(placed, reads)| position(*placed, *reads)).collect();

        // Read the positions again. Any position that has not changed was current at the end of the
        // first pass.
        let mut replies = Vec::with_capacity(first.len());
        for ((placed, _), first) in asked.iter().zip(first) {
            let is_unchanged = asked.len() == 1 || position(*placed, 0) == first;
            replies.push(first.filter(|_| is_unchanged).map_or(Reply::Nil, Position::into_reply));
        }
        replies
    }
}
