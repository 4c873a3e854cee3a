//! Brings the requests of clients to their data, without sockets or sessions. RESP, gRPC, the
//! console and the simulation all use it.
//!
//! A [`pipeline`] has the requests that arrived together. It divides them by Raft group into
//! [parts](part), and the leaders of these groups run the functions of [`flin_commands`].
//! [`keyspace`] does the same for typed operations, and is the store of the queues and topics
//! that span partitions.
//!
//! The cluster is a parameter, and so are the clock, the rights of users and the delivery of
//! messages ([`Dependencies`], [`Client`]).

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod client;
pub mod client_memory;
pub mod errors;
pub mod keyspace;
pub mod part;
pub mod pipeline;
mod procedure;
pub mod transaction;
mod usage;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flin_commands::redis::scripting::Scripting;
use flin_commands::{Lookups, Messages};
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;

pub use client::{Caller, Client};

use crate::client_memory::ClientMemory;
use crate::keyspace::atomic_reads::CommitCounts;
use crate::keyspace::shard_counts::ShardCounts;
use crate::transaction::backoff::Backoff;
use crate::transaction::{TransactionMetrics, Transactions};
use crate::usage::{KeyUsage, now_s};

/// What commands use of their node.
pub struct Dependencies {
    /// The way to the Raft groups.
    pub router: Router,
    /// The clock of `TIME` and of caches.
    pub clock: Arc<dyn Clock>,
    /// Where messages go.
    pub messages: Arc<dyn Messages>,
    /// The memory for the replies to forwarded requests.
    pub memory: Arc<ClientMemory>,
    /// The counters of transactions.
    pub metrics: TransactionMetrics,
    /// The runner of optimistic transactions.
    pub transactions: Transactions,
}

/// The dependencies and caches of commands. A node has one for all its ports.
pub struct Services {
    router: Router,
    clock: Arc<dyn Clock>,
    messages: Arc<dyn Messages>,
    memory: Arc<ClientMemory>,
    metrics: TransactionMetrics,
    transactions: Transactions,
    /// The kinds of transactions that the executors of this node have declined.
    declined: Backoff,
    /// The scripts that have held up an executor as bulk scripts, and have not ended there.
    failed_bulk: Backoff,
    scripting: Arc<Scripting>,
    shard_counts: ShardCounts,
    commit_counts: CommitCounts,
    usage: KeyUsage,
    routed_requests: AtomicU64,
}

impl Services {
    /// With empty caches.
    pub fn new(dependencies: Dependencies) -> Arc<Self> {
        let Dependencies { router, clock, messages, memory, metrics, transactions } = dependencies;
        let monotonic = clock.clone();
        Arc::new(Services {
            usage: KeyUsage::new(now_s(&*clock)),
            router,
            clock,
            messages,
            memory,
            metrics,
            transactions,
            declined: Backoff::default(),
            failed_bulk: Backoff::default(),
            scripting: Arc::new(Scripting::new(Box::new(move || monotonic.monotonic_us()))),
            shard_counts: ShardCounts::default(),
            commit_counts: CommitCounts::default(),
            routed_requests: AtomicU64::new(0),
        })
    }

    /// The way to the Raft groups.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// The clock of the node.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// The runner of optimistic transactions.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// The scripts and functions of this node.
    pub fn scripting(&self) -> &Scripting {
        &self.scripting
    }

    /// The hits and misses of the reads that have run on this node.
    pub fn lookups(&self) -> Lookups {
        self.usage.lookups()
    }

    /// How many requests have come from cluster-aware clients.
    pub fn routed_requests(&self) -> u64 {
        self.routed_requests.load(Relaxed)
    }

    /// For at least so many seconds no command has used `key` through this node.
    pub fn idle_seconds(&self, key: &[u8]) -> u32 {
        self.usage.idle_s(key, now_s(&*self.clock))
    }
}
