//! Operations on a sorted set, alone and in transactions.

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, Read, Reply, Score, SortedRange, SortedSetRead, SortedSetWrite, Write,
};
use flin_resp::Value;

use crate::operation::Operation;
use crate::redis::Plan;
use crate::reply::Format;
use crate::transaction::atomic::{Atomic, Stop};

pub(crate) fn read(key: &Bytes, read: SortedSetRead, format: Format) -> Plan {
    Plan::One(Operation::Read(Read::SortedSet { key: key.clone(), read }), format)
}

pub(crate) fn write(key: &Bytes, write: SortedSetWrite, format: Format) -> Plan {
    Plan::One(Operation::Write(Write::SortedSet { key: key.clone(), write }), format)
}

/// The scores in the reply to [`SortedSetRead::Scores`].
pub(crate) fn scores_of(reply: Reply) -> Vec<Option<Score>> {
    reply.into_array().unwrap_or_default().iter().map(Score::from_reply).collect()
}

impl Atomic<'_, '_> {
    pub(crate) fn read_sorted_set(
        &mut self,
        key: &Bytes,
        read: SortedSetRead,
    ) -> Result<Reply, Stop> {
        self.read(Read::SortedSet { key: key.clone(), read })
    }

    pub(crate) fn sorted_set_size(&mut self, key: &Bytes) -> Result<i64, Stop> {
        let count = self.read_sorted_set(key, SortedSetRead::Count { range: SortedRange::ALL })?;
        Ok(count.to_integer().unwrap_or(0))
    }

    /// Replaces whatever `key` holds by these different members, and returns their number.
    pub(crate) fn store_sorted_set(
        &mut self,
        key: &Bytes,
        members: Vec<(Bytes, Score)>,
    ) -> Result<Value, Stop> {
        let count = Value::Integer(members.len() as i64);
        self.write(Write::Delete { keys: vec![key.clone()] })?;
        let write = SortedSetWrite::Add { members, condition: AddCondition::default() };
        self.write(Write::SortedSet { key: key.clone(), write })?;
        Ok(count)
    }
}
