//! What a raft group stores about its partitions, and the log entries that change it.
//! `flin_groups::handover` has the protocol.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};
use flin_storage::ids::{GroupId, HandoverId, PARTITIONS_MAX, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};

/// The partitions of a group, and how far its hand-overs are.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// Those that it serves.
    #[wire(Bitmap)]
    pub partitions: BTreeSet<PartitionId>,
    /// Its last hand-over as the source.
    pub resolved: Outcome,
    /// Its last hand-over as the target.
    pub decided: Outcome,
    /// The partitions that it offers to another group.
    pub frozen: Option<Frozen>,
}

/// Partitions that wait for the decision of a hand-over.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frozen {
    /// The hand-over.
    pub id: HandoverId,
    /// The group that decides.
    pub target: GroupId,
    /// The partitions.
    #[wire(Bitmap)]
    pub partitions: BTreeSet<PartitionId>,
    /// The members of the source at the freeze.
    pub replicas: BTreeSet<ReplicaId>,
}

/// How a hand-over has ended.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The hand-over; zero for none.
    pub id: HandoverId,
    /// Whether the target has the partitions. Otherwise it was called off.
    pub is_taken: bool,
}

/// A log entry of a hand-over. A step that is repeated, or comes after a later one, changes
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `Frozen`")]
pub enum HandoverStep {
    /// In the source: stops serving the partitions.
    Freeze { id: HandoverId, target: GroupId, partitions: BTreeSet<PartitionId> },
    /// In the target: begins to serve them, if all its members are among the replicas that have
    /// `confirmed` the freeze.
    TakeOver { id: HandoverId, partitions: BTreeSet<PartitionId>, confirmed: BTreeSet<ReplicaId> },
    /// In the target: will never serve them.
    CallOff { id: HandoverId },
    /// In the source: forgets the partitions, or serves them again.
    Resolve(Outcome),
}

impl Ownership {
    /// Whether the group serves `partition` or has frozen it.
    pub fn lists(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&partition)
            || self.frozen.as_ref().is_some_and(|frozen| frozen.partitions.contains(&partition))
    }

    /// The ownership after `step`, in a group with these members.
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
                next.partitions.extend(returned.into_iter().flat_map(|it| it.partitions));
                // An earlier freeze has to be resolved first.
                if next.frozen.as_ref().is_none_or(|frozen| frozen.id > outcome.id) {
                    next.resolved = outcome;
                }
            }
            HandoverStep::TakeOver { .. }
            | HandoverStep::CallOff { .. }
            | HandoverStep::Resolve(_) => {}
        }
        next
    }
}

impl HandoverStep {
    /// The hand-over that it belongs to.
    pub fn id(&self) -> HandoverId {
        let (HandoverStep::Freeze { id, .. }
        | HandoverStep::TakeOver { id, .. }
        | HandoverStep::CallOff { id }
        | HandoverStep::Resolve(Outcome { id, .. })) = self;
        *id
    }
}

/// The id comes before the number of the variant.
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

/// The form of a set of partitions. It is small, because a group's record is written with every
/// batch of entries.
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
