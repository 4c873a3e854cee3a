//! Procedures: the work that a command delegates to the client's node when it cannot finish in one
//! transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::database::Database;
use flin_data::operation::{
    EntryId, Kind, Position, Producer, QueueRead, QueueWrite, Read, Refusal, Reply, STREAM_LIMITS,
    StartPosition, WaitFor, Write,
};

/// A placeholder for the id of the stream's last entry at the time when the command starts. No
/// entry has a greater id.
pub const LAST_ENTRY: EntryId = EntryId::MAX;

/// Work that takes several steps or that blocks. The first four variants produce replies, from
/// which the handler then [builds the command's reply](crate::Call::reply_to).
pub enum Procedure {
    /// Runs independent operations on different partitions. Produces one reply per operation.
    Operations(Vec<Operation>),
    /// Waits for data. Produces one reply per source, which is nil if the source had no data.
    Wait(Wait),
    /// Reads the versions that `EXEC` checks. Produces one reply per key.
    Watch(Vec<Bytes>),
    /// Runs an action that involves all shards of the queue at this key. Produces one reply.
    Queue(Bytes, QueueAction),
    /// Runs an action that involves all shards of the topic at this key.
    Topic(Bytes, TopicAction),
    /// Visits all partitions.
    Database(DatabaseAction),
}

/// A single read or write.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// An operation that changes keys.
    Write(Write),
    /// An operation that only reads keys.
    Read(Read),
}

/// A request to wait until a key has something to pop or read.
pub struct Wait {
    /// The keys, in the order in which they are tried.
    pub sources: Vec<Source>,
    /// The maximum time to wait, or `None` to wait indefinitely.
    pub timeout: Option<Duration>,
    /// Whether to use every source that has data, instead of only the first.
    pub uses_all: bool,
}

/// A key that a blocking command waits on.
pub struct Source {
    /// The key in its stored form.
    pub key: Bytes,
    /// The condition to wait for.
    pub awaited: WaitFor,
    /// The operation that pops or reads the data.
    pub operation: Operation,
    /// Whether the operation produces a reply even if there is no new data.
    pub replies_always: bool,
    /// Whether the command fails if the stream that the operation reads is deleted during the wait.
    pub ends_on_deletion: bool,
    /// The read to use instead if the operation's reply would be too large.
    pub first_page: Option<Read>,
}

/// An action on a queue.
pub enum QueueAction {
    /// Performs a write that does not need a receipt.
    Write(QueueWrite),
    /// Performs a read.
    Read(QueueRead),
    /// Leases messages, waiting for up to the given time if there are none.
    Take(QueueWrite, Duration),
    /// Acknowledges, extends or releases leased messages, with one write per shard.
    Settle(BTreeMap<u32, QueueWrite>),
    /// Deletes the queue with all its shards.
    Delete,
}

/// New values for a stream's limits. `None` leaves a limit unchanged.
pub type Limits = [Option<u64>; STREAM_LIMITS.len()];

/// An action on a topic.
#[expect(missing_docs, reason = "the table describes the commands")]
pub enum TopicAction {
    Create { shards: u32, limits: Limits },
    SetLimits(Limits),
    GetLimits,
    Describe,
    ListShards,
    Publish { key: Bytes, fields: Vec<Bytes>, producer: Option<Producer> },
    PublishMany { entries: Vec<Entry>, producer: Option<Producer> },
    PublishBatch { batch: Batch, producer: Option<Producer> },
    Delete,
    Join(GroupMember),
    Drain { group: Bytes, member: Bytes, cancel: bool },
    Commit { group: Bytes, positions: Vec<Position> },
    Seek { group: Bytes, start: StartPosition },
    ListGroups,
    DescribeGroup(Bytes),
}

/// An entry to be published.
#[derive(Clone)]
pub struct Entry {
    /// The entry's key. Entries with the same key go to the same shard, and a compacted topic keeps
    /// only the latest of them. If the key is empty, the entry may go to any shard.
    pub key: Bytes,
    /// Alternating field names and values. An entry with a key and no fields is a deletion marker.
    pub fields: Vec<Bytes>,
}

/// A consumer's request to join a consumer group.
pub struct GroupMember {
    /// The name of the consumer group.
    pub group: Bytes,
    /// The name of the member.
    pub member: Bytes,
    /// How long the member may stay silent before its shards are reassigned to other members.
    pub session_ms: u64,
    /// The position from which a newly created group starts to read.
    pub start: StartPosition,
}

/// An action on whole databases. `Flush(None)` empties all databases. `Names` is like `Keys`, but
/// sorts the keys and omits queue shards.
#[expect(missing_docs, reason = "the table describes the commands")]
#[derive(Clone)]
pub enum DatabaseAction {
    Count(Database),
    Export { database: Database, cursor: Bytes },
    Flush(Option<Database>),
    Keys(Filter),
    Names(Filter),
    RandomKey(Filter),
    Scan { filter: Filter, cursor: u64, count: u32 },
}

/// A filter that selects keys.
#[derive(Clone, PartialEq, Eq)]
pub struct Filter {
    /// The database to search.
    pub database: Database,
    /// The glob pattern that the key names must match, if any.
    pub pattern: Option<Bytes>,
    /// The data type that the keys must have, if any.
    pub kind: Option<Kind>,
}

impl Operation {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Operation::Write(write) => write.check(),
            Operation::Read(read) => read.check(),
        }
    }
}

impl Source {
    /// Returns whether `reply`, the result of this source's operation, contains anything to return
    /// to the client.
    pub fn has_data(&self, reply: &Reply) -> bool {
        let is_nothing = match reply {
            Reply::Nil => true,
            Reply::Array(found) => found.is_empty(),
            _ => false,
        };
        self.replies_always || !is_nothing
    }
}

impl QueueAction {
    /// Returns whether the action amounts to a single operation on a queue that has only one shard.
    pub fn fits_one_shard(&self) -> bool {
        match self {
            // This read asks all shards, however many the cache knows.
            QueueAction::Read(QueueRead::Find { .. }) => false,
            QueueAction::Take(_, wait) => wait.is_zero(),
            // A search for a reason can take any number of steps.
            QueueAction::Write(QueueWrite::Redrive { reason, .. }) => reason.is_empty(),
            QueueAction::Write(write) => {
                matches!(write, QueueWrite::Push { .. } | QueueWrite::Add { .. })
            }
            QueueAction::Read(_) => true,
            QueueAction::Settle(_) | QueueAction::Delete => false,
        }
    }
}
