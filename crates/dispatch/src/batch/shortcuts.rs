//! Keeps the order of a long pipeline across Raft groups without a round trip for each run.
//!
//! - **Runs that only read** are read concurrently, and then [validated](crate::keyspace::versions)
//!   by the versions of their keys. The first run and the unchanged reads after it are answered,
//!   and the rest starts again.
//! - **Runs of plain commands that write** become one optimistic transaction.
//!
//! A pipeline needs order, but not atomicity, so a transaction is never retried. If it fails, for
//! example after a conflict or on a full disk, all pipelines in its shared commit go run by run.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Call, CommandCategory, Flag};
use flin_groups::STEP_BYTES_MAX;
use flin_groups::routing::requests::{RequestError, Requests as _};
use flin_resp::Protocol;

use super::request::{Content, LocatedRequest};
use super::{ClientReply, FinishedRequest, OPTIMISTIC_REQUESTS_MAX, RequestBatch, Requester};
use crate::keyspace::Keyspace;
use crate::keyspace::versions::VersionCheck;
use crate::transaction::optimistic::Lane;
use crate::transaction::submission::Submission;

/// The number of runs from which a shortcut pays off. A transaction needs three round trips.
const RUNS_MIN: usize = 4;

/// The minimum limit on the number of concurrent reads.
const READS_MIN: usize = 16;

/// What one pipeline has learned from its shortcuts.
pub(super) struct Shortcuts {
    /// The place of the first request that may be part of a transaction. The earlier requests were
    /// in one that has failed.
    first_place: usize,
    /// The maximum number of concurrent reads. It shrinks while their keys keep changing, because
    /// all reads behind a changed key are wasted.
    reads_max: usize,
}

impl Default for Shortcuts {
    fn default() -> Self {
        Shortcuts { first_place: 0, reads_max: OPTIMISTIC_REQUESTS_MAX }
    }
}

impl Shortcuts {
    /// Tries to finish several runs at the front of `batch` together. Returns whether any request
    /// has finished.
    pub(super) async fn take(
        &mut self,
        batch: &mut RequestBatch,
        requester: Requester<'_>,
    ) -> bool {
        batch.locate(batch.submission.services.router.topology());
        if batch.requests[0].place < self.first_place
            || batch.topology.serving.is_err()
            || !requester.reservation.allows_more_requests()
        {
            return false;
        }

        // Stale reads have no order that would have to be kept.
        let is_stale = |request: &LocatedRequest| request.stale_reads;
        if let Some(count) = batch.shortcut_len(usize::MAX, is_stale) {
            batch.run_by_group(count, requester).await;
            return true;
        }

        let earlier = batch.finished.len();
        let last_place;
        if let Some(count) = batch.shortcut_len(self.reads_max, can_validate) {
            last_place = batch.requests[count - 1].place;
            batch.read_concurrently(count, requester).await;
            let answered = batch.finished.len() - earlier;
            self.reads_max = (2 * answered).clamp(READS_MIN, OPTIMISTIC_REQUESTS_MAX);
        } else if let Some(count) = batch.transaction_len() {
            last_place = batch.requests[count - 1].place;
            batch.write_together(count).await;
        } else {
            return false;
        }

        // The requests whose replies do not fit go run by run, and wait for memory there.
        batch.charge_replies(requester.reservation);
        let has_finished = batch.finished.len() > earlier;
        if !has_finished {
            self.first_place = last_place + 1;
        }
        has_finished
    }
}

impl RequestBatch {
    /// Returns the number of leading requests that are `eligible`, up to `limit`, if they are worth
    /// a shortcut.
    fn shortcut_len(
        &self,
        limit: usize,
        mut eligible: impl FnMut(&LocatedRequest) -> bool,
    ) -> Option<usize> {
        let mut count = 0;
        let mut runs = 0;
        let mut bytes = 0;
        let mut last_group = None;

        for request in self.requests.iter().take(limit) {
            // A group without a leader must not delay the requests that precede its run.
            let location = &request.location;
            let leader = location.partition.and_then(|id| self.topology.leader_of(id));
            bytes += location.bytes;
            if location.group.is_none()
                || leader.is_none()
                || bytes > STEP_BYTES_MAX
                || !eligible(request)
            {
                break;
            }

            count += 1;
            runs += usize::from(location.group != last_group);
            last_group = location.group;
        }
        (runs >= RUNS_MIN).then_some(count)
    }

    /// Returns the number of leading requests that should become one transaction.
    fn transaction_len(&self) -> Option<usize> {
        // A shared commit cannot tell a client that caches keys which changes were its own.
        if self.submission.own_writes.is_some() {
            return None;
        }

        // Blocked clients must get a pushed value before the same pipeline can use its list.
        let mut filled = BTreeSet::new();
        let count = self.shortcut_len(OPTIMISTIC_REQUESTS_MAX, |request| {
            let Some(call) = plain_call(request) else { return false };
            let only_pushes = matches!(call.command.name, "lpush" | "rpush" | "lpushx" | "rpushx");
            if !filled.is_empty() && !only_pushes && call.keys().any(|key| filled.contains(&key)) {
                return false;
            }

            if fills_list(call) {
                filled.extend(call.keys());
            }
            // A transaction would have to fetch all elements that a slow read visits.
            !request.only_reads || is_quick(call)
        })?;

        (!self.only_reads(count)).then_some(count)
    }

    /// Tries to commit the first `count` requests as one transaction.
    async fn write_together(&mut self, count: usize) {
        let done = match self.commit_together(Lane::Shortcut, count).await {
            Ok(done) => done,
            Err(error @ RequestError::Unknown(_)) => return self.fail(count, &error),
            Err(_) => return,
        };

        let mut filled = BTreeSet::new();
        for call in self.requests.iter().take(done).filter_map(plain_call) {
            if fills_list(call) {
                filled.extend(call.keys());
            }
        }

        self.finish_first(done);
        Keyspace::new(&self.submission.services).yield_to_waiters(filled).await;
    }

    /// Reads the first `count` requests concurrently, and finishes the leading ones that are known
    /// to be in order.
    async fn read_concurrently(&mut self, count: usize, requester: Requester<'_>) {
        // The first run needs no validation, because it precedes the instant at which all other
        // reads take effect.
        let first_group = self.requests[0].location.group;
        let requests = || self.requests.iter().take(count);
        let first_run = requests().take_while(|request| request.location.group == first_group);
        let first_run = first_run.count();
        let keys = requests().skip(first_run).flat_map(|request| request.content.keys());
        let check = VersionCheck::new(&self.topology, keys);

        // Each group reads the versions first, and then copies of the requests.
        let mut copies = VecDeque::new();
        for versions in check.requests() {
            let content = Content::Typed(versions.into());
            copies.push_back(LocatedRequest::new(
                0,
                content,
                Protocol::Resp2,
                false,
                &self.topology,
            ));
        }
        let version_requests = copies.len();
        copies.extend(requests().map(LocatedRequest::duplicate));
        for (place, request) in copies.iter_mut().enumerate() {
            request.place = place;
        }

        // The replies are charged again once it is known which of them are kept.
        let reserved = requester.reservation.bytes();
        let submission = Arc::new(Submission::concurrent_reads_of(&self.submission));
        let batch = RequestBatch::new(submission, self.topology.clone(), copies);
        let requester = Requester { may_pause: false, ..requester };
        let mut versions = Box::pin(batch.run_all(requester)).await.finished;
        requester.reservation.resize(reserved);

        versions.sort_unstable_by_key(|finished| finished.place);
        let replies = versions.split_off(version_requests);
        let before = versions.into_iter().map(|finished| finished.reply.into_typed()).collect();
        let services = self.submission.services.clone();
        let unchanged = check.unchanged_keys(Keyspace::new(&services), before).await;

        for (position, FinishedRequest { reply, .. }) in replies.into_iter().enumerate() {
            let mut is_in_order = true;
            if position >= first_run {
                let content = &self.requests[0].content;
                content.each_key(&mut |key: &Bytes| is_in_order &= unchanged.contains(key));
            }
            if !is_in_order || has_failed(&reply) {
                break;
            }
            self.reply_to_first(reply);
        }
    }
}

/// Returns the request's command if it does nothing but read or write Redis keys that it names.
fn plain_call(request: &LocatedRequest) -> Option<&Call> {
    use CommandCategory::{
        Bitmap, Generic, Geo, Hash, HyperLogLog, Json, List, Set, SortedSet, Stream, String,
    };

    let Content::Call(call) = &request.content else { return None };
    let is_plain = match call.command.category {
        String | Hash | Set | List | SortedSet | Geo | Bitmap | HyperLogLog | Json | Stream => true,
        // `SORT` reads keys that it does not name, and `DUMP` reads the elements of a stream.
        Generic => call.command.has(Flag::Fast) || call.only_deletes(),
        _ => false,
    };
    (is_plain && !request.is_attempt).then_some(call)
}

/// Returns whether the versions of the request's keys determine its reply. A stream's version does
/// not cover its consumer groups.
fn can_validate(request: &LocatedRequest) -> bool {
    request.only_reads
        && plain_call(request).is_some_and(|call| call.command.category != CommandCategory::Stream)
}

fn is_quick(call: &Call) -> bool {
    call.command.has(Flag::Fast) || call.command.category == CommandCategory::String
}

/// Returns whether `call` may add a value to a list.
fn fills_list(call: &Call) -> bool {
    call.command.category == CommandCategory::List && call.command.has(Flag::DenyOom)
}

/// Returns whether a read has failed, here or on its leader. The read then runs again on its own,
/// which reports the failure if it persists.
fn has_failed(reply: &ClientReply) -> bool {
    match reply {
        ClientReply::Encoded(encoded) => encoded.starts_with(b"-TRYAGAIN "),
        reply => reply.is_failure(),
    }
}
