//! Routes client requests to the nodes that store their data. The crate knows nothing about sockets
//! or sessions, so RESP, gRPC, the console and the simulation can all use it.
//!
//! A [`pipeline`] holds the requests that arrived together. It sends them as [request
//! batches](batch) to the leaders of their Raft groups, which run the command handlers from
//! [`flin_commands`]. [`keyspace`] does the same for typed operations, and also serves as the store
//! for queues and topics that span partitions.
//!
//! The cluster, the clock, user permissions and message delivery are all injected by the caller
//! ([`Dependencies`], [`Client`]).

// Tests may unwrap, because the panic reports the failing line and a test needs nothing more.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod batch;
mod client;
pub mod client_memory;
pub mod errors;
pub mod keyspace;
pub mod own_writes;
pub mod pipeline;
mod procedure;
pub mod repeats;
#[cfg(test)]
mod test_clock;
mod tickets;
pub mod transaction;
mod usage;
mod working_memory;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flin_commands::redis::scripting::{Clocks, Scripting};
use flin_commands::{Lookups, Messages};
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;

pub use client::{Caller, Client, Executed};
pub use procedure::statistics::info_without_key_counts;

use crate::client_memory::ClientMemory;
use crate::keyspace::shard_counts::ShardCounts;
use crate::tickets::Tickets;
use crate::transaction::backoff::Backoff;
use crate::transaction::{TransactionMetrics, Transactions};
use crate::usage::{KeyUsage, now_s};
use crate::working_memory::WorkingMemory;

/// The node components that commands depend on.
pub struct Dependencies {
    /// The router that sends requests to the Raft groups.
    pub router: Router,
    /// The clock used by `TIME` and for cache expiry.
    pub clock: Arc<dyn Clock>,
    /// The sink for pub/sub messages, keyspace events and `MONITOR` output.
    pub messages: Arc<dyn Messages>,
    /// The memory budget that replies are charged to. The pool of working memory has the same size.
    pub memory: Arc<ClientMemory>,
    /// The transaction counters.
    pub metrics: TransactionMetrics,
    /// The runner for optimistic transactions.
    pub transactions: Transactions,
    /// A random number that distinguishes this process from all others.
    pub incarnation: u64,
}

/// The dependencies and caches that commands use. Each node has one instance, shared by all its
/// ports.
pub struct Services {
    router: Router,
    clock: Arc<dyn Clock>,
    messages: Arc<dyn Messages>,
    memory: Arc<ClientMemory>,
    working_memory: WorkingMemory,
    metrics: TransactionMetrics,
    transactions: Transactions,
    /// The backoff for kinds of transactions that this node's executors have declined.
    declined: Backoff,
    /// The backoff for scripts that blocked an executor as bulk scripts and still failed to finish
    /// there.
    failed_bulk: Backoff,
    scripting: Arc<Scripting>,
    shard_counts: ShardCounts,
    tickets: Tickets,
    usage: KeyUsage,
    routed_requests: AtomicU64,
}

impl Services {
    /// Creates the services with empty caches.
    pub fn new(dependencies: Dependencies) -> Arc<Self> {
        let Dependencies { router, clock, messages, memory, metrics, transactions, incarnation } =
            dependencies;

        let monotonic = clock.clone();
        let boot = clock.clone();
        let script_clocks = Clocks {
            monotonic_us: Box::new(move || monotonic.monotonic_us()),
            boot_us: Box::new(move || boot.boot_us()),
        };

        Arc::new(Services {
            usage: KeyUsage::new(now_s(&*clock)),
            working_memory: WorkingMemory::new(memory.bytes_max()),
            router,
            clock,
            messages,
            memory,
            metrics,
            transactions,
            declined: Backoff::default(),
            failed_bulk: Backoff::default(),
            scripting: Arc::new(Scripting::new(script_clocks)),
            shard_counts: ShardCounts::default(),
            tickets: Tickets::new(incarnation),
            routed_requests: AtomicU64::new(0),
        })
    }

    /// Returns the router that sends requests to the Raft groups.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Returns the node's clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Returns the runner for optimistic transactions.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Returns this node's scripts and functions.
    pub fn scripting(&self) -> &Scripting {
        &self.scripting
    }

    /// Returns the hit and miss counts of the reads that have run on this node.
    pub fn lookups(&self) -> Lookups {
        self.usage.lookups()
    }

    /// Returns the number of requests received from cluster-aware clients.
    pub fn routed_requests(&self) -> u64 {
        self.routed_requests.load(Relaxed)
    }

    /// Returns a lower bound on the number of seconds since a command last used `key` through this
    /// node.
    pub fn idle_seconds(&self, key: &[u8]) -> u32 {
        self.usage.idle_s(key, now_s(&*self.clock))
    }
}
