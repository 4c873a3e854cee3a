//! Balances leadership across nodes, changing as few leaders as possible.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::{iter, mem};

/// Picks a leader for each leaderless replica set, choosing the member with the least leader load
/// so far, and then [balances](balance) all leaders.
pub(super) fn elect(
    elsewhere: &[usize],
    sets: &mut [Vec<usize>],
    weights: &[usize],
    has_leader: impl Fn(usize) -> bool,
) {
    let mut leads = elsewhere.to_vec();
    for (index, set) in sets.iter().enumerate().filter(|(set, _)| has_leader(*set)) {
        leads[set[0]] += weights[index];
    }

    for (index, set) in sets.iter_mut().enumerate().filter(|(set, _)| !has_leader(*set)) {
        let least = (0..set.len()).min_by_key(|at| leads[set[*at]]).unwrap_or(0);
        set.swap(0, least);
        leads[set[0]] += weights[index];
    }

    balance(elsewhere, sets, weights);
}

/// Changes the leaders of the replica `sets` until all members have about the same leader load. A
/// set's leader is its first member, and its load is its entry in `weights`. `elsewhere` holds each
/// member's leader load outside of these sets.
///
/// If all weights are 1, the numbers of sets that any two members lead end up differing by at most
/// one. As long as two members differ by more, leadership is passed from one to the other along a
/// chain of sets. Such a chain exists if all members belong to the same number of sets, give or
/// take one. This is because dividing each set's leadership equally among its members is a
/// fractional solution, and a flow problem with integer bounds then also has an integer solution.
/// The shortest chain changes the fewest leaders. If there is no chain, the result is as even as
/// possible.
///
/// With other weights, the optimum is too hard to find. Instead, leadership is passed along chains
/// for as long as that reduces the sum of the squared leader loads. Since the sum only decreases,
/// leaders never flip back and forth.
pub(super) fn balance(elsewhere: &[usize], sets: &mut [Vec<usize>], weights: &[usize]) {
    let is_weighted = weights.iter().any(|weight| *weight != 1);
    loop {
        let loads = Loads::of(elsewhere, sets, weights);
        let chain = if is_weighted { loads.better_chain() } else { loads.unweighted_chain() };
        let Some(chain) = chain else { return };

        for (set, at) in chain {
            sets[set].swap(0, at);
        }
    }
}

/// The weighted leader load of each member.
struct Loads<'a> {
    sets: &'a [Vec<usize>],
    weights: &'a [usize],
    leads: Vec<usize>,
    /// The sets that each member leads.
    led: Vec<Vec<usize>>,
}

/// The last link in a chain, which passes the leadership of `set` to its member at index `at`.
#[derive(Clone, Copy)]
struct Link {
    set: usize,
    at: usize,
    /// The index of the previous link.
    after: Option<usize>,
    /// The weight that the first member of the chain has passed on.
    first_weight: usize,
    /// The change in the sum of squares at the chain's intermediate members, excluding the first
    /// and the last.
    change: i64,
}

impl<'a> Loads<'a> {
    fn of(elsewhere: &[usize], sets: &'a [Vec<usize>], weights: &'a [usize]) -> Self {
        let mut leads = elsewhere.to_vec();
        let mut led = vec![Vec::new(); elsewhere.len()];
        for (set, members) in sets.iter().enumerate() {
            leads[members[0]] += weights[set];
            led[members[0]].push(set);
        }
        Loads { sets, weights, leads, led }
    }

    /// Finds a chain that improves the balance, starting from the most loaded member that has one.
    /// Returns the chain's sets, each with the index of its new leader.
    fn better_chain(&self) -> Option<Vec<(usize, usize)>> {
        let least = *self.leads.iter().min()?;
        let mut starts: Vec<_> =
            (0..self.leads.len()).filter(|m| self.leads[*m] > least + 1).collect();
        starts.sort_by_key(|member| Reverse(self.leads[*member]));
        starts.into_iter().find_map(|start| self.chain_from(start))
    }

    /// Searches breadth-first for an improving chain, expanding each member only once. A chain may
    /// end at `start`, which makes it an exchange.
    fn chain_from(&self, start: usize) -> Option<Vec<(usize, usize)>> {
        let mut links: Vec<Link> = Vec::new();
        let mut reached = vec![false; self.leads.len()];
        reached[start] = true;
        let mut queue = VecDeque::from([(start, None)]);

        while let Some((member, after)) = queue.pop_front() {
            for set in self.led[member].iter().copied() {
                let weight = self.weights[set];
                let (first_weight, change) = after.map_or((weight, 0), |after: usize| {
                    let Link { set, first_weight, change, .. } = links[after];
                    (first_weight, change + self.change(member, self.weights[set], weight))
                });

                for at in self.followers(set) {
                    let link = Link { set, at, after, first_weight, change };
                    let next = self.sets[set][at];
                    if self.improves(start, link, &links) {
                        return Some(chain(link, &links).map(|link| (link.set, link.at)).collect());
                    }
                    if !mem::replace(&mut reached[next], true) {
                        queue.push_back((next, Some(links.len())));
                        links.push(link);
                    }
                }
            }
        }
        None
    }

    /// Returns the indexes of a set's followers, in an order that does not depend on earlier leader
    /// changes.
    fn followers(&self, set: usize) -> Vec<usize> {
        let members = &self.sets[set];
        let mut followers: Vec<_> = (1..members.len()).collect();
        followers.sort_by_key(|at| (self.leads[members[*at]], members[*at]));
        followers
    }

    fn improves(&self, start: usize, last: Link, links: &[Link]) -> bool {
        let end = self.sets[last.set][last.at];
        let weight = self.weights[last.set];
        if end == start {
            return last.change + self.change(start, weight, last.first_weight) < 0;
        }
        let ends = self.change(start, 0, last.first_weight) + self.change(end, weight, 0);
        last.change + ends < 0 && chain(last, links).all(|link| self.sets[link.set][0] != end)
    }

    /// Returns the change in a member's squared load when it gains and loses the given weights.
    fn change(&self, member: usize, gains: usize, loses: usize) -> i64 {
        let before = self.leads[member] as i64;
        (before + gains as i64 - loses as i64).pow(2) - before.pow(2)
    }
}

/// Iterates over the links of a chain, from last to first.
fn chain(last: Link, links: &[Link]) -> impl Iterator<Item = Link> {
    iter::successors(Some(last), |link| link.after.map(|after| links[after]))
}

/// The chain search for the case where all weights are 1.
impl Loads<'_> {
    /// Finds a chain of sets to pass leadership along, each with the index of its new leader. The
    /// chain preferably runs from a member that leads too many sets to a member that leads too few.
    /// Failing that, one of the two may already have its fair share. As a last resort, the chain
    /// runs from any member to a member that leads at least two fewer sets.
    fn unweighted_chain(&self) -> Option<Vec<(usize, usize)>> {
        let leads = |member: usize| self.leads[member];
        let most = *self.leads.iter().max()?;
        let least = *self.leads.iter().min()?;
        if most < least + 2 {
            return None;
        }

        let all: usize = self.leads.iter().sum();
        let few = all / self.leads.len();
        let many = all.div_ceil(self.leads.len());
        self.chain_between(|from| leads(from) > many, |to| leads(to) < few)
            .or_else(|| self.chain_between(|from| leads(from) > many, |to| leads(to) < many))
            .or_else(|| self.chain_between(|from| leads(from) > few, |to| leads(to) < few))
            .or_else(|| {
                let mut members = (0..self.leads.len()).filter(|from| leads(*from) >= least + 2);
                members.find_map(|start| {
                    self.chain_between(|from| from == start, |to| leads(to) + 2 <= leads(start))
                })
            })
    }

    /// Returns the shortest chain from a member that matches `starts` to a member that matches
    /// `ends`, if there is one.
    fn chain_between(
        &self,
        starts: impl Fn(usize) -> bool,
        ends: impl Fn(usize) -> bool,
    ) -> Option<Vec<(usize, usize)>> {
        let mut reached_by: Vec<Option<(usize, usize)>> = vec![None; self.leads.len()];
        let mut queue: VecDeque<_> = (0..self.leads.len()).filter(|m| starts(*m)).collect();
        while let Some(member) = queue.pop_front() {
            if ends(member) {
                let mut chain = Vec::new();
                let mut end = member;
                while let Some((set, at)) = reached_by[end] {
                    chain.push((set, at));
                    end = self.sets[set][0];
                }
                return Some(chain);
            }

            for set in &self.led[member] {
                for (at, next) in self.sets[*set].iter().enumerate().skip(1) {
                    if !starts(*next) && reached_by[*next].is_none() {
                        reached_by[*next] = Some((*set, at));
                        queue.push_back(*next);
                    }
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn leads(members: usize, elsewhere: &[usize], sets: &[Vec<usize>]) -> Vec<usize> {
        let led = |member| sets.iter().filter(|set| set[0] == member).count();
        (0..members).map(|member| led(member) + elsewhere[member]).collect()
    }

    #[test]
    fn nothing_changes_if_every_node_leads_its_share() {
        let before = vec![vec![0, 1], vec![1, 2], vec![2, 0], vec![0, 2]];
        let mut sets = before.clone();
        balance(&[0; 3], &mut sets, &[1; 4]);
        assert_eq!(sets, before);
    }

    #[test]
    fn one_change_is_made_where_one_is_enough() {
        let before: Vec<_> =
            [0, 0, 0, 1, 1, 2].iter().map(|l| vec![*l, (l + 1) % 3, (l + 2) % 3]).collect();
        let mut sets = before.clone();
        balance(&[0; 3], &mut sets, &[1; 6]);
        assert_eq!(leads(3, &[0; 3], &sets), [2, 2, 2]);
        assert_eq!(before.iter().zip(&sets).filter(|(a, b)| a[0] != b[0]).count(), 1);
    }

    #[test]
    fn leaderships_outside_the_sets_are_taken_into_account() {
        let mut sets = vec![vec![0, 1]; 4];
        balance(&[2, 0], &mut sets, &[1; 4]);
        assert_eq!(leads(2, &[2, 0], &sets), [3, 3]);
    }

    #[test]
    fn leadership_of_a_large_set_is_swapped_with_a_small_one() {
        let mut sets = vec![vec![0, 1], vec![0, 1], vec![1, 0], vec![1, 0]];
        balance(&[0, 0], &mut sets, &[9, 9, 5, 5]);
        assert_ne!(sets[0][0], sets[1][0]);
        assert_ne!(sets[2][0], sets[3][0]);
    }

    #[test]
    fn leadership_of_large_sets_is_passed_along_a_chain() {
        let mut sets = vec![vec![0], vec![0, 1], vec![1, 2]];
        balance(&[0; 3], &mut sets, &[13, 13, 12]);
        assert_eq!(leads(3, &[0; 3], &sets), [1, 1, 1]);
    }

    proptest! {
        #[test]
        fn leaders_that_all_sets_share_take_the_fewest_changes(
            first in prop::collection::vec(0_usize..5, 1..60),
        ) {
            let before: Vec<Vec<usize>> =
                first.iter().map(|l| (0..5).map(|m| (l + m) % 5).collect()).collect();
            let mut sets = before.clone();
            balance(&[0; 5], &mut sets, &vec![1; first.len()]);

            let loads_after = leads(5, &[0; 5], &sets);
            prop_assert!(
                loads_after.iter().max().unwrap() - loads_after.iter().min().unwrap() <= 1
            );

            let mut loads_before = leads(5, &[0; 5], &before);
            loads_before.sort_unstable_by(|a, b| b.cmp(a));
            let target = |at| first.len() / 5 + usize::from(at < first.len() % 5);
            let needed: usize =
                loads_before
                    .iter()
                    .enumerate()
                    .map(|(at, leads)| leads.saturating_sub(target(at)))
                    .sum();
            let changed = before.iter().zip(&sets).filter(|(a, b)| a[0] != b[0]).count();
            prop_assert_eq!(changed, needed);
        }
    }
}
