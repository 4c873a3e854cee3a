//! The state of a topic and of its groups. A topic keeps how many shards it has, and each group as
//! one element under its name.
//!
//! A shard is taken from its owner only when the owner releases it or its session expires. A member
//! that has more than its share learns from the reply to its heartbeats which shards others wait
//! for. So only as many shards as necessary move, and the new owner begins where the old one has
//! committed last.

use std::cmp::Reverse;

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::limits::SHARDS_MAX;
use crate::reply::Reply;
use crate::stream::operation::EntryId;
use crate::topic::operation::{Position, Start, shard_key};
use crate::topic::results::{AssignedShard, GroupDescription, MemberDescription, ShardDescription};

/// What a topic keeps in its record, behind the extent.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TopicState {
    pub shards: u32,
    /// The index of the log entry that changed a group last, so that WATCH notices every change.
    pub last_change: u64,
}

/// A group of members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    /// In the order in which they joined.
    members: Vec<Member>,
    /// One for each shard, in their order.
    shards: Vec<ShardAssignment>,
}

#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
struct Member {
    name: Bytes,
    session_ms: u64,
    /// The time of its last heartbeat.
    seen_ms: u64,
}

/// Which member of a group reads a shard, and how far it has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ShardAssignment {
    /// The index of the owner among the members.
    owner: Option<usize>,
    /// Differs for every assignment, so that commits of earlier owners can be refused.
    generation: u64,
    /// The last entry that is done.
    committed: EntryId,
}

impl Group {
    pub fn new(shards: u32) -> Self {
        Group { members: Vec::new(), shards: vec![ShardAssignment::default(); shards as usize] }
    }

    pub fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// The index of a member.
    pub fn member(&self, name: &Bytes) -> Option<usize> {
        self.members.iter().position(|member| member.name == name)
    }

    /// Renews the session of a member, if there is one of this name.
    pub fn renew_session(&mut self, name: &Bytes, now_ms: u64) {
        if let Some(index) = self.member(name) {
            self.members[index].seen_ms = now_ms;
        }
    }

    /// Removes the members whose sessions have expired.
    pub fn remove_expired(&mut self, now_ms: u64) {
        let has_expired =
            |member: &Member| member.seen_ms.saturating_add(member.session_ms) <= now_ms;
        while let Some(expired) = self.members.iter().position(has_expired) {
            self.remove(expired);
        }
    }

    /// Adds a member or updates it, and returns its index; `None` if there are too many.
    pub fn join(&mut self, name: Bytes, session_ms: u64, seen_ms: u64) -> Option<usize> {
        let existing = self.member(&name);
        if existing.is_none() && self.members.len() >= SHARDS_MAX as usize {
            return None;
        }
        let index = existing.unwrap_or(self.members.len());
        let member = Member { name, session_ms, seen_ms };
        match self.members.get_mut(index) {
            Some(existing) => *existing = member,
            None => self.members.push(member),
        }
        Some(index)
    }

    /// Removes a member. Its shards have no owner then.
    pub fn remove(&mut self, member: usize) {
        self.members.remove(member);
        for shard in &mut self.shards {
            shard.owner = match shard.owner {
                Some(owner) if owner == member => None,
                Some(owner) if owner > member => Some(owner - 1),
                owner => owner,
            };
        }
    }

    /// Stores how far the owner of a shard has read, renews its session, and takes the shard from
    /// it if it asks for that. Returns false if the shard has another owner by now.
    pub fn commit(&mut self, position: &Position, now_ms: u64) -> bool {
        let Position { shard, generation, id, release } = *position;
        let Some(shard) = self.shards.get_mut(shard as usize) else { return false };
        let Some(owner) = shard.owner.filter(|_| shard.generation == generation) else {
            return false;
        };
        shard.committed = shard.committed.max(id);
        self.members[owner].seen_ms = now_ms;
        if release {
            shard.owner = None;
        }
        true
    }

    /// Whether the owner of a shard, who sends this `position`, has committed a later one.
    pub fn is_beyond(&self, position: &Position) -> bool {
        self.shards.get(position.shard as usize).is_some_and(|shard| {
            let is_owner = shard.owner.is_some() && shard.generation == position.generation;
            is_owner && position.id != EntryId::default() && position.id < shard.committed
        })
    }

    /// Sets the position of every shard.
    pub fn seek(&mut self, start: &Start) {
        for (index, shard) in self.shards.iter_mut().enumerate() {
            shard.committed = match start {
                Start::After(id) => *id,
                Start::AfterEach(ids) => ids.get(index).copied().unwrap_or_default(),
            };
        }
    }

    /// Assigns each shard without an owner to the member that has the fewest.
    pub fn assign_shards(&mut self, mut new_generation: impl FnMut() -> Option<u64>) {
        let mut counts = self.shard_counts();
        for shard in self.shards.iter_mut().filter(|shard| shard.owner.is_none()) {
            let fewest = (0..counts.len()).min_by_key(|member| counts[*member]);
            let Some((owner, generation)) = fewest.zip(new_generation()) else { return };
            (shard.owner, shard.generation) = (Some(owner), generation);
            counts[owner] += 1;
        }
    }

    /// How many shards each member has.
    fn shard_counts(&self) -> Vec<usize> {
        let mut counts = vec![0; self.members.len()];
        self.shards.iter().filter_map(|shard| shard.owner).for_each(|owner| counts[owner] += 1);
        counts
    }

    /// How many shards a member has beyond its share.
    fn surplus(&self, member: usize) -> usize {
        let counts = self.shard_counts();
        let share = self.shards.len() / counts.len();
        let rest = self.shards.len() % counts.len();
        // If the shards cannot be divided equally, the members that have the most keep one more.
        let before =
            |other: &usize| (Reverse(counts[*other]), *other) < (Reverse(counts[member]), member);
        let members_before = (0..counts.len()).filter(before).count();
        counts[member].saturating_sub(share + usize::from(members_before < rest))
    }

    /// The shards of a member as in the reply to a join. The last ones are marked as wanted by
    /// others if it has too many.
    pub fn assignment_reply(&self, topic: &[u8], member: usize) -> Reply {
        let own = self.shards.iter().zip(0..).filter(|(it, _)| it.owner == Some(member));
        let kept = own.clone().count() - self.surplus(member);
        let shards = own.enumerate().map(|(index, (assignment, shard))| AssignedShard {
            shard,
            stream: shard_key(topic, shard),
            generation: assignment.generation,
            position: assignment.committed,
            wanted: index >= kept,
        });
        Reply::Array(shards.map(Reply::of).collect())
    }

    /// The whole group as in the reply to a read.
    pub fn reply(&self, name: Bytes, now_ms: u64) -> Reply {
        let members = self.members.iter().zip(self.shard_counts()).map(|(member, count)| {
            let idle_ms = now_ms.saturating_sub(member.seen_ms);
            MemberDescription { name: member.name.clone(), shards: count as u32, idle_ms }
        });
        let shards = self.shards.iter().zip(0..).map(|(assignment, shard)| {
            let owner = assignment.owner.map(|owner| self.members[owner].name.clone());
            ShardDescription { shard, owner, position: assignment.committed }
        });
        Reply::of(GroupDescription { name, members: members.collect(), shards: shards.collect() })
    }
}

impl Wire for Group {
    fn put(&self, out: &mut impl Encoder) {
        self.members.put(out);
        self.shards.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let members: Vec<Member> = input.take()?;
        let shards = input.take_as("owner of a shard", |shards: Vec<ShardAssignment>| {
            let mut owners = shards.iter().filter_map(|shard| shard.owner);
            owners.all(|owner| owner < members.len()).then_some(shards)
        })?;
        Ok(Group { members, shards })
    }
}

impl Wire for ShardAssignment {
    fn put(&self, out: &mut impl Encoder) {
        let owner = self.owner.map_or(0, |owner| owner as u32 + 1);
        (owner, self.generation, self.committed).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let (owner, generation, committed): (u32, _, _) = input.take()?;
        Ok(ShardAssignment { owner: (owner as usize).checked_sub(1), generation, committed })
    }
}
