//! Runs a pipeline: first its request batches, and then its final procedure, if it has one.

use std::mem;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use flin_commands::{Lookups, Mode, Procedure};
use flin_resp::Value;

use super::{LastRequest, Pipeline, PipelineReply};
use crate::batch::{ClientReply, RequestBatch, Requester};
use crate::client_memory::{Line, MemoryReservation, WAIT_TIMEOUT};
use crate::keyspace::Keyspace;
use crate::procedure::{Context, statistics};
use crate::transaction::submission::{Order, Origin, Submission};
use crate::usage::now_s;
use crate::{Client, errors};

impl Pipeline {
    /// Executes all requests, removes their replies from the pipeline, and returns them in request
    /// order. `reservation` grows by the size of the replies.
    ///
    /// If the pipeline [may pause](Pipeline::may_pause), this returns early once the replies are
    /// large. The caller then sends them, frees their memory, and calls it again for the rest.
    pub async fn run(
        &mut self,
        reservation: &MemoryReservation,
        client: &dyn Client,
    ) -> impl Iterator<Item = PipelineReply> + use<> {
        self.services.usage.touch(mem::take(&mut self.used), now_s(&*self.services.clock));
        if self.mode == Mode::Redirect && !self.is_paused() {
            self.services.routed_requests.fetch_add(self.len() as u64, Relaxed);
        }

        while !self.requests.is_empty() {
            // A request whose shard has been chosen could not return to the pipeline.
            let may_pause = self.may_pause && self.unplaced.is_empty() && self.watches.is_empty();
            let (requests, mode) = match self.unplaced.is_empty() {
                true => (mem::take(&mut self.requests), self.mode),
                false => Box::pin(self.take_together()).await,
            };

            let origin = Origin::Client(client.caller());
            let mut submission = Submission::new(self.services.clone(), origin, mode);
            submission.own_writes = self.own_writes.clone();
            submission.order = self.order();

            let topology = self.topology.clone();
            let mut batch = RequestBatch::new(Arc::new(submission), topology, requests);
            batch.pushed = mem::take(&mut self.history.pushed);
            batch.is_resumed = self.is_paused();
            let requester = Requester { reservation, client: Some(client), may_pause };
            let outcome = batch.run_all(requester).await;
            self.history.pushed = outcome.pushed;

            // Requests behind the failure may have been in flight, so their replies take priority.
            if let Some(place) = outcome.failure {
                self.stop_at(place);
            } else if let Some(place) = outcome.declined {
                self.end_before(place);
            }
            for finished in outcome.finished {
                self.replies[finished.place].content = finished.reply;
            }

            if let Some(next) = outcome.paused.front() {
                let replies = self.replies[self.returned..next.place].iter_mut();
                let replies: Vec<_> = replies.map(PipelineReply::take).collect();
                self.returned = next.place;
                self.requests = outcome.paused;
                return replies.into_iter();
            }
        }

        if self.declined.is_none() && self.is_window_full() {
            self.history.window.widen();
        }

        if let Some(last_request) = self.last_request.take() {
            let last = self.len() - 1;
            // Box the future so that ordinary pipelines do not pay for its size.
            let value = Box::pin(self.finish_last(*last_request, reservation, client)).await;
            self.reply_at(last, value);
        }

        self.finish_watches();
        self.replies.drain(..mem::take(&mut self.returned));
        mem::take(&mut self.replies).into_iter()
    }

    /// Returns whether [`Pipeline::run`] has returned only some of the replies.
    pub fn is_paused(&self) -> bool {
        self.returned > 0
    }

    /// Returns whether each request has to take effect after all earlier ones.
    pub fn is_ordered(&self) -> bool {
        self.order() == Order::Total
    }

    fn order(&self) -> Order {
        match self.mode {
            Mode::Redirect => Order::WithinGroups,
            Mode::Proxy if self.is_unordered => Order::WithinGroupsUntilFailure,
            Mode::Proxy => Order::Total,
        }
    }

    /// Sets the reply at `place`, and stops the pipeline if that reply is a failure.
    pub(super) fn reply_at(&mut self, place: usize, reply: Value) {
        if self.order().stops_at_failure() && reply.is_failure() {
            self.stop_at(place);
        }
        self.replies[place].content = ClientReply::Value(reply);
    }

    /// Rejects all requests behind the failure at `place`.
    fn stop_at(&mut self, place: usize) {
        for reply in &mut self.replies[place + 1..] {
            reply.content = ClientReply::Value(errors::BEHIND_FAILURE);
        }

        self.failure = Some(place);
        self.drop_requests();
    }

    /// Removes the declined attempt at `place` and all requests behind it.
    fn end_before(&mut self, place: usize) {
        self.replies.truncate(place);
        self.declined = Some(place);
        self.history.window.close();
        self.drop_requests();
    }

    fn drop_requests(&mut self) {
        self.requests.clear();
        self.unplaced.clear();
        self.last_request = None;
    }

    /// Runs the last request, and charges its reply to `reservation`.
    async fn finish_last(
        &mut self,
        request: LastRequest,
        reservation: &MemoryReservation,
        client: &dyn Client,
    ) -> Value {
        let only_reads =
            matches!(&request, LastRequest::Procedure { call, .. } if call.only_reads());
        let again = self.repeat_listing(&request);
        let mut value = self.run_last(request, client).await;

        // A write has already taken effect, so its reply is sent regardless of the limit.
        let earlier = reservation.bytes();
        let bytes = value.memory_bytes() as u64;
        if !only_reads {
            reservation.resize(earlier + bytes);
        } else if let Some(again) = again {
            if !reservation.resize_if_free(earlier + bytes) {
                drop(value);
                let clock = self.services.clock.clone();
                let waited = reservation.grow_in_turn(Line::Replies, bytes, &*clock, WAIT_TIMEOUT);
                if let Err(exhausted) = waited.await {
                    return errors::exhausted(exhausted);
                }

                value = self.run_last(again, client).await;
                reservation.resize(earlier + value.memory_bytes() as u64);
            }
        } else if let Err(exhausted) = reservation.try_resize(earlier + bytes) {
            return errors::exhausted(exhausted);
        }
        value
    }

    /// Returns a copy of `request` if it lists keys. Other procedures may depend on when they
    /// began, as `XREAD` from `$` does, so they cannot run again.
    fn repeat_listing(&self, request: &LastRequest) -> Option<LastRequest> {
        let LastRequest::Procedure {
            call,
            procedure: Procedure::Database(action),
            stale_reads,
            mode,
        } = request
        else {
            return None;
        };

        let procedure = Procedure::Database(action.clone());
        let call = call.clone();
        Some(LastRequest::Procedure { call, procedure, stale_reads: *stale_reads, mode: *mode })
    }

    async fn run_last(&mut self, last_request: LastRequest, client: &dyn Client) -> Value {
        let context = |command, stale_reads, mode| Context {
            command,
            keyspace: Keyspace { client: Some(client), ..Keyspace::new(&self.services) },
            client,
            caller: client.caller(),
            mode,
            stale_reads,
            topology: &self.topology,
            found_at_once: OnceLock::new(),
            expected_source: self.history.source_with_data,
        };

        match last_request {
            LastRequest::Future(reply) => reply.await,
            LastRequest::Info(command, sections) => {
                statistics::info(&context(command, false, self.mode), &sections).await
            }
            LastRequest::Procedure { call, procedure, stale_reads, mode } => {
                let context = context(call.command, stale_reads, mode);
                let is_blocking = matches!(procedure, Procedure::Wait(_));

                // The other procedures spend most of their time waiting, for example for commits.
                let is_timed = matches!(procedure, Procedure::Database(_));
                let now_us = || if is_timed { self.services.clock.monotonic_us() } else { 0 };
                let began_us = now_us();
                let reply = context.run(&call, procedure).await;
                if let Some(caller) = &context.caller {
                    let elapsed_us = u32::try_from(now_us() - began_us).unwrap_or(u32::MAX);
                    caller.observe((&call).into(), elapsed_us);
                }

                let found_at_once = context.found_at_once.into_inner();
                if found_at_once.is_some() {
                    self.history.window.widen();
                }
                if is_blocking {
                    self.history.source_with_data = found_at_once;
                }

                let mut lookups = Lookups::default();
                lookups.count(call.command, &reply);
                self.services.usage.add(lookups);
                reply
            }
        }
    }
}
