//! Defines what a command needs in addition to its rows: access to its client, to the node's
//! caches, and to message delivery.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_proto::peer::{Publication, PublicationId};
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;
use futures::future::BoxFuture;

use super::Command;
use crate::redis::scripting::Scripting;

/// The environment for one run of a request.
pub trait Environment {
    /// Returns where this run is scheduled, which determines the other requests that it blocks.
    fn scheduling(&self) -> Scheduling;

    /// Returns whether the request may start a transaction here. It is called at most once per run.
    fn may_begin(&self) -> bool;

    /// Returns whether a script that uses a very large number of keys, or a large pop, may restart
    /// as [`Scheduling::Bulk`].
    fn allows_bulk(&self) -> bool;

    /// Returns the mode of the port that the client is connected to.
    fn mode(&self) -> Mode;

    /// Returns whether the request was forwarded, which means that the client is connected to
    /// another node.
    fn is_forwarded(&self) -> bool;

    /// Returns whether this node's cache may still contain scripts that have been flushed by a
    /// client of the forwarding node.
    fn has_flushed_scripts(&self) -> bool;

    /// Returns the time at which the request arrived, on the clock that [`Scripting`] uses.
    fn received_us(&self) -> u64;

    /// Returns the current wall-clock time, in microseconds since the Unix epoch.
    fn now_us(&self) -> u64;

    /// Returns the cluster's feature level, as far as this node knows it.
    fn feature_level(&self) -> FeatureLevel;

    /// Returns this node's scripts and functions.
    fn scripting(&self) -> &Arc<Scripting>;

    /// Returns the sink for pub/sub messages, keyspace events and `MONITOR` output.
    fn messages(&self) -> &Arc<dyn Messages>;

    /// Returns the id of the message that the run publishes after this many `earlier` messages, or
    /// `None` if no other node will publish that message.
    fn publication_id(&self, _earlier: usize) -> Option<PublicationId> {
        None
    }

    /// Returns whether the client has permission to send `request`.
    fn allows(&self, request: &[Bytes]) -> bool;

    /// Returns whether the client is allowed to know that a key called `name` exists.
    fn sees_key(&self, name: &[u8]) -> bool;

    /// Returns whether the client may read all keys and channels.
    fn reads_everything(&self) -> bool;

    /// Authorizes a `request` made by the client's script, and logs the request if it is denied.
    /// Returns `None` if the request can only be authorized on the node that the client is
    /// connected to.
    fn authorize(&self, command: &'static Command, request: &[Bytes]) -> Option<Result<(), Value>>;

    /// Records that a `command` called by a script uses `key`.
    fn touch(&self, command: &Command, key: &[u8]);

    /// Returns the reply from the client's node to the command `name`, such as `INFO`. This method
    /// may block.
    fn ask_node(&self, name: &'static str, rest: &[Bytes]) -> Option<Value>;
}

/// The way in which a port handles keys whose leader is another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The command is forwarded to the leader. Port 6380 uses this mode.
    Proxy,
    /// The client is redirected with `MOVED`, as in Redis Cluster. After `READONLY`, a replica on
    /// this node serves reads. Port 6384 uses this mode.
    Redirect,
}

/// The place where a transaction runs, which determines the other requests that have to wait for
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheduling {
    /// The transaction runs in a leader's executor, and blocks all requests for the executor's
    /// partitions.
    Executor,
    /// The transaction runs optimistically, and shares its commit with other transactions.
    SharedCommit,
    /// The transaction has a dedicated thread, where it runs optimistically or reads a snapshot.
    DedicatedThread,
    /// The transaction runs in the executor again, this time for up to the script time limit. This
    /// is for a script that writes and uses a very large number of keys. As an optimistic
    /// transaction, it would be too slow and would lose every conflict with other writers.
    Bulk,
}

/// Delivers the messages that transactions send after they commit. The methods must not block.
pub trait Messages: Send + Sync {
    /// Returns the number of subscribers across all nodes that would receive `publication`.
    fn subscribers(&self, publication: &Publication) -> u64;

    /// Sends `publication` to the subscribers on all nodes.
    fn publish(&self, publication: Publication);

    /// Resolves once every responsive node has received all messages that were published before
    /// this call.
    fn delivered(&self) -> BoxFuture<'static, ()>;

    /// Returns whether keyspace events should be recorded.
    fn wants_events(&self) -> bool;

    /// Publishes the keyspace events for the writes that `command` performed.
    fn publish_events(&self, command: &'static str, events: Vec<KeyEvent>);

    /// Formats the `MONITOR` line for a `request` made by a script. Returns `None` if no monitor
    /// should see the request.
    fn monitor_line(
        &self,
        database: Database,
        command: &Command,
        request: &[Bytes],
    ) -> Option<Bytes>;

    /// Sends a `MONITOR` line to the monitors on all nodes.
    fn feed_monitors(&self, line: Bytes);
}
