//! How the requests of a client reach their data (ADR 59).
//!
//! The requests of a pipeline are divided by Raft group, in their order, into one *part* for each
//! group. The parts are sent concurrently. A part goes to the leader of its group as the client's
//! own arguments, and the leader runs the commands one after the other. gRPC, the console and the
//! loops over shards put [typed operations](typed) into parts in the same way.
//!
//! ```text
//!                        this node leads         +--> only reads: a snapshot
//!  pipeline --> part --+---------------> local --+--> the executor
//!                      |                   ^     +--> declined: an optimistic transaction
//!                      +--> forward -------+
//!                      |    (to the leader)
//!                      +--> only reads, and this node's replica is up to date: a snapshot
//! ```
//!
//! Take `SET a 1`, `GET b`, `EVAL slow 1 c` and `DEL a` through a follower. The leader runs the
//! first two in its open entry, and undoes the script when its time slice is over. After the commit
//! it runs the script on a thread of its own, and then gives `DEL` to the executor. It returns the
//! four replies, or fewer if that takes long, and the follower sends the rest again.
//!
//! A slow script that turns out to write and to use tens of thousands of keys returns to the
//! executor as a [bulk script](Scheduling::Bulk). If it needs another group there, it runs on its
//! thread after all.
//!
//! So every *step* does some of the first requests and leaves the others untouched. That gives the
//! invariants:
//!
//! - **Within a group, a request begins only after those before it have run**, reads included. A
//!   request over several groups, or without keys, waits for all before it and holds up all after
//!   it. Between groups, only scripts and pushes have an order ([rounds]).
//! - **A write is sent again only if it was surely not done.** If its outcome is lost, its reply
//!   says so. The reads behind it are sent again.

mod answer;
mod dispatch;
mod enqueues;
mod environment;
mod forward;
mod joint;
mod local;
pub(crate) mod request;
mod rounds;
pub(crate) mod typed;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Interrupt, Mode, Outcome, Scheduling};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Topology};
use flin_groups::routing::router::Attempt;
use flin_groups::{Job, STEP_BYTES_MAX};
use flin_storage::ids::PartitionId;

pub(crate) use self::answer::Answer;
pub use self::forward::serve_part;
use self::request::{Bulk, Content, Location, PartRequest};
use crate::errors;
use crate::transaction::submission::Submission;

/// The most requests in one optimistic transaction: those of other clients wait for them.
const OPTIMISTIC_REQUESTS_MAX: usize = 256;

/// Requests of one client that run in their order.
pub(crate) struct Part {
    submission: Arc<Submission>,
    /// The cluster as the locations of the requests assume it.
    topology: Arc<Topology>,
    /// Those that are not done.
    requests: VecDeque<PartRequest>,
    finished: Vec<Finished>,
    /// Whether finished requests have published messages that other nodes may not have yet.
    has_published: bool,
}

/// A request that is done.
pub(crate) struct Finished {
    /// See [`PartRequest::place`].
    pub(crate) place: usize,
    pub(crate) answer: Answer,
    /// About the size of the answer.
    bytes: usize,
    only_reads: bool,
}

/// Why a step has done nothing, or nothing that is known.
enum StepError {
    /// The group may have another leader, for this reason.
    Retry(String),
    /// So many first requests end in the error.
    Failed { count: usize, error: RequestError },
}

impl StepError {
    /// The result of an `attempt` for the first `count` requests.
    fn of<T>(attempt: Attempt<T>, count: usize) -> Result<T, StepError> {
        match attempt {
            Attempt::Done(result) => result.map_err(|error| StepError::Failed { count, error }),
            Attempt::Retry(reason) => Err(StepError::Retry(reason)),
        }
    }
}

impl Part {
    /// `requests` are located by `topology`.
    pub(crate) fn new(
        submission: Arc<Submission>,
        topology: Arc<Topology>,
        requests: VecDeque<PartRequest>,
    ) -> Self {
        Part { submission, topology, requests, finished: Vec::new(), has_published: false }
    }

    /// Follows a change of the cluster, such as the split of a group.
    fn locate(&mut self, topology: Arc<Topology>) {
        if !Arc::ptr_eq(&self.topology, &topology) {
            let requests = self.requests.iter_mut();
            requests
                .for_each(|request| request.location = Location::of(&request.content, &topology));
            self.topology = topology;
        }
    }

    /// How many of the first requests the next step may do; at least one.
    fn step_len(&self) -> usize {
        let first = &self.requests[0];
        let may_forward = self.may_forward(first);
        let mut bytes = 0;
        let together = self.requests.iter().take_while(|request| {
            let has_room = bytes < STEP_BYTES_MAX;
            bytes += request.location.bytes;
            has_room && request.goes_with(first) && self.may_forward(request) == may_forward
        });
        match first.location.group {
            Some(_) => together.count(),
            None => together.take(OPTIMISTIC_REQUESTS_MAX).count(),
        }
    }

    /// Whether `request` is sent to its leader, rather than redirected. A client that routes by
    /// slot cannot find the leader of a family key.
    fn may_forward(&self, request: &PartRequest) -> bool {
        self.submission.mode == Mode::Proxy || request.location.has_family
    }

    fn only_reads(&self, count: usize) -> bool {
        self.requests.iter().take(count).all(|request| request.only_reads)
    }

    /// Makes a part of its own of the first `count` requests.
    fn split_front(&mut self, count: usize) -> Part {
        let rest = self.requests.split_off(count);
        let front = mem::replace(&mut self.requests, rest);
        Part::new(self.submission.clone(), self.topology.clone(), front)
    }

    /// Takes the replies of the first `count` requests, whose last runs are committed.
    fn finish_first(&mut self, count: usize) {
        self.finished.reserve(count);
        for mut request in self.requests.drain(..count) {
            let output = request.take_output();
            self.has_published |= output.outcome.has_published;
            self.finished.push(Finished::of(&request, output.answer, output.bytes));
        }
    }

    /// Returns once the other nodes have what was published. The client's next message may leave
    /// from any node, and must not overtake it.
    async fn deliver_messages(&mut self) {
        if mem::take(&mut self.has_published) {
            self.submission.services.messages.delivered().await;
        }
    }

    /// Ends the first request with `answer`.
    fn answer_first(&mut self, answer: Answer) {
        let bytes = answer.size_bytes();
        self.finished.extend(self.requests.pop_front().map(|it| Finished::of(&it, answer, bytes)));
    }

    /// The reply of `request` if it ends in `error`.
    fn error_reply(&self, request: &PartRequest, error: &RequestError) -> Answer {
        if request.may_be_transaction() {
            self.submission.services.metrics.count_failure(error);
        }

        let slot = request.location.slot;
        let is_write = !request.only_reads;
        let mode = if self.may_forward(request) { Mode::Proxy } else { Mode::Redirect };
        let topology = &self.topology;
        match (&request.content, error) {
            // A read has no effect that could be unknown, so it can always be sent again.
            (Content::Typed(_), RequestError::Unknown(words)) if request.only_reads => {
                Answer::Typed(Err(RequestError::TryLater(words.clone())))
            }
            (Content::Typed(_), _) => Answer::Typed(Err(error.clone())),
            _ => Answer::Value(errors::failed(error, is_write, slot, mode, topology)),
        }
    }
}

impl Finished {
    fn of(request: &PartRequest, answer: Answer, bytes: usize) -> Self {
        Finished { place: request.place, answer, bytes, only_reads: request.only_reads }
    }
}

impl Job for Part {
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
        let PartRequest { content, location, .. } = &self.requests[position];
        let only = location.partition.filter(|_| !location.spans_partitions);
        let partition =
            |key: &Bytes| only.unwrap_or_else(|| self.topology.partitioner.partition_of(key));
        content.each_key(&mut |key| visit(partition(key), key));
    }

    fn run(&mut self, position: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        let request = &mut self.requests[position];
        let is_bulk = request.bulk == Bulk::Yes;
        let scheduling = if is_bulk { Scheduling::Bulk } else { Scheduling::Executor };
        request.run(transaction, scheduling, &self.submission, &self.topology.partitioner).map_err(
            |why| match why {
                Interrupt::Aborted(abort) => abort,
                Interrupt::Slow => Abort::Declined,
            },
        )
    }

    fn refuse(&mut self, position: usize, error: RequestError) {
        let reply = self.error_reply(&self.requests[position], &error);
        self.requests[position].set_output(reply, Outcome::default());
    }

    fn committed(&mut self, count: usize) {
        let requests = self.requests.iter_mut().take(count);
        requests.for_each(|request| request.committed(&self.submission.services));
    }

    fn is_bulk(&self) -> bool {
        self.requests.front().is_some_and(|request| request.bulk == Bulk::Yes)
    }

    fn request_bytes(&self) -> usize {
        let writes = self.requests.iter().filter(|request| !request.only_reads);
        writes.map(|request| request.location.bytes).sum()
    }
}
