//! The state of a topic and its consumer groups. A topic stores its shard count, and stores each
//! consumer group as one element keyed by the group's name.
//!
//! A shard is only taken from its owner when the owner releases it or the owner's session expires.
//! If a member owns more than its share, the replies to its heartbeats tell it which shards other
//! members are waiting for. This moves as few shards as possible, and lets the new owner start at
//! the previous owner's last commit.
//!
//! A member that is shutting down *drains*: it releases each shard as soon as it can, and must not
//! be given those shards back. The other members divide all shards as if it had already left.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::limits::SHARDS_MAX;
use crate::reply::Reply;
use crate::stream::operation::EntryId;
use crate::topic::operation::{Position, Start, shard_key};
use crate::topic::results::{AssignedShard, GroupDescription, MemberDescription, ShardDescription};

/// The state that a topic stores in its record, after the extent.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TopicState {
    pub shards: u32,
    /// The index of the last log entry that changed a consumer group. Storing it ensures that WATCH
    /// detects every change.
    pub last_change: u64,
}

/// A consumer group of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TopicGroup {
    /// The members, in the order in which they joined.
    members: Vec<Member>,
    /// The assignment of each shard, indexed by shard number.
    shards: Vec<ShardAssignment>,
    /// The names of the members that are draining. It is empty below feature level 5.
    draining: BTreeSet<Bytes>,
}

#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
struct Member {
    name: Bytes,
    session_ms: u64,
    /// The time of the member's last heartbeat.
    seen_ms: u64,
}

/// The member of a consumer group that reads a shard, and the progress made on that shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ShardAssignment {
    /// The owner's index in the member list.
    owner: Option<usize>,
    /// A number that is unique to each assignment, so that commits from previous owners can be
    /// rejected.
    generation: u64,
    /// The id of the last entry that has been processed.
    committed: EntryId,
}

impl TopicGroup {
    pub fn new(shards: u32) -> Self {
        let shards = vec![ShardAssignment::default(); shards as usize];
        TopicGroup { shards, ..TopicGroup::default() }
    }

    pub fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns the index of the member with this name.
    pub fn member(&self, name: &Bytes) -> Option<usize> {
        self.members.iter().position(|member| member.name == name)
    }

    /// Renews the session of the member with this name, if it exists.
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

    /// Adds or updates a member and returns its index. Returns `None` if the group is full.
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

    /// Stops or resumes assigning shards to a member. Returns whether the member exists.
    pub fn set_draining(&mut self, name: Bytes, is_draining: bool) -> bool {
        let exists = self.member(&name).is_some();
        if exists && is_draining {
            self.draining.insert(name);
        } else {
            self.draining.remove(&name);
        }
        exists
    }

    /// Returns the indexes of the members that are not draining.
    fn active_members(&self) -> Vec<usize> {
        let is_active = |index: &usize| !self.draining.contains(&self.members[*index].name);
        (0..self.members.len()).filter(is_active).collect()
    }

    /// Removes a member, leaving its shards without an owner.
    pub fn remove(&mut self, member: usize) {
        self.draining.remove(&self.members.remove(member).name);
        for shard in &mut self.shards {
            shard.owner = match shard.owner {
                Some(owner) if owner == member => None,
                Some(owner) if owner > member => Some(owner - 1),
                owner => owner,
            };
        }
    }

    /// Stores the owner's position in a shard, renews the owner's session, and releases the shard
    /// if requested. Returns `false` if the sender no longer owns the shard.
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

    /// Returns whether `position` comes from the shard's current owner and is behind the position
    /// that is already committed.
    pub fn is_ahead_of(&self, position: &Position) -> bool {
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

    /// Assigns each unowned shard to the active member that has the fewest shards.
    pub fn assign_shards(&mut self, mut new_generation: impl FnMut() -> Option<u64>) {
        let active = self.active_members();
        let mut counts = self.shard_counts();
        for shard in self.shards.iter_mut().filter(|shard| shard.owner.is_none()) {
            let fewest = active.iter().copied().min_by_key(|member| counts[*member]);
            let Some((owner, generation)) = fewest.zip(new_generation()) else { return };
            shard.owner = Some(owner);
            shard.generation = generation;
            counts[owner] += 1;
        }
    }

    /// Returns the number of shards that each member owns.
    fn shard_counts(&self) -> Vec<usize> {
        let mut counts = vec![0; self.members.len()];
        self.shards.iter().filter_map(|shard| shard.owner).for_each(|owner| counts[owner] += 1);
        counts
    }

    /// Returns the number of shards that a member owns in excess of its fair share. A draining
    /// member has no surplus, because it releases its shards without being asked.
    fn surplus(&self, member: usize) -> usize {
        let active = self.active_members();
        if !active.contains(&member) {
            return 0;
        }

        let counts = self.shard_counts();
        let share = self.shards.len() / active.len();
        let rest = self.shards.len() % active.len();
        // If the shards cannot be divided evenly, the members that own the most shards each keep
        // one extra.
        let before =
            |other: &usize| (Reverse(counts[*other]), *other) < (Reverse(counts[member]), member);
        let members_before = active.into_iter().filter(before).count();
        counts[member].saturating_sub(share + usize::from(members_before < rest))
    }

    /// Builds the reply to a join, which lists the member's shards. If the member owns too many,
    /// its last shards are marked as wanted by other members.
    pub fn assignment_reply(&self, topic: &[u8], member: usize) -> Reply {
        let own = self.shards.iter().zip(0..).filter(|(shard, _)| shard.owner == Some(member));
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

    /// Builds the description of the whole group that a read returns.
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

impl Wire for TopicGroup {
    fn put(&self, out: &mut impl Encoder) {
        self.members.put(out);
        self.shards.put(out);
        if !self.draining.is_empty() {
            self.draining.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let members: Vec<Member> = input.take()?;
        let shards = input.take_as("owner of a shard", |shards: Vec<ShardAssignment>| {
            let mut owners = shards.iter().filter_map(|shard| shard.owner);
            owners.all(|owner| owner < members.len()).then_some(shards)
        })?;
        let draining = input.take_unless_at_end()?.unwrap_or_default();
        Ok(TopicGroup { members, shards, draining })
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
