//! Chooses random members of hashes and sets. The random numbers are derived from a seed in the
//! operation, so that all replicas make the same choice.
//!
//! Rows are ordered by hash, but the gaps between hashes vary, so this module uses rejection
//! sampling. The hash space is divided into equal ranges. Each draw picks a range and a slot within
//! it, and is retried if the range has no member in that slot. All members are equally likely as
//! long as no range has more members than slots. About one range in a million is overfull, and the
//! number of slots is increased when a draw hits such a range. An empty or overfull range may also
//! mean that a client has removed members in scan order, so the ranges are then recomputed to start
//! at the first member.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::collection::{Elements, continue_if, map_range};
use crate::keys::HASH_BITS;
use crate::members::layout::{hash_of_element, start_of_hash};
use flin_storage::engine::Result;

/// The average number of members in a range, and the number of slots in a range.
const RANGE_MEMBERS: u64 = 8;
const RANGE_SLOTS: u64 = 24;
/// The number of rows that one long scan reads in the time of the short scans for one member.
const DRAW_COST_ROWS: u64 = 128;
/// After this many consecutive misses, sampling gives up and lists all members instead.
const MISSES_MAX: u32 = 256;

/// The parameters for drawing random members.
#[derive(Clone, Copy)]
pub(super) struct Sampler {
    pub count: u64,
    pub may_repeat: bool,
    pub seed: u64,
}

/// A deterministic random number generator that implements SplitMix64 as published by its authors.
/// Its initial state is the seed.
pub(crate) struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % limit.max(1)
    }
}

impl Sampler {
    /// Draws random items from `all`.
    pub fn among<T: Clone>(self, mut all: Vec<T>) -> Vec<T> {
        let mut random = Random(self.seed);
        let mut chosen = Vec::new();
        while (chosen.len() as u64) < self.count && !all.is_empty() {
            let index = random.below(all.len() as u64) as usize;
            chosen.push(if self.may_repeat { all[index].clone() } else { all.swap_remove(index) });
        }
        chosen
    }

    /// Returns the elements of randomly drawn members.
    pub fn draw_from_rows(self, members: &dyn Elements) -> Result<Vec<Bytes>> {
        if self.count < members.extent().count / DRAW_COST_ROWS
            && let Some(chosen) = self.sample(members)?
        {
            return Ok(chosen);
        }
        Ok(self.among(elements(members, 0, 1 << HASH_BITS)?))
    }

    /// Returns the elements and values of the members that a pop removes from a set. The choice is
    /// part of the log's format.
    pub fn draw_for_pop(self, members: &dyn Elements) -> Result<Vec<(Bytes, Bytes)>> {
        let size = members.extent().count;
        if self.count < size / RANGE_SLOTS
            && let Some(chosen) = self.sample(members)?
        {
            let with_value = |element: Bytes| {
                let value = members.get(&element)?.unwrap_or_default();
                Ok((element, value))
            };
            return chosen.into_iter().map(with_value).collect();
        }

        // Draw positions, so that the scan only has to copy the chosen rows.
        let mut wanted: Vec<_> = self.among((0..size).collect()).into_iter().zip(0..).collect();
        wanted.sort_unstable_by(|a, b| b.cmp(a));
        let mut chosen = vec![Default::default(); wanted.len()];
        let mut position = 0;
        members.visit(&[], &mut |element, value| {
            if let Some((_, place)) = wanted.pop_if(|(next, _)| *next == position) {
                chosen[place] = (Bytes::copy_from_slice(element), Bytes::copy_from_slice(value));
            }
            position += 1;
            continue_if(!wanted.is_empty())
        })?;

        debug_assert!(wanted.is_empty(), "a set must have as many rows as its record says");
        Ok(chosen)
    }

    fn sample(self, members: &dyn Elements) -> Result<Option<Vec<Bytes>>> {
        let ranges = members.extent().count / RANGE_MEMBERS;
        let mut first = None;
        let mut random = Random(!self.seed);
        let mut slots = RANGE_SLOTS;
        let mut misses = 0;
        let mut chosen = Vec::new();
        let mut seen = BTreeSet::new();

        while (chosen.len() as u64) < self.count {
            let low = first.unwrap_or(0);
            let start = |range: u64| {
                low + (u128::from(range) * u128::from((1_u64 << HASH_BITS) - low)
                    / u128::from(ranges)) as u64
            };
            let range = random.below(ranges);
            let found = elements(members, start(range), start(range + 1))?;

            // An empty or overfull range suggests that members were removed in scan order, so start
            // the ranges at the first member.
            if first.is_none() && !(1..=slots).contains(&(found.len() as u64)) {
                first = Some(first_hash(members)?);
                continue;
            }
            if found.len() as u64 > slots {
                slots = 2 * found.len() as u64;
            }

            match found.into_iter().nth(random.below(slots) as usize) {
                Some(element) if self.may_repeat || seen.insert(element.clone()) => {
                    chosen.push(element);
                    misses = 0;
                }
                _ if misses == MISSES_MAX => return Ok(None),
                _ => misses += 1,
            }
        }
        Ok(Some(chosen))
    }
}

fn first_hash(members: &dyn Elements) -> Result<u64> {
    let mut first = map_range(members, (&[], None), 1, |element, _| hash_of_element(element))?;
    Ok(first.pop().unwrap_or(0))
}

/// Returns the elements with `from <= hash < to`.
fn elements(members: &dyn Elements, from: u64, to: u64) -> Result<Vec<Bytes>> {
    let start = start_of_hash(from);
    let end = start_of_hash(to);
    let range = (&start[..], (to < 1 << HASH_BITS).then_some(&end[..]));
    map_range(members, range, usize::MAX, |element, _| Bytes::copy_from_slice(element))
}
