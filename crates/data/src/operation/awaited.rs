//! What blocking commands wait for.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes};
use crate::keys::Kind;
use crate::stream::operation::EntryId;

/// What a client waits for at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// A value in a list.
    Value,
    /// A member of a sorted set.
    Member,
    /// A message in a queue.
    Message,
    /// An entry of a stream after this one.
    Entry {
        /// The last entry that the client knows.
        after: EntryId,
    },
    /// An entry of a stream that was not yet delivered to a consumer group.
    Delivery {
        /// The name of the group.
        group: Bytes,
    },
}

impl WaitFor {
    /// The data type that the key must have.
    pub fn kind(&self) -> Kind {
        match self {
            WaitFor::Value => Kind::List,
            WaitFor::Member => Kind::SortedSet,
            WaitFor::Message => Kind::Queue,
            WaitFor::Entry { .. } | WaitFor::Delivery { .. } => Kind::Stream,
        }
    }

    /// Whether a client goes on waiting while the key holds another data type. The consumers of a group or a queue do not.
    pub fn outlasts_other_types(&self) -> bool {
        !matches!(self, WaitFor::Message | WaitFor::Delivery { .. })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.kind() as u8);
        match self {
            WaitFor::Value | WaitFor::Member | WaitFor::Message => {}
            WaitFor::Entry { after } => {
                out.push(0);
                after.put(out);
            }
            WaitFor::Delivery { group } => {
                out.push(1);
                put_bytes(out, group);
            }
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("something to wait for");
        Ok(match Kind::of(input.byte()?) {
            Some(Kind::List) => WaitFor::Value,
            Some(Kind::SortedSet) => WaitFor::Member,
            Some(Kind::Queue) => WaitFor::Message,
            Some(Kind::Stream) if input.flag()? => WaitFor::Delivery { group: input.bytes()? },
            Some(Kind::Stream) => WaitFor::Entry { after: EntryId::take(input)? },
            _ => return Err(error),
        })
    }
}
