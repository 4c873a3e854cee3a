//! What commands use of the node that they run on.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;
use flin_proto::peer::Publication;
use flin_resp::commands::Command;
use futures::future::BoxFuture;

use crate::client_memory::ClientMemory;
use crate::transaction::{TransactionMetrics, Transactions};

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

/// Delivers what transactions send after their commit. No method may block.
pub trait Messages: Send + Sync {
    /// How many subscribers of all nodes would get `publication`.
    fn subscribers(&self, publication: &Publication) -> u64;

    /// Sends it to the subscribers of all nodes.
    fn publish(&self, publication: Publication);

    /// Resolves once the nodes that respond have all that was published before the call.
    fn delivered(&self) -> BoxFuture<'_, ()>;

    /// Whether keyspace events are wanted.
    fn wants_events(&self) -> bool;

    /// Publishes the keyspace events of the writes that `command` was made of.
    fn publish_events(&self, command: &'static str, events: Vec<KeyEvent>);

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
