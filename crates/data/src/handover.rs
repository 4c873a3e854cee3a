//! The state that a Raft group stores about its partitions, and the log entries that change that
//! state. The protocol itself is in `flin_groups::handover`.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_storage::ids::{GroupId, HandoverId, PARTITIONS_MAX, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;
use flin_storage::mutant::{Bug, is_active};

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};

/// The partitions that a Raft group owns, and the progress of its handovers.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The partitions that the group serves.
    #[wire(Bitmap)]
    pub partitions: BTreeSet<PartitionId>,
    /// The outcome of the group's last handover as the source.
    pub resolved: Outcome,
    /// The outcome of the group's last handover as the target.
    pub decided: Outcome,
    /// The partitions that the group is offering to another group.
    pub frozen: Option<Frozen>,
}

/// Partitions that are waiting for a handover to be decided.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frozen {
    /// The id of the handover.
    pub id: HandoverId,
    /// The target group, which decides the outcome.
    pub target: GroupId,
    /// The partitions being handed over.
    #[wire(Bitmap)]
    pub partitions: BTreeSet<PartitionId>,
    /// The source group's members at the time of the freeze.
    pub replicas: BTreeSet<ReplicaId>,
}

/// The outcome of a handover.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The id of the handover, or zero if there has been none.
    pub id: HandoverId,
    /// Whether the target took over the partitions. If not, the handover was cancelled.
    pub is_taken: bool,
}

/// A log entry that advances a handover. A step that is duplicated, or that arrives after a later
/// step, has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `Frozen`")]
pub enum HandoverStep {
    /// Makes the source group stop serving the partitions.
    Freeze { id: HandoverId, target: GroupId, partitions: BTreeSet<PartitionId> },
    /// Makes the target group start serving the partitions, provided that all its members are in
    /// `confirmed`, the set of replicas that have confirmed the freeze.
    TakeOver { id: HandoverId, partitions: BTreeSet<PartitionId>, confirmed: BTreeSet<ReplicaId> },
    /// Records in the target group that it will never serve the partitions in this handover.
    CallOff { id: HandoverId },
    /// Makes the source group either forget the partitions or resume serving them.
    Resolve(Outcome),
}

impl Ownership {
    /// Returns whether the group serves `partition` or has frozen it.
    pub fn lists(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&partition)
            || self.frozen.as_ref().is_some_and(|frozen| frozen.partitions.contains(&partition))
    }

    /// Returns the ownership after applying `step` in a group with the given configuration.
    pub fn after(&self, step: &HandoverStep, configuration: &Configuration) -> Ownership {
        let mut next = self.clone();
        let members = configuration.nodes.keys();
        match *step {
            HandoverStep::Freeze { id, target, ref partitions } => {
                let is_new = id > self.resolved.id || is_active(Bug::FreezeAgain);
                if is_new && self.frozen.is_none() && partitions.is_subset(&self.partitions) {
                    next.partitions = &self.partitions - partitions;
                    let partitions = partitions.clone();
                    let replicas = members.copied().collect();
                    next.frozen = Some(Frozen { id, target, partitions, replicas });
                }
            }
            HandoverStep::TakeOver { id, ref partitions, ref confirmed }
                if id > self.decided.id =>
            {
                let is_taken = members.clone().all(|replica| confirmed.contains(replica));
                next.partitions.extend(partitions.iter().filter(|_| is_taken));
                next.decided = Outcome { id, is_taken };
            }
            HandoverStep::CallOff { id } if id > self.decided.id => {
                next.decided = Outcome { id, is_taken: false };
            }
            HandoverStep::Resolve(outcome) if outcome.id > self.resolved.id => {
                let frozen = next.frozen.take_if(|frozen| frozen.id == outcome.id);
                let returned = frozen.filter(|_| !outcome.is_taken);
                next.partitions.extend(returned.into_iter().flat_map(|frozen| frozen.partitions));
                // An earlier freeze has to be resolved first.
                if next.frozen.as_ref().is_none_or(|frozen| frozen.id > outcome.id) {
                    next.resolved = outcome;
                }
            }
            HandoverStep::TakeOver { .. }
            | HandoverStep::CallOff { .. }
            | HandoverStep::Resolve(_) => {}
        }

        debug_assert!(
            next.resolved.id >= self.resolved.id
                && (next.decided.id > self.decided.id || next.decided == self.decided),
            "a handover's outcome must never change"
        );
        debug_assert!(
            self.frozen.is_some()
                || next.frozen.as_ref().is_none_or(|frozen| frozen.id > self.resolved.id),
            "a handover that has been resolved must not freeze its partitions again"
        );
        next
    }
}

impl HandoverStep {
    /// Returns the id of the handover that this step belongs to.
    pub fn id(&self) -> HandoverId {
        let (HandoverStep::Freeze { id, .. }
        | HandoverStep::TakeOver { id, .. }
        | HandoverStep::CallOff { id }
        | HandoverStep::Resolve(Outcome { id, .. })) = self;
        *id
    }
}

/// The encoding puts the id before the variant's tag.
impl Wire for HandoverStep {
    fn put(&self, out: &mut impl Encoder) {
        self.id().put(out);
        match self {
            HandoverStep::Freeze { target, partitions, .. } => {
                (1_u8, *target).put(out);
                Bitmap::put(partitions, out);
            }
            HandoverStep::TakeOver { partitions, confirmed, .. } => {
                2_u8.put(out);
                Bitmap::put(partitions, out);
                confirmed.put(out);
            }
            HandoverStep::CallOff { .. } => 3_u8.put(out),
            HandoverStep::Resolve(outcome) => (4_u8, outcome.is_taken).put(out),
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let id = input.take()?;
        let error = input.expected("step of a hand-over");
        Ok(match input.byte()? {
            1 => Self::Freeze { id, target: input.take()?, partitions: Bitmap::take(input)? },
            2 => Self::TakeOver { id, partitions: Bitmap::take(input)?, confirmed: input.take()? },
            3 => Self::CallOff { id },
            4 => Self::Resolve(Outcome { id, is_taken: input.take()? }),
            _ => return Err(error),
        })
    }
}

/// The encoding of a set of partitions. It has to be compact, because a Raft group's record is
/// written with every batch of entries.
struct Bitmap;

impl Bitmap {
    fn put(partitions: &BTreeSet<PartitionId>, out: &mut impl Encoder) {
        let length = partitions.last().map_or(0, |last| usize::from(last.0 / 8) + 1);
        out.byte_string(length, |bytes| {
            let start = bytes.len();
            bytes.resize(start + length, 0);
            for PartitionId(number) in partitions {
                bytes[start + usize::from(number / 8)] |= 1 << (number % 8);
            }
        });
    }

    fn take(input: &mut Decoder) -> Result<BTreeSet<PartitionId>, Malformed> {
        let error = input.expected("set of partitions");
        let bitmap: Bytes = input.take()?;
        let count = u16::try_from(bitmap.len() * 8).ok().filter(|count| *count <= PARTITIONS_MAX);
        let is_set = |number: &u16| bitmap[usize::from(number / 8)] >> (number % 8) & 1 == 1;
        Ok((0..count.ok_or(error)?).filter(is_set).map(PartitionId).collect())
    }
}
