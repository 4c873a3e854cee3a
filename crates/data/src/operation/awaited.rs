//! What blocking commands wait for.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire};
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
}

/// The form begins with the data type. For a stream, a flag then tells the two variants apart.
impl Wire for WaitFor {
    fn put(&self, out: &mut impl Encoder) {
        self.kind().put(out);
        match self {
            WaitFor::Value | WaitFor::Member | WaitFor::Message => {}
            WaitFor::Entry { after } => (false, *after).put(out),
            WaitFor::Delivery { group } => {
                true.put(out);
                group.put(out);
            }
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("something to wait for");
        Ok(match Kind::take(input)? {
            Kind::List => WaitFor::Value,
            Kind::SortedSet => WaitFor::Member,
            Kind::Queue => WaitFor::Message,
            Kind::Stream if input.take()? => WaitFor::Delivery { group: input.take()? },
            Kind::Stream => WaitFor::Entry { after: input.take()? },
            _ => return Err(error),
        })
    }
}
