//! A bit set of operation indexes.

/// A set of small integers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BitSet(Vec<u64>);

impl BitSet {
    /// Creates an empty set that can hold the numbers below `count`.
    pub fn with_capacity(count: usize) -> Self {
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

    /// Returns whether `self` is a subset of `other`, which must have the same capacity.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(a, b)| a & !b == 0)
    }

    /// Returns a compact cache key for the set, which must contain every number below `first`. The
    /// key consists of the words from `first` up to the last nonzero word, so it stays short no
    /// matter how many operations came earlier in the history.
    pub fn window(&self, first: usize) -> Vec<u64> {
        let begin = (first / 64).min(self.0.len());
        let end = self.0.iter().rposition(|word| *word != 0).map_or(begin, |last| last + 1);
        let words = self.0[begin..end.max(begin)].iter().copied();
        std::iter::once(begin as u64).chain(words).collect()
    }
}
