//! The registration of a connection that tracks keys.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Command, CommandCategory, Flag};
use flin_data::database::Database;
use flin_dispatch::own_writes::OwnWrite;
use flin_groups::routing::requests::Requests;

use super::options::{TrackingMode, TrackingOptions};
use super::table::HeldKey;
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
    /// The keys that the pipeline's scripts declare. A key maps to true if one script has started
    /// to track it, and no later request names it.
    script_keys: BTreeMap<Bytes, bool>,
}

impl Registration {
    /// Creates a registration. It has no effect until [`Registration::configure`] is called.
    pub(crate) fn new(tracker: Arc<Tracker>, connection: Arc<ConnectionInfo>) -> Self {
        let (options, has_exception, written, script_keys) = Default::default();
        Registration {
            tracker,
            connection,
            options,
            has_exception,
            is_starting: true,
            written,
            script_keys,
        }
    }

    pub(crate) fn configure(&mut self, options: TrackingOptions, receiver: Arc<ConnectionInfo>) {
        self.tracker.table().insert(self.connection.clone(), receiver, &options.prefixes);
        self.options = options;
    }

    /// Records a request's keys before the request reads them.
    pub(crate) fn track(&mut self, command: &Command, arguments: &[Bytes]) {
        let is_cached = match self.options.mode {
            TrackingMode::Reads | TrackingMode::OptOut => !self.has_exception,
            TrackingMode::OptIn => self.has_exception,
            TrackingMode::Broadcast => false,
        };
        let is_script = command.category == CommandCategory::Scripting;
        let is_read = is_cached && (is_script || command.has(Flag::ReadOnly));

        for key in command.keys(arguments) {
            let is_new = is_read && self.tracker.table().track(self.connection.id, key);
            if is_script || self.script_keys.contains_key(key) {
                self.script_keys.insert(key.clone(), is_script && is_new);
            }
        }
    }

    /// Prepares for a pipeline that may change the `written` keys. Invalidations for these keys are
    /// held back until it is known which changes the pipeline has made itself.
    pub(crate) async fn begin_pipeline(&mut self, written: Vec<Bytes>) {
        if mem::take(&mut self.is_starting) {
            self.tracker.start().await;
        }

        if !written.is_empty() {
            let names = written.iter().map(|key| Database::split(key).1);
            self.tracker.table().hold(self.connection.id, names);
        }
        self.written = written;
    }

    /// Waits for the invalidations caused by the pipeline's writes, so that the client does not
    /// find older values in its cache. Then delivers the ones that the client has to know about.
    pub(crate) async fn end_pipeline(&mut self, requests: &impl Requests, own: Vec<OwnWrite>) {
        let script_keys = mem::take(&mut self.script_keys);
        if self.written.is_empty() {
            return;
        }
        self.tracker.catch_up(requests, &mem::take(&mut self.written)).await;

        // Redis tracks a key when a script reads it, so the script's earlier writes to a key that
        // was not tracked yet invalidate nothing.
        let mut hidden = BTreeMap::<Bytes, u64>::new();
        for OwnWrite { key, count, before_read } in own {
            let name = Database::split(&key).1;
            if self.options.ignores_own_writes {
                *hidden.entry(name).or_default() += count;
            } else if script_keys.get(&name) == Some(&true) {
                hidden.insert(name, before_read);
            }
        }

        self.tracker.table().release(self.connection.id, |name| HeldKey {
            hidden_changes: hidden.get(name).copied().unwrap_or(0),
            // A script may have read the key again after it has changed the key.
            stays_tracked: script_keys.contains_key(name),
        });
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.tracker.table().remove(self.connection.id);
    }
}
