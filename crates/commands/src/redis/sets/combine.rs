//! Computes unions, intersections and differences of sets.
//!
//! A large set is stored in the order of its members' hashes. The operators keep that order, so
//! they can merge their inputs in one pass, and a stored result is written sequentially.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::Refusal;

use crate::reply::check_size;
use crate::{HandlerStop, Result, Tx};

/// The approximate number of members that can be read sequentially for the cost of one lookup.
const MEMBERS_PER_LOOKUP: usize = 16;

/// The maximum size of a result that is returned in alphabetical order. Sets have no guaranteed
/// order, but a stable one makes small results easier to read.
const ALPHABETICAL_MEMBERS_MAX: usize = 512;

/// Distinct members, each with its hash, in ascending order.
#[derive(Default)]
pub(super) struct Members(Vec<(u64, Bytes)>);

pub(super) fn intersection(tx: &mut Tx, keys: &[Bytes]) -> Result<Members> {
    // Start with the smallest set, because the cost depends on the number of candidates.
    let sizes = keys.iter().map(|key| Ok((tx.set_size(key)?, key)));
    let mut by_size = sizes.collect::<Result<BTreeSet<_>>>()?.into_iter();
    let Some((_, smallest)) = by_size.next() else { return Ok(Members::default()) };

    let mut members = Members::read(tx, smallest)?;
    for (_, key) in by_size {
        let mut found = members.find_in(tx, key)?.into_iter();
        members.0.retain(|_| found.next() == Some(true));
    }
    Ok(members)
}

pub(super) fn difference(tx: &mut Tx, keys: &[Bytes]) -> Result<Members> {
    let mut members = Members::read(tx, &keys[0])?;
    for key in &keys[1..] {
        let mut found = members.find_in(tx, key)?.into_iter();
        members.0.retain(|_| found.next() == Some(false));
    }
    Ok(members)
}

pub(super) fn union(tx: &mut Tx, keys: &[Bytes]) -> Result<Members> {
    let mut members = Members::default();
    let mut merged = 0;
    let mut bytes = 0;

    for (position, key) in keys.iter().enumerate() {
        let more = Members::read(tx, key)?;
        bytes += more.size_bytes();
        members.0.extend(more.0);

        // Merging after every input would take quadratic time for many small inputs.
        let is_last = position + 1 == keys.len();
        if is_last || members.len() >= 2 * merged || check_size(bytes).is_err() {
            // The stable sort finds the sorted inputs, and only merges them.
            members.0.sort();
            members.0.dedup();
            merged = members.len();
            bytes = members.size_bytes();
            check_size(bytes)?;
        }
    }
    Ok(members)
}

impl Members {
    fn read(tx: &mut Tx, key: &Bytes) -> Result<Self> {
        let size = tx.set_size(key)?;
        tx.expect_elements(size)?;

        let with_hash = |member: Bytes| (hash_of(&member), member);
        let mut members: Vec<_> = tx.set_members(key)?.map(with_hash).collect();
        // This takes linear time for a large set, which is already in order.
        members.sort_unstable();
        Ok(Members(members))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the members in the order in which they are stored or sent to the client.
    pub(super) fn into_result(mut self) -> impl Iterator<Item = Bytes> {
        if self.len() <= ALPHABETICAL_MEMBERS_MAX {
            self.0.sort_unstable_by(|(_, one), (_, other)| one.cmp(other));
        }
        self.0.into_iter().map(|(_, member)| member)
    }

    fn size_bytes(&self) -> usize {
        self.0.iter().map(|(_, member)| member.len()).sum()
    }

    /// Returns, for each of these members, whether the set at `key` contains it. The cost depends
    /// on the number of these members, not on the size of that set.
    fn find_in(&self, tx: &mut Tx, key: &Bytes) -> Result<Vec<bool>> {
        // Reading a small set in full is cheaper than looking up each member.
        if tx.set_size(key)? < self.len() * MEMBERS_PER_LOOKUP {
            match Members::read(tx, key) {
                Err(HandlerStop::Refused(Refusal::ReplyTooLarge)) => {}
                other => return Ok(self.find_among(&other?)),
            }
        }
        tx.set_has(key, self.0.iter().map(|(_, member)| member.clone()).collect())
    }

    fn find_among(&self, other: &Members) -> Vec<bool> {
        let mut rest = other.0.iter().peekable();
        let is_found = |member| {
            while rest.next_if(|candidate| *candidate < member).is_some() {}
            rest.next_if_eq(&member).is_some()
        };
        self.0.iter().map(is_found).collect()
    }
}
