//! An ordered map of changed elements that is fast for ascending insertions.
//!
//! Commands that build or copy a whole collection write its elements in order, and so do queues and
//! streams. A B-tree would search for each of these elements from the root. This map appends them
//! to a vector instead, and moves the vector into a B-tree once an insertion is out of order.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;

/// The new value of an element, or `None` if the element was removed.
type Change = Option<Bytes>;

#[derive(Default)]
pub(crate) struct ElementMap {
    tree: BTreeMap<Bytes, Change>,
    /// The elements that are greater than all elements in the tree, in ascending order.
    tail: Vec<(Bytes, Change)>,
}

impl ElementMap {
    pub const fn new() -> Self {
        ElementMap { tree: BTreeMap::new(), tail: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.tree.is_empty() && self.tail.is_empty()
    }

    pub fn get(&self, element: &[u8]) -> Option<&Change> {
        match self.tail.first().zip(self.tail.last()) {
            Some((_, (last, _))) if last[..] < *element => None,
            Some(((first, _), _)) if first[..] <= *element => {
                self.search_tail(element).ok().map(|position| &self.tail[position].1)
            }
            _ => self.tree.get(element),
        }
    }

    /// Sets the change of `element`, and returns its previous change.
    pub fn insert(&mut self, element: Bytes, change: Change) -> Option<Change> {
        let last = self.tail.last().map(|(last, _)| last).or_else(|| self.tree.keys().next_back());
        if last.is_none_or(|last| *last < element) {
            self.tail.push((element, change));
            return None;
        }

        if self.tail.first().is_some_and(|(first, _)| *first <= element) {
            match self.search_tail(&element) {
                Ok(position) => return Some(std::mem::replace(&mut self.tail[position].1, change)),
                Err(_) => self.tree.extend(self.tail.drain(..)),
            }
        }
        self.tree.insert(element, change)
    }

    /// Forgets the changes to the elements in `range`.
    pub fn remove_range(&mut self, range: &Range<Bytes>) {
        self.tree.retain(|element, _| !range.contains(element));
        self.tail.retain(|(element, _)| !range.contains(element));
    }

    /// Returns the changes with `from <= element < to`. If `to` is `None`, there is no upper bound.
    /// `from` must not be greater than `to`.
    pub fn range<'a>(
        &'a self,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, Option<&'a Bytes>)> + use<'a> {
        let position = |bound| self.search_tail(bound).unwrap_or_else(|next| next);
        let tail = &self.tail[position(from)..to.map_or(self.tail.len(), position)];

        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let tree = self.tree.range::<[u8], _>(bounds);
        let all = tree.chain(tail.iter().map(|(element, change)| (element, change)));
        all.map(|(element, change)| (element, change.as_ref()))
    }

    /// Returns all changes in ascending order.
    pub fn into_sorted(self) -> impl Iterator<Item = (Bytes, Change)> {
        self.tree.into_iter().chain(self.tail)
    }

    fn search_tail(&self, element: &[u8]) -> Result<usize, usize> {
        self.tail.binary_search_by(|(other, _)| other[..].cmp(element))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(byte: u8) -> Bytes {
        vec![byte].into()
    }

    proptest! {
        #[test]
        fn map_behaves_like_a_btree(
            steps in prop::collection::vec((0..8_u8, 0..24_u8, any::<Option<u8>>()), 0..80),
        ) {
            let mut map = ElementMap::new();
            let mut model = BTreeMap::new();
            let mut ascending = 0;

            for (action, number, value) in steps {
                let from = bytes(number);
                let range = from.clone()..bytes(number + action);
                if action == 7 {
                    map.remove_range(&range);
                    model.retain(|element, _| !range.contains(element));
                } else {
                    // Half of the insertions ascend, and leave gaps for the others.
                    ascending += 2 * u8::from(action < 4);
                    let element = if action < 4 { bytes(ascending) } else { from.clone() };
                    let previous = map.insert(element.clone(), value.map(bytes));
                    prop_assert_eq!(previous, model.insert(element, value.map(bytes)));
                }

                prop_assert_eq!(map.get(&from), model.get(&from));
                let found = map.range(&from, Some(&range.end)).rev();
                let expected = model.range(range.clone()).rev();
                let expected = expected.map(|(element, change)| (element, change.as_ref()));
                prop_assert!(found.eq(expected));
            }
            prop_assert!(map.into_sorted().eq(model));
        }
    }
}
