//! Delivers a client's requests to the nodes that store their data (docs/internals/execution.md).
//!
//! A pipeline is a sequence of *runs*, each of which consists of consecutive requests for one Raft
//! group. A *request batch* carries the client's original arguments to the group's leader, which
//! runs the commands one after another. gRPC, the console and loops over shards send [typed
//! operations](typed) in batches in the same way.
//!
//! ```text
//!                        this node leads         +--> only reads: a snapshot
//! pipeline --> batch --+---------------> local --+--> the executor
//!                      |                   ^     +--> declined: an optimistic transaction
//!                      +--> forward -------+
//!                      |    (to the leader)
//!                      +--> only reads, and this node's replica is up to date: a snapshot
//! ```
//!
//! For example, suppose that a client sends `SET a 1`, `GET b`, `EVAL slow 1 c` and `DEL a` to a
//! follower. The leader runs the first two commands in its open log entry. It starts the script
//! there too, but rolls it back when its time slice expires. After the entry has committed, the
//! leader reruns the script on a dedicated thread, and then passes `DEL` to the executor. Finally
//! it returns the four replies. If all this takes too long, it returns fewer replies, and the
//! follower resends the remaining requests.
//!
//! If a slow script turns out to write and to use tens of thousands of keys, it returns to the
//! executor as a [bulk script](Scheduling::Bulk). If it then needs another Raft group, it falls
//! back to the dedicated thread. The `scheduling` module makes these decisions.
//!
//! A batch thus advances in *steps*. Each step finishes a prefix of the batch and leaves the
//! remaining requests untouched. This guarantees two invariants:
//!
//! - **A request starts only after all earlier requests have run**, including reads. Runs therefore
//!   go one after another, unless a [shortcut](shortcuts) has the same effect. With a weaker
//!   [order](crate::transaction::submission::Order), the requests for different groups run
//!   concurrently, and only a request that spans groups or has no keys waits for all others.
//! - **A write is only retried if it definitely had no effect.** If the reply to a forwarded write
//!   is lost, its [receipt] tells. If the outcome remains unknown, the reply says so.

mod dispatch;
mod enqueues;
mod environment;
mod forward;
mod joint;
mod local;
pub(crate) mod location;
mod memory;
mod ordered;
mod receipt;
mod reply;
pub(crate) mod request;
mod scheduling;
mod serve;
mod shortcuts;
mod timing;
pub(crate) mod typed;
pub(crate) mod waiters;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Mode, RunReport, Scheduling};
use flin_data::operation::WaiterId;
use flin_data::partitioner::Partitioner;
use flin_data::receipt::{Ticket, Verdict};
use flin_data::transaction::{Abort, MemoryBudget, Slice, Transaction};
use flin_groups::routing::requests::{RequestError, Topology};
use flin_groups::routing::router::Attempt;
use flin_groups::{Delivery, LeadershipProof, STEP_BYTES_MAX};
use flin_resp::Protocol;
use flin_storage::ids::{PartitionId, Timestamp};

pub(crate) use self::dispatch::Requester;
use self::location::Location;
use self::memory::UnchargedReplies;
use self::receipt::EarlierReplies;
pub(crate) use self::reply::ClientReply;
use self::request::{Content, LocatedRequest};
use self::scheduling::Bulk;
pub use self::serve::serve_batch;
use self::timing::LatestRun;
use self::typed::TypedRequest;
use self::waiters::PushedKeys;
use crate::errors;
use crate::transaction::optimistic::Interrupt;
use crate::transaction::submission::Submission;
use crate::working_memory::Allowance;

/// The maximum number of requests from one batch in an optimistic transaction. The limit bounds how
/// long other clients wait.
const OPTIMISTIC_REQUESTS_MAX: usize = 256;

/// A request batch: requests from one client that run in order.
pub(crate) struct RequestBatch {
    submission: Arc<Submission>,
    /// The topology that was used to locate the requests.
    topology: Arc<Topology>,
    /// The requests that have not finished yet, in pipeline order.
    requests: VecDeque<LocatedRequest>,
    finished: Vec<FinishedRequest>,
    uncharged: UnchargedReplies,
    /// The deliveries that the replies wait for: of the messages that the finished requests have
    /// published, and of the messages that preceded their writes.
    deliveries: Vec<Delivery>,
    /// Whether a finished request has written or published.
    has_written: bool,
    /// The place of the failure behind which no request may run.
    stopped_at: Option<usize>,
    /// Whether the first request is an attempt that has been declined. No request may run then.
    has_to_wait: bool,
    /// The keys of the client's latest transactions.
    pub(crate) pushed: PushedKeys,
    /// Whether the requests remain from a batch that has paused, and has reported them already.
    pub(crate) is_resumed: bool,
    /// The replies that precede these requests in their receipt.
    earlier: EarlierReplies,
    /// The earliest time at which the next ticket may be issued. It is only set if a partition's
    /// time is far ahead of this node's clock.
    issued_min: Timestamp,
    /// The working memory of the current step's reads, once they have left the event loop.
    allowance: Option<Arc<Allowance>>,
    latest_run: Option<LatestRun>,
}

/// A finished request and its reply.
pub(crate) struct FinishedRequest {
    /// See [`LocatedRequest::place`].
    pub(crate) place: usize,
    pub(crate) reply: ClientReply,
    /// The approximate size of the reply.
    bytes: usize,
    protocol: Protocol,
    duration_us: u32,
}

/// The reason why a step made no progress, or why its outcome is unknown.
enum StepError {
    /// The Raft group may have a different leader, so the step should be retried. Contains the
    /// reason.
    Retry(String),
    /// The step's reply was lost, and its receipt has shown that it did not run.
    ShutOut,
    /// The first `count` requests of the batch fail with `error`.
    Failed { count: usize, error: RequestError },
}

impl StepError {
    /// Converts an `attempt` to run the first `count` requests into the result of a step.
    fn of<T>(attempt: Attempt<T>, count: usize) -> Result<T, StepError> {
        match attempt {
            Attempt::Done(result) => result.map_err(|error| StepError::Failed { count, error }),
            Attempt::Retry(reason) => Err(StepError::Retry(reason)),
        }
    }
}

impl RequestBatch {
    /// Creates a batch from `requests`, which must have been located with `topology`.
    pub(crate) fn new(
        submission: Arc<Submission>,
        topology: Arc<Topology>,
        requests: VecDeque<LocatedRequest>,
    ) -> Self {
        RequestBatch {
            submission,
            topology,
            requests,
            finished: Vec::new(),
            uncharged: UnchargedReplies::default(),
            deliveries: Vec::new(),
            has_written: false,
            stopped_at: None,
            has_to_wait: false,
            pushed: PushedKeys::default(),
            is_resumed: false,
            earlier: EarlierReplies::default(),
            issued_min: Timestamp(0),
            allowance: None,
            latest_run: None,
        }
    }

    /// Recomputes the request locations if the topology has changed, for example because a Raft
    /// group was split.
    fn locate(&mut self, topology: Arc<Topology>) {
        if !Arc::ptr_eq(&self.topology, &topology) {
            let requests = self.requests.iter_mut();
            requests
                .for_each(|request| request.location = Location::of(&request.content, &topology));
            self.topology = topology;
        }
    }

    /// Returns the maximum number of requests that the next step may run, which is at least 1.
    fn step_len(&self) -> usize {
        let first = &self.requests[0];
        let may_forward = self.may_forward(first);

        let mut bytes = 0;
        let together = self.requests.iter().take_while(|request| {
            let has_room = bytes < STEP_BYTES_MAX;
            bytes += request.location.bytes;
            has_room && request.can_share_step(first) && self.may_forward(request) == may_forward
        });

        match first.location.group {
            Some(_) => together.count(),
            None => together.take(OPTIMISTIC_REQUESTS_MAX).count().max(1),
        }
    }

    /// Returns whether `request` may be forwarded to its leader instead of being redirected.
    fn may_forward(&self, request: &LocatedRequest) -> bool {
        self.submission.mode == Mode::Proxy || request.location.is_always_forwarded
    }

    /// Returns whether a finished request has to run again before any later one.
    fn must_repeat(&self) -> bool {
        self.uncharged.must_repeat()
    }

    /// Returns whether a failure or a declined attempt prevents the remaining requests from
    /// running.
    fn is_stopped(&self) -> bool {
        self.stopped_at.is_some() || self.has_to_wait
    }

    fn only_reads(&self, count: usize) -> bool {
        self.requests.iter().take(count).all(|request| request.only_reads)
    }

    /// Runs the request at `position` in an executor or on a snapshot.
    fn run_request(
        &mut self,
        position: usize,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<usize, Abort> {
        let run = self.run_timed(position, transaction, scheduling);
        let bytes = run.map_err(|interrupt| match interrupt {
            Interrupt::Aborted(abort) => abort,
            Interrupt::NeedsDedicatedThread => Abort::Declined,
        })?;

        self.earlier.note(&self.requests[position], bytes);
        Ok(bytes)
    }

    /// Moves the first `count` requests into a new batch.
    fn split_front(&mut self, count: usize) -> RequestBatch {
        let rest = self.requests.split_off(count);
        let front = mem::replace(&mut self.requests, rest);
        let batch = RequestBatch::new(self.submission.clone(), self.topology.clone(), front);
        RequestBatch { earlier: self.earlier_replies(), ..batch }
    }

    /// Finishes the first `count` requests with the replies from their latest runs, which must have
    /// committed.
    fn finish_first(&mut self, count: usize) {
        self.finished.reserve(count);
        let mut failure = None;
        for _ in 0..count {
            let mut request = self.requests.pop_front().expect("each output has a request");
            let mut output = request.take_output();
            if !request.only_reads {
                request.add_deliveries(&mut output, &self.submission, &mut self.deliveries);
            }
            self.has_written |= output.has_written;
            if output.is_failure && request.refused_reply_bytes.is_none() {
                failure.get_or_insert(request.place);
            }
            self.observe(&request, request.duration_us);
            self.finish(request, output.reply, output.bytes);
        }

        if let Some(place) = failure {
            self.stop_at(place);
        }
    }

    /// Waits until the other nodes have received the messages that precede this batch's replies.
    /// The client's next message may be published on any node, and must not overtake them.
    async fn deliver_messages(&mut self) {
        for delivery in mem::take(&mut self.deliveries) {
            delivery.await;
        }
    }

    /// Finishes the first request with `reply`.
    fn reply_to_first(&mut self, reply: ClientReply) {
        let mut request = self.requests.pop_front().expect("each reply has a request");
        request.refused_reply_bytes = None;
        let bytes = reply.size_bytes();
        self.finish(request, reply, bytes);
    }

    /// Finishes the first request with an error, and stops the batch if that is a failure.
    fn fail_first(&mut self, error: ClientReply) {
        if error.is_failure() {
            self.stop_at(self.requests[0].place);
        }
        self.reply_to_first(error);
    }

    /// Lets no request run behind the failure at `place`, if the client relies on that.
    fn stop_at(&mut self, place: usize) {
        if self.submission.stops_at_failure() {
            self.stopped_at = Some(self.stopped_at.map_or(place, |earlier| earlier.min(place)));
        }
    }

    /// Returns the reply for a `request` that failed with `error`, and counts the failure if the
    /// request is a transaction.
    fn error_reply(&self, request: &LocatedRequest, error: &RequestError) -> ClientReply {
        if request.may_be_transaction() {
            self.submission.services.metrics.count_failure(error);
        }

        let slot = request.location.slot;
        // A read only has an unknown outcome if it precedes a write in its step. `TRYAGAIN` would
        // then promise that the write has not run either.
        let is_write = !request.only_reads || self.submission.stops_at_failure();
        let mode = if self.may_forward(request) { Mode::Proxy } else { Mode::Redirect };
        let topology = &self.topology;

        match (&request.content, error) {
            // A read has no effects, so it is safe to retry even if its outcome is unknown.
            (Content::Typed(_), RequestError::Unknown(message)) if request.only_reads => {
                ClientReply::Typed(Err(RequestError::TryLater(message.clone())))
            }
            (Content::Typed(_), _) => ClientReply::Typed(Err(error.clone())),
            _ => ClientReply::Value(errors::failed(error, is_write, slot, mode, topology)),
        }
    }
}

impl FinishedRequest {
    fn of(request: &LocatedRequest, reply: ClientReply, bytes: usize) -> Self {
        let LocatedRequest { place, protocol, duration_us, .. } = *request;
        FinishedRequest { place, reply, bytes, protocol, duration_us }
    }
}

impl flin_groups::RequestBatch for RequestBatch {
    fn count(&self) -> usize {
        self.requests.len()
    }

    fn partitioner(&self) -> Partitioner {
        self.topology.partitioner.clone()
    }

    fn partition(&self, position: usize) -> PartitionId {
        self.requests[position].location.partition.expect("a request in a group has a key")
    }

    fn each_key(&self, position: usize, visit: &mut dyn FnMut(PartitionId, &Bytes)) {
        let LocatedRequest { content, location, .. } = &self.requests[position];
        let sole_partition = location.partition.filter(|_| !location.spans_partitions);
        let partition = |key: &Bytes| {
            sole_partition.unwrap_or_else(|| self.topology.partitioner.partition_of(key))
        };
        content.each_key(&mut |key| visit(partition(key), key));
    }

    fn run(&mut self, position: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        let is_bulk = self.requests[position].bulk == Bulk::Yes;
        let scheduling = if is_bulk { Scheduling::Bulk } else { Scheduling::Executor };
        self.run_request(position, transaction, scheduling)
    }

    fn slice_on_own_thread(&self, position: usize) -> Option<Slice> {
        // A script or an `EXEC` may ask the client's node, as `INFO` does.
        let LocatedRequest { content, only_reads, is_attempt, .. } = &self.requests[position];
        let is_self_contained = *only_reads
            && !is_attempt
            && matches!(content, Content::Call(_))
            && !content.has_script();

        let slice = if self.submission.is_forwarded() { Slice::Forwarded } else { Slice::Bulk };
        (is_self_contained && !self.submission.is_returned_to_origin()).then_some(slice)
    }

    fn run_on_own_thread(
        &mut self,
        position: usize,
        transaction: &mut Transaction<'_>,
    ) -> Result<usize, Abort> {
        self.run_request(position, transaction, Scheduling::DedicatedThread)
    }

    fn memory_budget(&mut self) -> Option<Arc<dyn MemoryBudget>> {
        let pool = &self.submission.services.working_memory;
        Some(self.allowance.get_or_insert_with(|| pool.allowance()).clone())
    }

    fn is_charged(&self, position: usize) -> bool {
        self.requests[position].content.is_charged()
    }

    fn refuse(&mut self, position: usize, error: RequestError) {
        let reply = self.error_reply(&self.requests[position], &error);
        self.requests[position].set_output(reply, RunReport::default());
    }

    fn ends_before(&self, position: usize) -> bool {
        let previous = &self.requests[position - 1];
        (previous.output().is_failure && self.submission.stops_at_failure())
            || previous.refused_reply_bytes.is_some()
            || (!self.requests[position].only_reads && self.has_long_reads())
    }

    fn may_pop(&self, position: usize) -> bool {
        waiters::may_pop(&self.requests[position])
    }

    fn waiter(&self) -> Option<(Bytes, WaiterId)> {
        let content = &self.requests[0].content;
        let Content::Typed(TypedRequest { waiter: Some(id), .. }) = content else { return None };
        Some((content.keys().swap_remove(0), *id))
    }

    fn ticket(&self) -> Option<(PartitionId, &Ticket)> {
        self.submission.ticket().map(|received| (received.partition, &received.ticket))
    }

    fn reject_ticket(&mut self, verdict: Verdict) {
        if let Some(received) = self.submission.ticket() {
            received.rejection.get_or_init(|| verdict);
        }
    }

    fn receipt(&self, count: usize) -> Option<Bytes> {
        self.encode_receipt(count)
    }

    fn committed(&mut self, count: usize) {
        let requests = self.requests.iter_mut().take(count);
        requests.for_each(|request| request.committed(&self.submission));
    }

    fn is_bulk(&self) -> bool {
        self.requests.front().is_some_and(|request| request.bulk == Bulk::Yes)
    }

    fn leadership_proof(&self) -> Option<LeadershipProof> {
        // Later steps must be ordered after the earlier ones, which may have run in other groups.
        self.submission.leadership_proof().filter(|_| self.finished.is_empty())
    }

    fn request_bytes(&self) -> usize {
        let writes = self.requests.iter().filter(|request| !request.only_reads);
        writes.map(|request| request.location.bytes).sum()
    }
}
