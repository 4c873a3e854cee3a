//! The messages that a node uses to ask a partition's leader which keys were written. None of this
//! is persisted (docs/internals/execution.md).

use bytes::Bytes;

use crate::codec::wire;
use crate::reply::Reply;
use flin_storage::ids::LogIndex;

/// A request for [`Changes`].
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangesRequest {
    /// The last log entry that the node knows about.
    pub after: LogIndex,
    /// How long the leader may wait for a newer entry, in milliseconds.
    pub wait_ms: u32,
}

/// The changes that a partition has applied after the requested entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The last entry that the partition has applied.
    pub applied: LogIndex,
    /// The written keys, each with the index of the entry that wrote it, or `None` if any key may
    /// have changed.
    pub keys: Option<Vec<(LogIndex, Bytes)>>,
}

impl Changes {
    /// Converts the changes to the reply that is sent to the node.
    pub fn into_reply(self) -> Reply {
        let pair = |(index, key): (LogIndex, _)| [Reply::from_count(index.0), Reply::Bytes(key)];
        let keys = self.keys.map(|keys| keys.into_iter().flat_map(pair).collect());
        Reply::Array(vec![Reply::from_count(self.applied.0), keys.map_or(Reply::Nil, Reply::Array)])
    }

    /// Parses the output of [`Changes::into_reply`].
    pub fn from_reply(reply: Reply) -> Option<Self> {
        let [Reply::Int(applied), keys] = reply.into_parts().ok()? else { return None };
        let pair = |pair: &[Reply]| match pair {
            [Reply::Int(index), Reply::Bytes(key)] => {
                Some((LogIndex(index.unsigned_abs()), key.clone()))
            }
            _ => None,
        };
        let keys = keys.into_array().ok().and_then(|keys| keys.chunks(2).map(pair).collect());
        Some(Changes { applied: LogIndex(applied.unsigned_abs()), keys })
    }
}
