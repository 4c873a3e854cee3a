//! Basic sorted set operations, which the geospatial commands use too.

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, Read, Reply, Score, SortedRange, SortedSetRead, SortedSetWrite, Write,
};
use flin_resp::Value;

use crate::redis::pages::{PAGE_ELEMENTS_MAX, memory_bytes};
use crate::{Result, Tx};

impl Tx<'_, '_> {
    pub(crate) fn read_sorted_set(&mut self, key: &Bytes, read: SortedSetRead) -> Result<Reply> {
        self.read(Read::SortedSet { key: key.clone(), read })
    }

    pub(crate) fn write_sorted_set(&mut self, key: &Bytes, write: SortedSetWrite) -> Result<Reply> {
        self.write(Write::SortedSet { key: key.clone(), write })
    }

    pub(crate) fn sorted_set_size(&mut self, key: &Bytes) -> Result<usize> {
        let count = self.read_sorted_set(key, SortedSetRead::Count { range: SortedRange::ALL })?;
        Ok(count.to_integer().unwrap_or(0) as usize)
    }

    /// Returns the score of each of `members`, or `None` for a member that does not exist.
    pub(crate) fn scores(
        &mut self,
        key: &Bytes,
        members: Vec<Bytes>,
    ) -> Result<impl Iterator<Item = Option<Score>> + use<>> {
        let scores = self.read_sorted_set(key, SortedSetRead::Scores { members })?;
        Ok(scores
            .into_array()
            .unwrap_or_default()
            .into_iter()
            .map(|reply| Score::from_reply(&reply)))
    }

    /// Replaces the value at `key` with a sorted set of `members`, which must be distinct, and
    /// releases their memory. Returns the number of members.
    pub(crate) fn store_sorted_set(&mut self, key: &Bytes, members: Vec<(Bytes, Score)>) -> Result {
        self.expect_elements(members.len())?;
        let count = members.len() as i64;
        let condition = AddCondition::default();
        self.write(Write::Delete { keys: vec![key.clone()] })?;

        let mut rest = members.into_iter();
        while rest.len() > 0 {
            let members: Vec<_> = rest.by_ref().take(PAGE_ELEMENTS_MAX).collect();
            self.release(memory_bytes(&members))?;
            let write = SortedSetWrite::Add { members, condition };
            self.write_or_roll_back(Write::SortedSet { key: key.clone(), write })?;
        }
        Ok(Value::Integer(count))
    }
}
