//! Keeps a client from popping a value that its own transaction has pushed, ahead of the clients
//! that are blocked on the key (docs/internals/execution.md).
//!
//! The executor does that within a step. This module does it between steps and between pipelines.

use std::collections::BTreeSet;

use flin_commands::{Call, CommandCategory};
use flin_data::keys::hash_of;

use super::RequestBatch;
use super::request::{Content, LocatedRequest};
use crate::keyspace::Keyspace;
use crate::transaction::submission::Submission;

/// The maximum number of keys that a connection remembers.
const KEYS_MAX: usize = 256;

/// The hashes of the keys to which a client's latest transactions may have pushed.
#[derive(Clone, Default)]
pub(crate) struct PushedKeys(BTreeSet<u64>);

impl PushedKeys {
    /// Remembers the keys of a finished `request`, if it may have pushed to them.
    pub(super) fn remember(&mut self, request: &LocatedRequest, submission: &Submission) {
        if !may_push_unawaited(request) || submission.is_forwarded() {
            return;
        }

        if self.0.len() >= KEYS_MAX {
            self.0.clear();
        }
        request.content.each_key(&mut |key| {
            if self.0.len() < 2 * KEYS_MAX {
                self.0.insert(hash_of(key));
            }
        });
    }

    /// Adds the keys that a concurrent batch of the same client has remembered.
    pub(super) fn merge(&mut self, other: PushedKeys) {
        self.0.extend(other.0);
    }
}

impl RequestBatch {
    /// Waits until blocked clients have had their turn at the remembered keys from which the
    /// remaining requests may pop.
    pub(super) async fn yield_to_waiters(&mut self) {
        if self.pushed.0.is_empty() {
            return;
        }

        // A pop across partitions is a transaction itself. If it yielded, a client that keeps
        // moving values between two lists would need a second round trip for each of them.
        let mut awaited = BTreeSet::new();
        for request in &self.requests {
            if may_pop(request) && !request.location.spans_partitions {
                request.content.each_key(&mut |key| {
                    if self.pushed.0.remove(&hash_of(key)) {
                        awaited.insert(key.clone());
                    }
                });
            }
        }

        if !awaited.is_empty() {
            Box::pin(Keyspace::new(&self.submission.services).yield_to_waiters(awaited)).await;
        }
    }
}

/// Returns whether `request` has no script, and writes to a data type that clients can block on.
pub(super) fn may_pop(request: &LocatedRequest) -> bool {
    use CommandCategory::{List, SortedSet, Stream};

    let is_awaitable = |call: &Call| matches!(call.command.category, List | SortedSet | Stream);
    !request.only_reads
        && request.content.calls().any(is_awaitable)
        && !request.content.has_script()
}

/// Returns whether `request` may be a transaction that pushes a value. Unlike a plain push, a
/// transaction does not wait for blocked clients to be served.
fn may_push_unawaited(request: &LocatedRequest) -> bool {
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
