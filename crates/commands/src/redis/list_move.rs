//! Moving a value between lists of two partitions, as a transaction.

use bytes::Bytes;
use flin_data::operation::{End, ListRead, ListWrite, Read, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, Transaction};

/// A [`ListWrite::Move`] that no single partition can apply.
pub(crate) struct ListMove {
    source: Bytes,
    from: End,
    destination: Bytes,
    into: End,
}

impl ListMove {
    /// `None` unless `write` moves a value to another partition.
    pub(crate) fn across_partitions(write: &Write, partitions: u16) -> Option<Self> {
        match write {
            Write::List { key, write: ListWrite::Move { from, to, into } }
                if partition_of_key(key, partitions) != partition_of_key(to, partitions) =>
            {
                Some(ListMove {
                    source: key.clone(),
                    from: *from,
                    destination: to.clone(),
                    into: *into,
                })
            }
            _ => None,
        }
    }

    /// Has the effect and the reply of [`ListWrite::Move`].
    pub(crate) fn run(&self, transaction: &mut Transaction<'_>) -> Result<Reply, Abort> {
        let read = ListRead::Get { index: if self.from == End::Front { 0 } else { -1 } };
        let found = transaction.read(Read::List { key: self.source.clone(), read })?;
        let Reply::Bytes(value) = &found else { return Ok(found) };
        // The push comes first: if it is refused, the value stays where it is.
        let push =
            ListWrite::Push { values: vec![value.clone()], end: self.into, if_present: false };
        let pop = ListWrite::Pop { count: 1, end: self.from };
        for (key, write) in [(self.destination.clone(), push), (self.source.clone(), pop)] {
            if let refused @ Reply::Refused(_) = transaction.write(Write::List { key, write })? {
                return Ok(refused);
            }
        }
        Ok(found)
    }
}
