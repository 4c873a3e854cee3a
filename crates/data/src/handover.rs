//! What a raft group stores about its partitions, and the log entries that change it. `flin_groups::handover` has the protocol.

use std::collections::BTreeSet;

use flin_mutant::{Bug, is_active};
use flin_storage::ids::{GroupId, HandoverId, PARTITIONS_MAX, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;

use crate::codec::{Decoder, Malformed, put_replicas, put_varint};

/// The partitions of a group, and how far its hand-overs are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// Those that it serves.
    pub partitions: BTreeSet<PartitionId>,
    /// Those that it offers to another group.
    pub frozen: Option<Frozen>,
    /// Its last hand-over as the source.
    pub resolved: Outcome,
    /// Its last hand-over as the target.
    pub decided: Outcome,
}

/// Partitions that wait for the decision of a hand-over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frozen {
    /// The hand-over.
    pub id: HandoverId,
    /// The group that decides.
    pub target: GroupId,
    /// The partitions.
    pub partitions: BTreeSet<PartitionId>,
    /// The members of the source at the freeze.
    pub replicas: BTreeSet<ReplicaId>,
}

/// How a hand-over has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The hand-over; zero for none.
    pub id: HandoverId,
    /// Whether the target has the partitions. Otherwise it was called off.
    pub is_taken: bool,
}

/// A log entry of a hand-over. A step that is repeated, or comes after a later one, changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `Frozen`")]
pub enum HandoverStep {
    /// In the source: stops serving the partitions.
    Freeze { id: HandoverId, target: GroupId, partitions: BTreeSet<PartitionId> },
    /// In the target: begins to serve them, if all its members are among the replicas that have `confirmed` the freeze.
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
        let (mut next, members) = (self.clone(), configuration.nodes.keys());
        match *step {
            HandoverStep::Freeze { id, target, ref partitions } => {
                let is_new = id > self.resolved.id || is_active(Bug::FreezeAgain);
                if is_new && self.frozen.is_none() && partitions.is_subset(&self.partitions) {
                    next.partitions = &self.partitions - partitions;
                    let (partitions, replicas) = (partitions.clone(), members.copied().collect());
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
                next.partitions.extend(
                    frozen.filter(|_| !outcome.is_taken).into_iter().flat_map(|it| it.partitions),
                );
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_partitions(out, &self.partitions);
        self.resolved.put(out);
        self.decided.put(out);
        out.push(self.frozen.is_some().into());
        if let Some(Frozen { id, target, partitions, replicas }) = &self.frozen {
            put_varint(out, id.0);
            put_varint(out, target.0.into());
            put_partitions(out, partitions);
            put_replicas(out, replicas);
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let frozen = |input: &mut Decoder| {
            let (id, target) = (HandoverId(input.varint()?), input.group()?);
            Ok(Frozen {
                id,
                target,
                partitions: take_partitions(input)?,
                replicas: input.replicas()?,
            })
        };
        Ok(Ownership {
            partitions: take_partitions(input)?,
            resolved: Outcome::take(input)?,
            decided: Outcome::take(input)?,
            frozen: input.flag()?.then(|| frozen(input)).transpose()?,
        })
    }
}

impl Outcome {
    fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.id.0);
        out.push(self.is_taken.into());
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Outcome { id: HandoverId(input.varint()?), is_taken: input.flag()? })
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.id().0);
        match self {
            HandoverStep::Freeze { target, partitions, .. } => {
                out.push(1);
                put_varint(out, target.0.into());
                put_partitions(out, partitions);
            }
            HandoverStep::TakeOver { partitions, confirmed, .. } => {
                out.push(2);
                put_partitions(out, partitions);
                put_replicas(out, confirmed);
            }
            HandoverStep::CallOff { .. } => out.push(3),
            HandoverStep::Resolve(outcome) => out.extend([4, outcome.is_taken.into()]),
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let id = HandoverId(input.varint()?);
        let error = input.expected("step of a hand-over");
        Ok(match input.byte()? {
            1 => HandoverStep::Freeze {
                id,
                target: input.group()?,
                partitions: take_partitions(input)?,
            },
            2 => HandoverStep::TakeOver {
                id,
                partitions: take_partitions(input)?,
                confirmed: input.replicas()?,
            },
            3 => HandoverStep::CallOff { id },
            4 => HandoverStep::Resolve(Outcome { id, is_taken: input.flag()? }),
            _ => return Err(error),
        })
    }
}

/// A bitmap, because a group's record is written with every batch of entries.
fn put_partitions(out: &mut Vec<u8>, partitions: &BTreeSet<PartitionId>) {
    let length = partitions.last().map_or(0, |last| usize::from(last.0 / 8) + 1);
    put_varint(out, length as u64);
    let start = out.len();
    out.resize(start + length, 0);
    for PartitionId(number) in partitions {
        out[start + usize::from(number / 8)] |= 1 << (number % 8);
    }
}

fn take_partitions(input: &mut Decoder) -> Result<BTreeSet<PartitionId>, Malformed> {
    let error = input.expected("set of partitions");
    let bitmap = input.bytes()?;
    let count = u16::try_from(bitmap.len() * 8).ok().filter(|count| *count <= PARTITIONS_MAX);
    let is_set = |number: &u16| bitmap[usize::from(number / 8)] >> (number % 8) & 1 == 1;
    Ok((0..count.ok_or(error)?).filter(is_set).map(PartitionId).collect())
}
