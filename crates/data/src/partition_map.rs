//! A map of partitions for the path of a request: a lookup is one load, and its values never move.

use flin_storage::ids::PartitionId;

/// A large value for each of some partitions.
pub(crate) struct PartitionMap<T> {
    values: Vec<Option<Box<T>>>,
    len: usize,
}

impl<T> Default for PartitionMap<T> {
    fn default() -> Self {
        PartitionMap { values: Vec::new(), len: 0 }
    }
}

impl<T> PartitionMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, partition: PartitionId) -> Option<&T> {
        self.values.get(usize::from(partition.0))?.as_deref()
    }

    /// The value of `partition`, which gets a `new` one if it has none.
    pub(crate) fn get_or_insert_with(
        &mut self,
        partition: PartitionId,
        new: impl FnOnce() -> T,
    ) -> &mut T {
        let position = usize::from(partition.0);
        if position >= self.values.len() {
            self.values.resize_with((position + 1).next_multiple_of(64), || None);
        }
        self.values[position].get_or_insert_with(|| {
            self.len += 1;
            Box::new(new())
        })
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.values.iter().filter_map(Option::as_deref)
    }

    /// The values by ascending partition.
    pub(crate) fn into_sorted(self) -> impl Iterator<Item = (PartitionId, Box<T>)> {
        let numbered = self.values.into_iter().zip(0..);
        numbered.filter_map(|(value, number)| Some((PartitionId(number), value?)))
    }
}
