//! Inspects the keys of a pipeline before it runs.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_commands::{Command, CommandCategory, Flag};
use flin_data::keys::hash_of;

use super::Pipeline;
use crate::batch::request::{Content, LocatedRequest};
use crate::keyspace::Keyspace;
use crate::own_writes::{OwnWrite, OwnWrites};

/// The maximum number of keys that a connection remembers from its latest transactions.
const REMEMBERED_KEYS_MAX: usize = 256;

impl Pipeline {
    /// Makes the pipeline record the changes that its requests make, and returns the keys that they
    /// may change. The changes of a procedure are not recorded.
    pub fn record_writes(&mut self) -> Vec<Bytes> {
        let writers = self.requests.iter().filter(|request| !request.only_reads);
        let keys: Vec<_> = writers.flat_map(|request| request.content.keys()).collect();
        self.own_writes = (!keys.is_empty()).then(OwnWrites::default);
        keys
    }

    /// Returns the [recorded](Pipeline::record_writes) changes, after the pipeline has run.
    pub fn take_own_writes(&mut self) -> Vec<OwnWrite> {
        self.own_writes.take().map(|writes| writes.take()).unwrap_or_default()
    }

    /// Returns whether `command` has to start a new pipeline. If it joined this pipeline, it could
    /// pop a value that one of the pipeline's transactions pushes, ahead of the clients that are
    /// blocked on the key.
    pub fn would_overtake(&self, command: &Command) -> bool {
        self.may_push_unawaited && is_awaitable(command) && command.has(Flag::Write)
    }

    /// Lets blocked clients pop the values that the connection's latest transactions pushed, before
    /// this pipeline can pop them (docs/internals/execution.md). `remembered` contains the hashes
    /// of those transactions' keys.
    pub async fn yield_to_waiters(&mut self, remembered: &mut BTreeSet<u64>) {
        // For each remembered key that this pipeline may pop from, wait until the blocked clients
        // have had their turn.
        let remembers = !remembered.is_empty();
        let mut awaited = BTreeSet::new();
        for request in self.requests.iter().filter(|request| remembers && may_pop(request)) {
            request.content.each_key(&mut |key| {
                if remembered.remove(&hash_of(key)) {
                    awaited.insert(key.clone());
                }
            });
        }
        if !awaited.is_empty() {
            Box::pin(Keyspace::new(&self.services).yield_to_waiters(awaited)).await;
        }

        // Remember the keys that this pipeline's transactions may push to.
        if self.may_push_unawaited {
            remembered.clear();
            for request in self.requests.iter().filter(|request| may_push_unawaited(request)) {
                request.content.each_key(&mut |key| {
                    if remembered.len() < REMEMBERED_KEYS_MAX {
                        remembered.insert(hash_of(key));
                    }
                });
            }
        }
    }
}

/// Returns whether `request` is a plain write to a data type that clients can block on.
fn may_pop(request: &LocatedRequest) -> bool {
    !request.only_reads
        && !request.location.spans_partitions
        && !request.content.has_script()
        && request.content.calls().any(|call| is_awaitable(call.command))
}

fn is_awaitable(command: &Command) -> bool {
    matches!(
        command.category,
        CommandCategory::List | CommandCategory::SortedSet | CommandCategory::Stream
    )
}

/// Returns whether `request` may be a transaction that pushes a value. Unlike a plain push, a
/// transaction does not wait for blocked clients to be served.
pub(super) fn may_push_unawaited(request: &LocatedRequest) -> bool {
    match &request.content {
        _ if request.only_reads => false,
        Content::Typed(_) => false,
        Content::Exec(_) => request.location.spans_partitions || request.content.has_script(),
        Content::Call(call) => {
            let category = call.command.category;
            let is_plain = category == CommandCategory::String
                || call.only_deletes()
                || (category == CommandCategory::List && !request.location.spans_partitions);
            category == CommandCategory::Scripting || (request.location.keys > 1 && !is_plain)
        }
    }
}
