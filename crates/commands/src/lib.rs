//! What the requests of clients mean, without sockets or sessions. RESP, gRPC, the console, scripts and the simulation all use it.
//!
//! A [`pipeline`] has the requests that arrived together. It divides them by Raft group into
//! [parts](part), which run on the leaders of these groups. A command is defined once, in [`redis`],
//! and works the same alone, in `MULTI` and in a script. [`keyspace`] has the queues and topics,
//! which span partitions.
//!
//! The cluster is a parameter, and so are the clock, the rights of users and the delivery of
//! messages ([`Dependencies`], [`Client`]).

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod client;
pub mod client_memory;
mod context;
mod dependencies;
pub mod errors;
pub mod keyspace;
mod operation;
pub mod part;
pub mod pipeline;
pub mod redis;
mod reply;
pub mod transaction;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;
use flin_resp::Value;

pub use client::{Caller, Client, Mode};
pub use dependencies::{Dependencies, Messages};
pub use usage::Lookups;

use crate::client_memory::ClientMemory;
use crate::keyspace::atomic_reads::CommitCounts;
use crate::keyspace::shard_counts::ShardCounts;
use crate::redis::scripting::Scripting;
use crate::transaction::backoff::Backoff;
use crate::transaction::{TransactionMetrics, Transactions};
use crate::usage::{KeyUsage, now_s};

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
    scripting: Scripting,
    shard_counts: ShardCounts,
    commit_counts: CommitCounts,
    usage: KeyUsage,
}

impl Services {
    /// With empty caches.
    pub fn new(dependencies: Dependencies) -> Arc<Self> {
        let Dependencies { router, clock, messages, memory, metrics, transactions } = dependencies;
        Arc::new(Services {
            usage: KeyUsage::new(now_s(&*clock)),
            router,
            clock,
            messages,
            memory,
            metrics,
            transactions,
            declined: Backoff::default(),
            scripting: Scripting::default(),
            shard_counts: ShardCounts::default(),
            commit_counts: CommitCounts::default(),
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

    /// Stops the slow `functions` of this node, or else its slow scripts, and returns whether there were any.
    pub fn kill_scripts(&self, functions: bool) -> bool {
        self.scripting.kill(functions)
    }

    /// For how long the oldest slow function of this node has run, and its request.
    pub fn slow_function(&self) -> Option<(Duration, Vec<Bytes>)> {
        self.scripting.slow_function()
    }

    /// The hits and misses of the reads that have run on this node.
    pub fn lookups(&self) -> Lookups {
        self.usage.lookups()
    }

    /// For at least so many seconds no command has used `key` through this node.
    pub fn idle_seconds(&self, key: &[u8]) -> u32 {
        self.usage.idle_s(key, now_s(&*self.clock))
    }

    /// `TIME`
    pub fn time(&self) -> Value {
        let now_ms = self.clock.now().0;
        Value::Array(vec![
            Value::bulk((now_ms / 1_000).to_string()),
            Value::bulk((now_ms % 1_000 * 1_000).to_string()),
        ])
    }
}
