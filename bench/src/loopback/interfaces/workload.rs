//! The interfaces, and the operations that are timed through them.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use self::Operation::{Get, Publish, Push, Read, Set, Work};

/// `Read` has no row for single entries, because every consumer fetches batches.
pub(super) const WORKLOADS: [Workload; 3] = [
    Workload { count: 500, bytes: 100, batch: 1, operations: &[Set, Get, Push, Work, Publish] },
    Workload {
        count: 10_000,
        bytes: 100,
        batch: 100,
        operations: &[Set, Get, Push, Work, Publish, Read],
    },
    Workload { count: 200, bytes: 100 * 1024, batch: 1, operations: &[Set, Get] },
];

/// A way to use Flin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Interface {
    /// Commands that are sent with the `redis` crate.
    Resp,
    /// The clients that tonic generates.
    Grpc,
    /// `flin-client`, which uses RESP like the other packages.
    Rust,
    Go,
    Python,
    TypeScript,
    Embedded,
}

/// An operation on all items of a workload. Each second operation uses the data of the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Operation {
    /// Sets the keys `NAME-0`, `NAME-1` and so on.
    Set,
    Get,
    /// Pushes to the queue `NAME-queue`.
    Push,
    /// Takes and acknowledges the messages. A package runs a worker with `batch` handlers.
    Work,
    /// Publishes to `NAME-topic`, which has one shard.
    Publish,
    /// Reads the entries. A package joins a consumer group.
    Read,
}

/// A series of operations, and the items that each of them processes.
#[derive(Debug)]
pub(super) struct Workload {
    /// The number of items, which is a multiple of `batch`.
    pub(super) count: usize,
    /// The size of each value.
    pub(super) bytes: usize,
    /// The number of items in each call, or the number of concurrent calls.
    pub(super) batch: usize,
    pub(super) operations: &'static [Operation],
}

impl Interface {
    pub(super) const ALL: [Interface; 7] = [
        Interface::Resp,
        Interface::Grpc,
        Interface::Rust,
        Interface::Go,
        Interface::Python,
        Interface::TypeScript,
        Interface::Embedded,
    ];

    pub(super) fn title(self) -> &'static str {
        match self {
            Interface::Resp => "RESP",
            Interface::Grpc => "gRPC",
            Interface::Rust => "Rust",
            Interface::Go => "Go",
            Interface::Python => "Python",
            Interface::TypeScript => "TypeScript",
            Interface::Embedded => "embedded",
        }
    }

    /// The Python and TypeScript packages leave keys to the Redis client that they are built on.
    pub(super) fn offers(self, operation: Operation) -> bool {
        !matches!((self, operation), (Interface::Python | Interface::TypeScript, Set | Get))
    }
}

impl Operation {
    pub(super) fn name(self) -> &'static str {
        match self {
            Set => "set",
            Get => "get",
            Push => "push",
            Work => "work",
            Publish => "publish",
            Read => "read",
        }
    }
}

impl Workload {
    pub(super) fn value(&self) -> Vec<u8> {
        vec![b'x'; self.bytes]
    }

    pub(super) fn keys(&self, name: &str) -> Vec<String> {
        (0..self.count).map(|number| format!("{name}-{number}")).collect()
    }
}

impl Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} items of {} bytes, {} at a time", self.count, self.bytes, self.batch)
    }
}
