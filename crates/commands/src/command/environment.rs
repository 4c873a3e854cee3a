//! What a command needs beside its rows: its client, and the caches and messages of its node.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_data::transaction::Abort;
use flin_proto::peer::Publication;
use flin_resp::Value;
use flin_storage::ids::Timestamp;
use futures::future::BoxFuture;

use super::Command;
use crate::redis::scripting::Scripting;

/// The surroundings of one run of a request.
pub trait Environment {
    /// Who waits for this run.
    fn scheduling(&self) -> Scheduling;

    /// Whether the request may become a transaction here. It is asked at most once.
    fn may_begin(&self) -> bool;

    /// Whether a script that uses very many keys, or a large pop, may begin again as
    /// [`Scheduling::Bulk`].
    fn allows_bulk(&self) -> bool;

    /// The kind of the client's port.
    fn mode(&self) -> Mode;

    /// Whether the client is connected to another node.
    fn is_forwarded(&self) -> bool;

    /// Whether this node's cache may have scripts that a client of that node has flushed.
    fn has_flushed_scripts(&self) -> bool;

    /// When the request arrived, by the clock of [`Scripting`].
    fn received_us(&self) -> u64;

    /// The wall clock.
    fn now(&self) -> Timestamp;

    /// The scripts and functions of this node.
    fn scripting(&self) -> &Arc<Scripting>;

    /// Where messages go.
    fn messages(&self) -> &Arc<dyn Messages>;

    /// Whether the client may send `request`.
    fn allows(&self, request: &[Bytes]) -> bool;

    /// Whether the client may know that a key of this `name` exists.
    fn sees_key(&self, name: &[u8]) -> bool;

    /// Whether the client may read all keys and channels.
    fn reads_everything(&self) -> bool;

    /// Checks the client's right to a `request` that its script makes, and records a refusal.
    /// `None` if that needs the client's node.
    fn authorize(&self, command: &'static Command, request: &[Bytes]) -> Option<Result<(), Value>>;

    /// Notes that a script's `command` uses `key`.
    fn touch(&self, command: &Command, key: &[u8]);

    /// The reply of the client's node to the command `name`, such as `INFO`. It may block.
    fn ask_node(&self, name: &'static str, rest: &[Bytes]) -> Option<Value>;
}

/// What a port does with keys that another node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Port 6380: the command is forwarded to that node.
    Proxy,
    /// Port 6384: the client is redirected with MOVED, as in Redis Cluster. After READONLY a
    /// replica on this node serves reads.
    Redirect,
}

/// Why the body of a transaction ends without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::From)]
pub enum Interrupt {
    /// One of its operations has failed.
    Aborted(Abort),
    /// It takes long, and runs again where it holds up no others.
    Slow,
}

/// Where a transaction runs, and so who waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheduling {
    /// In the executor of a leader, where all requests of its partitions wait.
    Executor,
    /// In a workspace with other transactions.
    Batched,
    /// On a thread of its own.
    Alone,
    /// In the executor again, for as long as a script may take. That is for a script that writes,
    /// and uses so many keys that its workspace would be too slow, and always lose to other
    /// writers.
    Bulk,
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
