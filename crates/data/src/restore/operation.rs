//! The steps of a restore in one partition, with their binary form.

use crate::codec::{Decoder, Malformed, put_varint};
use crate::reply::Reply;
use crate::restore::row::Row;

/// A step of a restore. Each may be repeated, and returns the [`RestoreStatus`] after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreWrite {
    /// Changes nothing.
    Inquire,
    /// The same for a backup that may have rows of format 3, so that a cluster below that level refuses it at once.
    InquireFormat3,
    /// Takes a partition that has no keys of clients, or only those of an unfinished restore.
    Begin {
        /// At least the greatest index that an id or a version in the rows was made of.
        index_offset: u64,
    },
    /// Stores records and elements, if this restore is running.
    Rows(Vec<Row>),
    /// Opens the partition for the writes of clients, if this restore is running.
    Finish,
}

/// A partition, as one restore sees it. The numbers are sent over the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    /// The restore can begin.
    Free = 0,
    /// It has other keys.
    Occupied = 1,
    /// The restore is running.
    Running = 2,
    /// The restore has finished, and the partition has keys.
    Finished = 3,
    /// The restore has finished, and the partition has no keys.
    FinishedEmpty = 4,
}

impl RestoreStatus {
    /// The status in a reply; `None` if it has another form.
    pub fn from_reply(reply: &Reply) -> Option<RestoreStatus> {
        let all = [Self::Free, Self::Occupied, Self::Running, Self::Finished, Self::FinishedEmpty];
        all.into_iter().find(|status| status.into_reply() == *reply)
    }

    pub(super) fn into_reply(self) -> Reply {
        Reply::Int(self as i64)
    }
}

impl RestoreWrite {
    /// The rows that it stores.
    pub(crate) fn rows(&self) -> &[Row] {
        match self {
            RestoreWrite::Rows(rows) => rows,
            _ => &[],
        }
    }

    pub(crate) fn size_hint(&self) -> usize {
        24 + self.rows().iter().map(Row::size_bytes).sum::<usize>()
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            RestoreWrite::Inquire => out.push(1),
            RestoreWrite::Begin { index_offset } => {
                out.push(2);
                put_varint(out, *index_offset);
            }
            RestoreWrite::Rows(rows) => {
                out.push(3);
                put_varint(out, rows.len() as u64);
                rows.iter().for_each(|row| Row::put(out, &row.key, &row.value));
            }
            RestoreWrite::Finish => out.push(4),
            RestoreWrite::InquireFormat3 => out.push(5),
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("step of a restore");
        Ok(match input.byte()? {
            1 => RestoreWrite::Inquire,
            2 => RestoreWrite::Begin { index_offset: input.varint()? },
            3 => RestoreWrite::Rows(input.items(Row::take)?),
            4 => RestoreWrite::Finish,
            5 => RestoreWrite::InquireFormat3,
            _ => return Err(error),
        })
    }
}
