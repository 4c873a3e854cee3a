//! The registration of a connection that tracks keys.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Command, CommandCategory, Flag};
use flin_data::database::Database;
use flin_groups::routing::requests::Requests;

use super::options::{TrackingMode, TrackingOptions};
use super::tracker::Tracker;
use crate::api::resp::clients::ConnectionInfo;

/// A guard that keeps a connection in its port's tracking table until it is dropped.
pub(crate) struct Registration {
    tracker: Arc<Tracker>,
    connection: Arc<ConnectionInfo>,
    pub(crate) options: TrackingOptions,
    /// Whether CLIENT CACHING has made an exception for the next command or transaction.
    pub(crate) has_exception: bool,
    /// Whether tracking is still starting. Changes may go unnoticed until the next pipeline begins,
    /// so the connection must not read anything yet.
    pub(crate) is_starting: bool,
    /// The keys that the running pipeline may change.
    written: Vec<Bytes>,
}

impl Registration {
    /// Creates a registration. It has no effect until [`Registration::configure`] is called.
    pub(crate) fn new(tracker: Arc<Tracker>, connection: Arc<ConnectionInfo>) -> Self {
        let (options, has_exception, written) = Default::default();
        Registration { tracker, connection, options, has_exception, is_starting: true, written }
    }

    pub(crate) fn configure(&mut self, options: TrackingOptions, receiver: Arc<ConnectionInfo>) {
        self.tracker.table().insert(self.connection.clone(), receiver, &options.prefixes);
        self.options = options;
    }

    /// Records a request's keys before the request reads them.
    pub(crate) fn track(&self, command: &Command, arguments: &[Bytes]) {
        let is_cached = match self.options.mode {
            TrackingMode::Reads | TrackingMode::OptOut => !self.has_exception,
            TrackingMode::OptIn => self.has_exception,
            TrackingMode::Broadcast => false,
        };
        if is_cached
            && (command.has(Flag::ReadOnly) || command.category == CommandCategory::Scripting)
        {
            let mut table = self.tracker.table();
            command.keys(arguments).for_each(|key| table.track(self.connection.id, key));
        }
    }

    /// Prepares for a pipeline, given the keys that it changes through plain `writes` and through
    /// `transactions`. NOLOOP cannot hide changes made by transactions, because a group commit
    /// merges the changes of several clients.
    pub(crate) async fn begin_pipeline(&mut self, writes: Vec<Bytes>, transactions: Vec<Bytes>) {
        if mem::take(&mut self.is_starting) {
            self.tracker.start().await;
        }
        if self.options.ignores_own_writes {
            let names = writes.iter().map(|key| Database::split(key).1);
            self.tracker.table().ignore_writes(self.connection.id, names);
        }
        self.written = [writes, transactions].concat();
    }

    /// Waits for the invalidations caused by the pipeline's writes, so that the client does not
    /// find older values in its cache.
    pub(crate) async fn end_pipeline(&mut self, requests: &impl Requests, has_failed: bool) {
        if self.written.is_empty() {
            return;
        }

        self.tracker.catch_up(requests, &mem::take(&mut self.written)).await;
        let mut table = self.tracker.table();
        table.ignore_writes(self.connection.id, []);
        // If one of this client's writes failed, NOLOOP may have suppressed the invalidation for
        // another client's write instead.
        if has_failed && self.options.ignores_own_writes {
            table.flush(self.connection.id);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.tracker.table().remove(self.connection.id);
    }
}
