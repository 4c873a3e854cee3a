//! A set of operation numbers.

/// A set of small numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BitSet(Vec<u64>);

impl BitSet {
    /// An empty set with capacity for the numbers below `count`.
    pub fn with_room(count: usize) -> Self {
        Self(vec![0; count.div_ceil(64)])
    }

    pub fn contains(&self, number: usize) -> bool {
        self.0[number / 64] & (1 << (number % 64)) != 0
    }

    pub fn insert(&mut self, number: usize) {
        self.0[number / 64] |= 1 << (number % 64);
    }

    pub fn remove(&mut self, number: usize) {
        self.0[number / 64] &= !(1 << (number % 64));
    }

    /// Whether `self` is a subset of `other`, which has the same capacity.
    pub fn is_within(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(a, b)| a & !b == 0)
    }

    /// A compact key for the set, given that it contains every number below `first`: the words from
    /// there to the last one that is not zero. In a long history these are few, however many
    /// operations came before.
    pub fn window(&self, first: usize) -> Vec<u64> {
        let begin = (first / 64).min(self.0.len());
        let end = self.0.iter().rposition(|word| *word != 0).map_or(begin, |last| last + 1);
        let words = self.0[begin..end.max(begin)].iter().copied();
        std::iter::once(begin as u64).chain(words).collect()
    }
}
