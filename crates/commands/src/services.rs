//! What all commands of a node share.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_groups::clock::Clock;
use flin_proto::peer::Publication;
use flin_resp::Value;
use flin_resp::commands::Command;

use crate::client_memory::ClientMemory;
use crate::keyspace::atomic_reads::CommitCounts;
use crate::keyspace::shard_counts::ShardCounts;
use crate::redis::scripting::Scripting;
use crate::transaction::backoff::Backoff;
use crate::transaction::{TransactionMetrics, Transactions};

/// What commands use of their node.
pub struct Dependencies {
    /// The clock of `TIME` and of caches.
    pub clock: Arc<dyn Clock>,
    /// Where messages go.
    pub messages: Arc<dyn Messages>,
    /// The memory for the replies to forwarded transactions.
    pub memory: Arc<ClientMemory>,
    /// The counters of transactions.
    pub metrics: TransactionMetrics,
    /// The runner of optimistic transactions.
    pub transactions: Transactions,
}

/// Delivers what transactions send after their commit. No method may block.
pub trait Messages: Send + Sync {
    /// How many subscribers of this node would get `publication`.
    fn subscribers(&self, publication: &Publication) -> u64;

    /// Sends it to the subscribers of all nodes.
    fn publish(&self, publication: Publication);

    /// Whether keyspace events are wanted.
    fn wants_events(&self) -> bool;

    /// Publishes the keyspace events of the writes that `command` was made of.
    fn publish_events(&self, command: &'static Command, events: Vec<KeyEvent>);

    /// The line for a `request` that a script makes; `None` if no monitor is to see it.
    fn monitor_line(
        &self,
        database: Database,
        command: &Command,
        request: &[Bytes],
    ) -> Option<Bytes>;

    /// Sends such a line to the monitors of all nodes.
    fn feed_monitors(&self, line: Bytes);
}

/// The dependencies and caches of commands. A node has one for all its ports.
pub struct Services {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) messages: Arc<dyn Messages>,
    pub(crate) memory: Arc<ClientMemory>,
    pub(crate) metrics: TransactionMetrics,
    pub(crate) transactions: Transactions,
    /// The kinds of transactions that the executors of this node have declined.
    pub(crate) declined: Backoff,
    /// The kinds that other nodes have handed back.
    pub(crate) handed_back: Backoff,
    pub(crate) scripting: Scripting,
    pub(crate) shard_counts: ShardCounts,
    pub(crate) commit_counts: CommitCounts,
}

impl Services {
    /// With empty caches.
    pub fn new(dependencies: Dependencies) -> Arc<Self> {
        let Dependencies { clock, messages, memory, metrics, transactions } = dependencies;
        Arc::new(Services {
            clock,
            messages,
            memory,
            metrics,
            transactions,
            declined: Backoff::default(),
            handed_back: Backoff::default(),
            scripting: Scripting::default(),
            shard_counts: ShardCounts::default(),
            commit_counts: CommitCounts::default(),
        })
    }

    /// The runner of optimistic transactions.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// `SCRIPT KILL` or `FUNCTION KILL`, which must not wait for other transactions.
    pub fn kill_script(&self, container: &Command) -> Value {
        self.scripting.kill(container)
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
