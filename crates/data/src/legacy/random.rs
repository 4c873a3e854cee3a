//! Chooses the members for `SPOP` below feature level 3. The choice is not uniform.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::collection::{Elements, map_range};
use crate::keys::HASH_BITS;
use crate::limits::SCAN_COUNT_MAX;
use crate::members::layout::start_of_hash;
use crate::members::random::Random;
use flin_storage::engine::{EngineError, Result};

/// In collections of up to this size, every member is equally likely to be chosen.
const UNIFORM_MAX: u64 = 64;

/// In a larger collection, a random hash is drawn, and the member is chosen from among this many
/// members that follow it. This evens out most of the variation in the gaps between hashes.
const CANDIDATE_MEMBERS: u64 = 16;

/// Returns the elements of `count` distinct random members. The collection must have more than
/// `count` members.
pub(crate) fn distinct_members(
    members: &dyn Elements,
    count: u64,
    seed: u64,
) -> Result<BTreeSet<Bytes>> {
    let mut random = Random(seed);
    let mut chosen = BTreeSet::new();
    let member_count = members.extent().count;

    // If most members are needed, individual random picks would mostly hit members that were
    // already chosen.
    if count > member_count / 2 || count > u64::from(SCAN_COUNT_MAX) {
        let copy = |element: &[u8], _: &[u8]| Bytes::copy_from_slice(element);
        let mut all = map_range(members, (&[], None), usize::MAX, copy)?;
        while (chosen.len() as u64) < count && !all.is_empty() {
            let index = random.below(all.len() as u64) as usize;
            chosen.insert(all.swap_remove(index));
        }
        return Ok(chosen);
    }

    while (chosen.len() as u64) < count {
        chosen.extend(random_member(members, &mut random)?);
    }
    Ok(chosen)
}

/// Returns the element of a random member, or `None` if the collection is empty.
fn random_member(members: &dyn Elements, random: &mut Random) -> Result<Option<Bytes>> {
    let member_count = members.extent().count;
    let (hash, skipped) = if member_count <= UNIFORM_MAX {
        (0, random.below(member_count.max(1)))
    } else {
        (random.below(1 << HASH_BITS), random.below(CANDIDATE_MEMBERS))
    };

    let mut found = None;
    let mut left = skipped;
    let mut search = |from: &[u8]| {
        members.visit(from, &mut |element, _| {
            found = Some(Bytes::copy_from_slice(element));
            if left == 0 {
                return ControlFlow::Break(());
            }
            left -= 1;
            ControlFlow::Continue(())
        })?;
        Ok::<bool, EngineError>(found.is_some())
    };

    // If there is no member after the hash, wrap around to the first hash.
    if !search(&start_of_hash(hash))? {
        search(&[])?;
    }
    Ok(found)
}
