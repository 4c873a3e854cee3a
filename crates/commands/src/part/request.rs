//! One request of a part: where its keys are, and one run of it.

use std::cell::Cell;
use std::{mem, slice};

use bytes::{Bytes, BytesMut};
use flin_data::operation::REPLY_BYTES_MAX;
use flin_data::slot::{partition_of, slot_of};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::commands::{self, Group, Scope};
use flin_resp::{Protocol, Value};
use flin_storage::ids::{GroupId, PartitionId};

use super::answer::Answer;
use super::typed::TypedRequest;
use crate::Services;
use crate::transaction::atomic::{Atomic, Effect, Stop};
use crate::transaction::optimistic::{Interrupt, Scheduling};
use crate::transaction::submission::Submission;
use crate::transaction::{Call, Exec};
use crate::usage::Lookups;

const OVERDUE: &str = "the leader could not finish the request in time; nothing was written";

/// A request on keys.
pub(crate) struct PartRequest {
    /// The position of its reply in its pipeline.
    pub(crate) place: usize,
    pub(crate) content: Content,
    pub(crate) location: Location,
    pub(crate) only_reads: bool,
    /// Whether a follower may answer it with older data.
    pub(super) stale_reads: bool,
    /// The protocol of its reply.
    pub(super) protocol: Protocol,
    /// It was undone for good, with this reply.
    rolled_back: Option<Box<Value>>,
    output: Option<Output>,
}

/// What a client has asked for.
#[derive(Clone)]
pub(crate) enum Content {
    Call(Call),
    Exec(Exec),
    Typed(TypedRequest),
}

/// Where the keys of a request are.
#[derive(Clone, Copy, Default)]
pub(crate) struct Location {
    /// The slot and the partition of the first key.
    pub(crate) slot: Option<u16>,
    pub(crate) partition: Option<PartitionId>,
    /// The group that has all keys, if there is one.
    pub(crate) group: Option<GroupId>,
    pub(crate) spans_slots: bool,
    pub(crate) spans_partitions: bool,
    pub(crate) keys: usize,
    /// The size of the arguments.
    pub(crate) bytes: usize,
}

/// The reply of a run, and what happens if it commits.
pub(super) struct Output {
    pub(super) answer: Answer,
    /// About the size of the answer.
    pub(super) bytes: usize,
    pub(super) has_published: bool,
    effects: Vec<Effect>,
    lookups: Lookups,
    is_transaction: bool,
}

impl Content {
    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call> {
        let (call, exec) = match self {
            Content::Call(call) => (slice::from_ref(call), None),
            Content::Exec(exec) => (&[][..], Some(exec)),
            Content::Typed(_) => (&[][..], None),
        };
        call.iter().chain(exec.into_iter().flat_map(Exec::calls))
    }

    /// Visits the keys that it watches or names, as they are stored.
    pub(crate) fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        match self {
            Content::Call(call) => call.each_key(visit),
            Content::Exec(exec) => {
                exec.watched.iter().for_each(|(key, _)| visit(key));
                exec.calls().for_each(|call| call.each_key(visit));
            }
            Content::Typed(typed) => typed.each_key(visit),
        }
    }

    pub(crate) fn has_script(&self) -> bool {
        self.calls().any(|call| call.command.group == Group::Scripting)
    }

    /// The same number for requests of one kind, such as the calls of one script.
    pub(super) fn kind(&self) -> u64 {
        self.calls().map(Call::kind).fold(0, u64::wrapping_add)
    }
}

impl Location {
    pub(crate) fn of(content: &Content, topology: &Topology) -> Self {
        let partitions = topology.partitions();
        let bytes = match content {
            Content::Typed(typed) => typed.size_bytes(),
            _ => content.calls().map(Call::size_bytes).sum(),
        };
        let mut location = Location { bytes, ..Location::default() };

        content.each_key(&mut |key| {
            let slot = slot_of(key);
            let partition = partition_of(slot, partitions);
            let group = topology.group_of(partition);
            if location.keys == 0 {
                (location.slot, location.partition) = (Some(slot), Some(partition));
                location.group = group;
            }
            location.keys += 1;
            location.spans_slots |= location.slot != Some(slot);
            location.spans_partitions |= location.partition != Some(partition);
            location.group.take_if(|first| Some(*first) != group);
        });
        location
    }
}

impl PartRequest {
    pub(crate) fn new(
        place: usize,
        content: Content,
        protocol: Protocol,
        stale_reads: bool,
        topology: &Topology,
    ) -> Self {
        let location = Location::of(&content, topology);
        let only_reads = match &content {
            Content::Typed(typed) => !typed.operations.are_writes(),
            _ => content.calls().all(Call::only_reads),
        };
        // A follower may have applied a transaction to only some of its partitions.
        let may_be_torn =
            |call: &Call| call.command.scope == Scope::PartitionEach || call.command.name == "mget";
        let stale_reads = stale_reads
            && only_reads
            && (!location.spans_partitions || content.calls().all(may_be_torn));
        PartRequest {
            place,
            content,
            location,
            only_reads,
            stale_reads,
            protocol,
            rolled_back: None,
            output: None,
        }
    }

    /// The same request, which has not run yet.
    pub(super) fn duplicate(&self) -> Self {
        PartRequest { content: self.content.clone(), rolled_back: None, output: None, ..*self }
    }

    /// Whether it can be in the step that begins with `first`.
    pub(super) fn goes_with(&self, first: &PartRequest) -> bool {
        match first.location.group {
            Some(_) => {
                (self.location.group, self.stale_reads) == (first.location.group, first.stale_reads)
            }
            // The keys of an `MSET` are in one group by chance, and that must not divide its pipeline.
            None => {
                self.location.group.is_none()
                    || (self.location.spans_partitions
                        && !self.only_reads
                        && !self.content.has_script())
            }
        }
    }

    /// Whether it counts as a transaction, as far as that is known without running it.
    pub(super) fn may_be_transaction(&self) -> bool {
        self.location.group.is_none()
            || self.content.has_script()
            || (self.location.spans_partitions && !self.only_reads)
    }

    /// Runs it once, and returns about the bytes of its reply.
    pub(super) fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
        submission: &Submission,
    ) -> Result<usize, Interrupt> {
        if let Some(reply) = self.rolled_back.as_deref().cloned() {
            submission.services.metrics.runs.inc();
            let output = Output { is_transaction: true, ..Output::of(self.answer_of(reply)) };
            return Ok(self.output.insert(output).bytes);
        }

        // A kind that executors have declined lately makes no attempt there.
        let (declined, attempted_kind) = (&submission.services.declined, Cell::new(None));
        let may_begin_slice = || {
            let kind = (scheduling == Scheduling::Executor).then(|| self.content.kind());
            attempted_kind.set(kind.filter(|kind| !declined.skips(*kind)));
            attempted_kind.get() == kind
        };
        let mut atomic = Atomic::new(transaction, scheduling, submission, &may_begin_slice);
        let result = self.run_commands(&mut atomic);
        let has_published = atomic.has_published;
        let (effects, lookups, is_transaction) = atomic.finish();

        let is_declined = matches!(
            result,
            Err(Stop::Interrupted(Interrupt::Slow | Interrupt::Aborted(Abort::Declined)))
        );
        if let Some(kind) = attempted_kind.get().filter(|_| is_declined || result.is_ok()) {
            declined.record(kind, is_declined);
        }

        match result {
            Ok(answer)
                if !submission.is_forwarded() || fits_into_message(&answer, self.protocol) =>
            {
                let output = Output {
                    effects,
                    lookups,
                    is_transaction,
                    has_published,
                    ..Output::of(answer)
                };
                Ok(self.output.insert(output).bytes)
            }
            Ok(_) | Err(Stop::HandBack) => Err(submission.hand_back()),
            // It would run alone next, for longer than its sender waits. Only scripts have a time limit.
            Err(Stop::Interrupted(Interrupt::Slow))
                if submission.is_forwarded()
                    && scheduling != Scheduling::Executor
                    && !self.content.has_script() =>
            {
                Err(submission.hand_back())
            }
            Err(Stop::Interrupted(interrupt)) => Err(interrupt),
            Err(Stop::Rollback(reply)) => {
                self.rolled_back = Some(reply.into());
                Err(Abort::Restart.into())
            }
            Err(Stop::Reply(_) | Stop::Refused(_)) => unreachable!("a command makes it its reply"),
        }
    }

    fn run_commands(&self, atomic: &mut Atomic<'_, '_>) -> Result<Answer, Stop> {
        let is_call = matches!(self.content, Content::Call(_));
        if atomic.scheduling != Scheduling::Executor || (!is_call && self.location.spans_partitions)
        {
            atomic.begin_slice()?;
        }

        let answer = match &self.content {
            Content::Call(call) => Answer::Value(atomic.run(call)?),
            Content::Exec(exec) => Answer::Value(exec.run(atomic).or_else(|stop| {
                stop.into_reply(commands::find(b"exec").expect("it is in the table"))
            })?),
            Content::Typed(typed) => Answer::Typed(Ok(atomic.with_events("", |it| typed.run(it))?)),
        };
        match !self.only_reads && atomic.submission.is_overdue() {
            true => Err(Stop::Rollback(Value::error(format!("TRYAGAIN {OVERDUE}")))),
            false => Ok(answer),
        }
    }

    /// Its answer after it was undone with `reply`. Only a deadline undoes a typed request.
    fn answer_of(&self, reply: Value) -> Answer {
        match self.content {
            Content::Typed(_) => Answer::Typed(Err(RequestError::TryLater(OVERDUE.into()))),
            _ => Answer::Value(reply),
        }
    }

    /// Gives it a reply in place of a run.
    pub(super) fn set_reply(&mut self, answer: Answer) {
        self.output = Some(Output::of(answer));
    }

    /// Carries out the effects of its last run, which is committed.
    pub(super) fn committed(&mut self, services: &Services) {
        let output = self.output.as_mut().expect("what has committed has run");
        services.usage.add(output.lookups);
        if output.is_transaction {
            services.metrics.committed.inc();
        }
        mem::take(&mut output.effects).into_iter().for_each(|effect| effect());
    }

    /// The output of its last run.
    pub(super) fn take_output(&mut self) -> Output {
        self.output.take().expect("what has committed has run")
    }
}

impl Output {
    fn of(answer: Answer) -> Self {
        Output {
            bytes: answer.size_bytes(),
            answer,
            has_published: false,
            effects: Vec::new(),
            lookups: Lookups::default(),
            is_transaction: false,
        }
    }
}

/// Whether `answer` can be returned to another node. That has to be certain before the commit.
fn fits_into_message(answer: &Answer, protocol: Protocol) -> bool {
    if answer.size_bytes() <= REPLY_BYTES_MAX / 4 {
        return true;
    }
    let mut encoded = BytesMut::new();
    answer.encode(protocol, &mut encoded);
    encoded.len() <= REPLY_BYTES_MAX + (1 << 20)
}
