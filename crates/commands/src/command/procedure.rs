//! What a command asks of the client's node when one transaction cannot do it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_batch::Batch;
use flin_data::database::Database;
use flin_data::operation::{
    EntryId, Kind, Position, Producer, QueueRead, QueueWrite, Read, Refusal, Reply, STREAM_LIMITS,
    StartPosition, WaitFor, Write,
};

/// Stands for the last entry that a stream has when the command begins. No entry has a greater id.
pub const LAST_ENTRY: EntryId = EntryId::MAX;

/// Work that has several steps, or that waits. The first three kinds end with replies, of which the
/// function then [makes its own](crate::Call::reply_to).
pub enum Procedure {
    /// Operations of different partitions that do not depend on each other. Each has one reply.
    Operations(Vec<Operation>),
    /// Has one reply for each source, which is nil if that had nothing.
    Wait(Wait),
    /// Concerns all shards of the queue at this key. It has one reply.
    Queue(Bytes, QueueAction),
    /// Concerns all shards of the topic at this key.
    Topic(Bytes, TopicAction),
    /// Visits all partitions.
    Database(DatabaseAction),
    /// Remembers the versions of keys until `EXEC`.
    Watch(Vec<Bytes>),
}

/// One operation on keys.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// It changes them.
    Write(Write),
    /// It only reads them.
    Read(Read),
}

/// Waiting until a key has something to take or to read.
pub struct Wait {
    /// The keys, in the order in which they are tried.
    pub sources: Vec<Source>,
    /// How long it waits; `None`: without a limit.
    pub timeout: Option<Duration>,
    /// Whether every source that has something is used, and not only the first.
    pub uses_all: bool,
}

/// A key that may have something.
pub struct Source {
    /// As it is stored.
    pub key: Bytes,
    /// What has to be there.
    pub awaited: WaitFor,
    /// Takes or reads it.
    pub operation: Operation,
    /// Whether the operation has a reply although nothing new is there.
    pub replies_always: bool,
}

/// What is done with a queue.
pub enum QueueAction {
    /// A write that needs no receipt.
    Write(QueueWrite),
    /// A read.
    Read(QueueRead),
    /// Leases messages, and waits so long if there are none.
    Take(QueueWrite, Duration),
    /// Acknowledges, extends or returns the leased messages of each shard.
    Settle(BTreeMap<u32, QueueWrite>),
    /// Removes it with all its shards.
    Delete,
}

/// New values for the limits of a stream; `None` leaves one as it is.
pub type Limits = [Option<u64>; STREAM_LIMITS.len()];

/// What is done with a topic.
#[expect(missing_docs, reason = "the table describes the commands")]
pub enum TopicAction {
    Create { shards: u32, limits: Limits },
    SetLimits(Limits),
    GetLimits,
    Describe,
    ListShards,
    Publish { key: Bytes, fields: Vec<Bytes>, producer: Option<Producer> },
    PublishBatch { batch: Batch, producer: Option<Producer> },
    Delete,
    Join(GroupMember),
    Commit { group: Bytes, positions: Vec<Position> },
    Seek { group: Bytes, start: StartPosition },
    ListGroups,
    DescribeGroup(Bytes),
}

/// A member of a group, as it joins.
pub struct GroupMember {
    /// The name of the group.
    pub group: Bytes,
    /// The name of the member.
    pub member: Bytes,
    /// How long it may send nothing before its shards go to others.
    pub session_ms: u64,
    /// Where a new group starts to read.
    pub start: StartPosition,
}

/// What is done with whole databases. `Flush(None)` empties all of them. `Names` is `Keys` in
/// order, without the shards of queues.
#[expect(missing_docs, reason = "the table describes the commands")]
pub enum DatabaseAction {
    Count(Database),
    Export { database: Database, cursor: Bytes },
    Flush(Option<Database>),
    Keys(Filter),
    Names(Filter),
    RandomKey(Filter),
    Scan { filter: Filter, cursor: u64, count: u32 },
}

/// Which keys are wanted.
pub struct Filter {
    /// Where they are.
    pub database: Database,
    /// What their names match.
    pub pattern: Option<Bytes>,
    /// What they hold.
    pub kind: Option<Kind>,
}

impl Procedure {
    /// The one operation that does it in a transaction, if there is one.
    pub fn into_operation(self) -> Option<Operation> {
        match self {
            Procedure::Operations(mut all) if all.len() == 1 => all.pop(),
            Procedure::Queue(key, action) if action.fits_one_shard() => match action {
                QueueAction::Write(write) | QueueAction::Take(write, _) => {
                    Some(Operation::Write(Write::Queue { key, write }))
                }
                QueueAction::Read(read) => Some(Operation::Read(Read::Queue { key, read })),
                QueueAction::Settle(_) | QueueAction::Delete => None,
            },
            _ => None,
        }
    }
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
    /// Whether `reply`, that of its operation, has anything for the client.
    pub fn is_something(&self, reply: &Reply) -> bool {
        let is_nothing = match reply {
            Reply::Nil => true,
            Reply::Array(found) => found.is_empty(),
            _ => false,
        };
        self.replies_always || !is_nothing
    }
}

impl QueueAction {
    /// Whether one operation does it if the queue has a single shard.
    pub fn fits_one_shard(&self) -> bool {
        match self {
            QueueAction::Take(_, wait) => wait.is_zero(),
            QueueAction::Write(write) => {
                matches!(write, QueueWrite::Push { .. } | QueueWrite::Redrive { .. })
            }
            QueueAction::Read(_) => true,
            QueueAction::Settle(_) | QueueAction::Delete => false,
        }
    }
}
