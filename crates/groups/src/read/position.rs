//! The progress of a partition's replica, in a form that can be compared across nodes, and the
//! leader's answer to a follower that asks for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::keys::PartitionState;
use flin_data::operation::Reply;
use flin_proto::peer::{PositionsQuestion, ReplicaTerm};
use flin_storage::ids::PartitionId;
use futures::future::join_all;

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
        Reply::Array(self.0.map(|part| Reply::Int(part.cast_signed())).into())
    }

    pub(crate) fn from_reply(reply: &Reply) -> Option<Self> {
        let Reply::Array(parts) = reply else { return None };
        let [Reply::Int(index), Reply::Int(term), Reply::Int(time)] = parts[..] else {
            return None;
        };
        Some(Position([index, term, time].map(i64::cast_unsigned)))
    }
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
        let id = |partition: u32| u16::try_from(partition).ok().map(PartitionId);

        // Confirm each group once.
        let mut groups = BTreeMap::new();
        for partition in question.partitions.iter().copied().filter_map(id) {
            if let Some(group) = self.group_of(partition) {
                groups.entry(group).or_insert(partition);
            }
        }
        let confirm = async |(group, partition)| {
            let proof = self.prove_leadership(partition, terms);
            Some((group, self.leader_access(partition, proof).await?))
        };
        let accesses = join_all(groups.into_iter().map(confirm)).await;
        let accesses: BTreeMap<_, _> = accesses.into_iter().flatten().collect();

        let boot_us = self.reader().map_or(u64::MAX, |reader| reader.clock.boot_us());
        let position = |partition: u32, reads: u32| {
            let partition = id(partition)?;
            let open =
                self.open_for(partition, accesses.get(&self.group_of(partition)?)?, boot_us)?;
            let local = self.of(partition);
            local.traffic.add_reads(reads.into());
            local.current_position().filter(|_| open.is_valid() && !self.differs())
        };

        let asked = || question.partitions.iter().zip(&question.reads);
        let first: Vec<_> =
            asked().map(|(partition, reads)| position(*partition, *reads)).collect();

        // Read the positions again. Any position that has not changed was current at the end of the
        // first pass.
        let unchanged = |((partition, _), first): ((&u32, _), Option<Position>)| {
            let is_unchanged = question.partitions.len() == 1 || position(*partition, 0) == first;
            first.filter(|_| is_unchanged).map_or(Reply::Nil, Position::into_reply)
        };
        asked().zip(first).map(unchanged).collect()
    }
}
