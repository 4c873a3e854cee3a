//! One request of a part: where its keys are, and one run of it.

use std::{mem, slice};

use bytes::{Bytes, BytesMut};
use flin_commands::errors::constant;
use flin_commands::{
    Call, Exec, Group, Interrupt, Outcome, Procedure, Scheduling, Scope, Stop, Tx,
};
use flin_data::operation::REPLY_BYTES_MAX;
use flin_data::partitioner::{KeyLocation, Partitioner};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::{Protocol, Value};
use flin_storage::ids::{GroupId, PartitionId};

use super::answer::Answer;
use super::environment::RunEnvironment;
use super::joint::JointWork;
use super::typed::TypedRequest;
use crate::Services;
use crate::transaction::submission::Submission;

const OVERDUE: Value =
    constant("TRYAGAIN the leader could not finish the request in time; nothing was written");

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
    pub(super) bulk: Bulk,
    /// It was undone for good, with this reply.
    rolled_back: Option<Box<Value>>,
    output: Option<Output>,
}

/// Whether a request is a [bulk script](Scheduling::Bulk).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bulk {
    No,
    /// It runs in a workspace on the leader of its group, whose executor could take it.
    Possible,
    Yes,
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
    /// Whether some key belongs to a key family.
    pub(crate) has_family: bool,
    pub(crate) keys: usize,
    /// The size of the arguments.
    pub(crate) bytes: usize,
}

/// The reply of a run, and what happens if it commits.
pub(super) struct Output {
    pub(super) answer: Answer,
    /// About the size of the answer.
    pub(super) bytes: usize,
    pub(super) outcome: Outcome,
    joint_work: JointWork,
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
    pub(super) fn kind(&self, partitioner: &Partitioner) -> u64 {
        self.calls().map(|call| call.kind(partitioner)).fold(0, u64::wrapping_add)
    }
}

impl Location {
    pub(crate) fn of(content: &Content, topology: &Topology) -> Self {
        let bytes = match content {
            Content::Typed(typed) => typed.size_bytes(),
            _ => content.calls().map(Call::size_bytes).sum(),
        };
        let mut location = Location { bytes, ..Location::default() };

        content.each_key(&mut |key| {
            let KeyLocation { slot, partition, has_family } = topology.partitioner.locate(key);
            let group = topology.group_of(partition);
            if location.keys == 0 {
                (location.slot, location.partition) = (Some(slot), Some(partition));
                location.group = group;
            }
            location.keys += 1;
            location.has_family |= has_family;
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
        // A follower may have applied a transaction to only some of its partitions. Only commands
        // whose operations do not depend on each other, such as `MGET`, may see that.
        let is_independent = |call: &Call| {
            matches!(call.procedure(&topology.partitioner), Ok(Some(Procedure::Operations(_))))
        };
        let stale_reads = stale_reads
            && only_reads
            && (!location.spans_partitions || content.calls().all(is_independent));
        PartRequest {
            place,
            content,
            location,
            only_reads,
            stale_reads,
            protocol,
            bulk: Bulk::No,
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
            // The keys of an `MSET` are in one group by chance, and that must not divide its
            // pipeline. A `DEL` stays out, because a full disk refuses a transaction as a whole.
            None => {
                self.location.group.is_none()
                    || (self.writes_partitions_atomically() && !self.content.has_script())
            }
        }
    }

    /// Whether it writes several partitions as one transaction, as `MSET` does and `DEL` does not.
    fn writes_partitions_atomically(&self) -> bool {
        let is_each = |call: &Call| call.command.scope == Scope::PartitionEach;
        let is_each = matches!(&self.content, Content::Call(call) if is_each(call));
        self.location.spans_partitions && !self.only_reads && !is_each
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
        partitioner: &Partitioner,
    ) -> Result<usize, Interrupt> {
        if let Some(reply) = self.rolled_back.as_deref().cloned() {
            submission.services.metrics.runs.inc();
            let outcome = Outcome { is_transaction: true, ..Outcome::default() };
            return Ok(self.set_output(self.answer_of(reply), outcome));
        }

        let allows_bulk = self.bulk == Bulk::Possible;
        let kind = &|| self.content.kind(partitioner);
        let environment = RunEnvironment { submission, scheduling, allows_bulk, kind };
        let mut tx = Tx::new(transaction, &environment);
        let result = self.run_commands(&mut tx, &environment);
        let outcome = tx.outcome;

        let is_declined = matches!(
            result,
            Err(Stop::Interrupted(Interrupt::Slow | Interrupt::Aborted(Abort::Declined)))
        );
        if scheduling == Scheduling::Executor
            && outcome.is_transaction
            && (is_declined || result.is_ok())
        {
            submission.services.declined.record(kind(), is_declined);
        }
        if scheduling == Scheduling::Bulk {
            submission.services.failed_bulk.record(kind(), result.is_err());
        }

        match result {
            Ok(answer)
                if !submission.is_forwarded() || fits_into_message(&answer, self.protocol) =>
            {
                let joint_work = match outcome.is_transaction {
                    true => self.joint_work(transaction, scheduling),
                    false => JointWork::default(),
                };
                let bytes = answer.size_bytes();
                self.output = Some(Output { answer, bytes, outcome, joint_work });
                Ok(bytes)
            }
            Ok(_) | Err(Stop::HandBack) => Err(submission.hand_back()),
            // It would run alone next, for longer than its sender waits. Only scripts and pops have
            // a time limit.
            Err(Stop::Interrupted(Interrupt::Slow))
                if submission.is_forwarded()
                    && scheduling != Scheduling::Executor
                    && !(self.content.has_script() || outcome.is_large_pop) =>
            {
                Err(submission.hand_back())
            }
            Err(Stop::Interrupted(interrupt)) => Err(interrupt),
            Err(Stop::Bulk) => {
                self.bulk = Bulk::Yes;
                Err(Abort::Restart.into())
            }
            Err(Stop::Rollback(mut reply)) => {
                if outcome.has_timed_out {
                    let router = &submission.services.router;
                    let work = self.joint_work(transaction, scheduling);
                    reply = work.report_timeout(router, transaction.fetched_keys(), reply);
                }
                self.rolled_back = Some(reply.into());
                Err(Abort::Restart.into())
            }
            Err(Stop::Reply(_) | Stop::Refused(_) | Stop::Dry(_)) => {
                unreachable!("a command that has rows makes these its reply")
            }
        }
    }

    /// The joint work of the run that has just ended in `transaction`.
    fn joint_work(&self, transaction: &Transaction<'_>, scheduling: Scheduling) -> JointWork {
        // `MGET` and `DEL` are hardly slower across groups, and would tie every cache.
        let is_joint = match &self.content {
            Content::Exec(_) => true,
            Content::Call(call) if call.command.scope == Scope::PartitionEach => false,
            Content::Call(_) | Content::Typed(_) => !self.only_reads,
        };
        let used = transaction.used_partitions();
        let spans_partitions = self.location.spans_partitions
            || used.iter().any(|partition| Some(*partition) != self.location.partition);
        if !is_joint || !spans_partitions {
            return JointWork::default();
        }

        // A key that is declared and not used still decides where the request runs.
        let mut partitions = used.to_vec();
        let partitioner = transaction.partitioner();
        self.content.each_key(&mut |key| partitions.push(partitioner.partition_of(key)));
        JointWork::new(partitions, scheduling == Scheduling::Bulk)
    }

    /// Whether its keys, declared or used in its last run, are in several groups.
    pub(super) fn spans_groups(&self, topology: &Topology) -> bool {
        (self.location.keys > 0 && self.location.group.is_none())
            || self.output.as_ref().is_some_and(|output| output.joint_work.spans_groups(topology))
    }

    fn run_commands(
        &self,
        tx: &mut Tx<'_, '_>,
        environment: &RunEnvironment<'_>,
    ) -> Result<Answer, Stop> {
        let is_call = matches!(self.content, Content::Call(_));
        if environment.scheduling != Scheduling::Executor
            || (!is_call && self.location.spans_partitions)
        {
            tx.begin()?;
        }

        let answer = match &self.content {
            Content::Call(call) => Answer::Value(call.run(tx)?),
            Content::Exec(exec) => Answer::Value(exec.run(tx)?),
            Content::Typed(typed) => Answer::Typed(Ok(tx.with_events("", |tx| typed.run(tx))?)),
        };
        // A bulk script that is undone would hold up its group again. Its sender may lose the
        // reply.
        let may_be_undone = !self.only_reads && environment.scheduling != Scheduling::Bulk;
        match may_be_undone && environment.submission.is_overdue() {
            true => Err(Stop::Rollback(OVERDUE)),
            false => Ok(answer),
        }
    }

    /// Its answer after it was undone with `reply`. A typed request can always be tried again then.
    fn answer_of(&self, reply: Value) -> Answer {
        match (&self.content, reply) {
            (Content::Typed(_), Value::Error(text)) => {
                Answer::Typed(Err(RequestError::TryLater(text.replacen("TRYAGAIN ", "", 1))))
            }
            (_, reply) => Answer::Value(reply),
        }
    }

    /// Keeps the output of a run, and returns about the bytes of its `answer`.
    pub(super) fn set_output(&mut self, answer: Answer, outcome: Outcome) -> usize {
        let joint_work = JointWork::default();
        self.output.insert(Output { bytes: answer.size_bytes(), answer, outcome, joint_work }).bytes
    }

    /// Carries out the effects of its last run, which is committed.
    pub(super) fn committed(&mut self, services: &Services) {
        let Output { outcome, joint_work, .. } =
            self.output.as_mut().expect("what has committed has run");
        services.usage.add(outcome.lookups);
        if outcome.is_transaction {
            services.metrics.committed.inc();
            joint_work.report(&services.router);
        }
        mem::take(&mut outcome.effects).into_iter().for_each(|effect| effect());
    }

    /// The output of its last run.
    pub(super) fn take_output(&mut self) -> Output {
        self.output.take().expect("what has committed has run")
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
