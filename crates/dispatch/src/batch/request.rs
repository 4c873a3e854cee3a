//! A single request in a batch, and how it is run.

use std::{mem, slice};

use bytes::Bytes;
use flin_commands::errors::static_error;
use flin_commands::{
    Call, CommandCategory, Exec, Flag, HandlerStop, Procedure, RunReport, Scheduling, Tx,
};
use flin_data::operation::REPLY_BYTES_MAX;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::Delivery;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::{Protocol, Value};
use futures::FutureExt as _;

use super::environment::RunEnvironment;
use super::joint::JointWork;
use super::location::Location;
use super::reply::ClientReply;
use super::scheduling::{Bulk, Obstacle, next_place};
use super::typed::TypedRequest;
use crate::client_memory::MemoryReservation;
use crate::errors;
use crate::own_writes::OwnWrite;
use crate::transaction::optimistic::Interrupt;
use crate::transaction::submission::Submission;
use crate::working_memory::WaitTime;

const OVERDUE_ERROR: Value =
    static_error("TRYAGAIN the leader could not finish the request in time; nothing was written");

/// A request that accesses keys.
pub(crate) struct LocatedRequest {
    /// The position of the request's reply in the pipeline.
    pub(crate) place: usize,
    pub(crate) content: Content,
    pub(crate) location: Location,
    pub(crate) only_reads: bool,
    /// Whether the request is an [attempt](crate::pipeline::attempts) at a blocking command.
    pub(crate) is_attempt: bool,
    /// Whether a follower may serve the request from stale data.
    pub(super) stale_reads: bool,
    /// The protocol to encode the reply in.
    pub(super) protocol: Protocol,
    pub(super) bulk: Bulk,
    /// The final reply, if the request was rolled back and must not run again.
    rolled_back: Option<Box<Value>>,
    /// The size of the reply for which the request was rolled back, if it runs again once there is
    /// memory.
    pub(super) refused_reply_bytes: Option<usize>,
    /// The time for which the request has waited for working memory, if it has had to wait.
    pub(super) memory_wait: Option<WaitTime>,
    output: Option<RunOutput>,
    /// The total time of the request's runs on this node.
    pub(super) duration_us: u32,
}

/// The content of a request: a single command, a `MULTI` block, or typed operations.
#[derive(Clone)]
pub(crate) enum Content {
    Call(Call),
    Exec(Exec),
    Typed(TypedRequest),
}

/// The output of one run of a request: its reply, and the effects to apply if the run commits.
pub(super) struct RunOutput {
    pub(super) reply: ClientReply,
    /// The approximate size of the reply.
    pub(super) bytes: usize,
    pub(super) report: RunReport,
    /// Whether the run has written or published, so that it must not be repeated.
    pub(super) has_written: bool,
    /// Whether the reply is a [failure](Value::is_failure).
    pub(super) is_failure: bool,
    joint_work: JointWork,
    /// The delivery of the run's messages, once it has committed.
    delivery: Option<Delivery>,
    /// The memory of a large reply, until the reply is charged to its client.
    _memory: Option<Box<MemoryReservation>>,
}

impl Content {
    /// Returns whether the batch charges the reply to its client. The callers of typed operations
    /// build their own replies.
    pub(super) fn is_charged(&self) -> bool {
        !matches!(self, Content::Typed(_))
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call> {
        let (call, exec) = match self {
            Content::Call(call) => (slice::from_ref(call), None),
            Content::Exec(exec) => (&[][..], Some(exec)),
            Content::Typed(_) => (&[][..], None),
        };
        call.iter().chain(exec.into_iter().flat_map(Exec::calls))
    }

    /// Visits the keys that the request watches or names, in their stored form.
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

    /// Returns the keys that [`Content::each_key`] visits.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        self.each_key(&mut |key| keys.push(key.clone()));
        keys
    }

    pub(crate) fn has_script(&self) -> bool {
        self.calls().any(|call| call.command.category == CommandCategory::Scripting)
    }

    /// Returns a hash that is equal for requests of the same kind, such as all calls of one script.
    pub(super) fn kind(&self, partitioner: &Partitioner) -> u64 {
        self.calls().map(|call| call.kind(partitioner)).fold(0, u64::wrapping_add)
    }
}

impl LocatedRequest {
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

        // Commands on queues only enter a batch if they do not wait.
        let is_attempt = matches!(&content, Content::Call(Call { command, .. })
            if command.has(Flag::Blocking) && command.category != CommandCategory::Queue);

        // A follower may have applied a transaction to only some of its partitions. That is only
        // acceptable for commands whose operations are independent of each other, such as `MGET`.
        let is_independent = |call: &Call| {
            matches!(call.procedure(&topology.partitioner), Ok(Some(Procedure::Operations(_))))
        };
        let stale_reads = stale_reads
            && only_reads
            && !is_attempt
            && (!location.spans_partitions || content.calls().all(is_independent));

        LocatedRequest {
            place,
            content,
            location,
            only_reads,
            is_attempt,
            stale_reads,
            protocol,
            bulk: Bulk::No,
            rolled_back: None,
            refused_reply_bytes: None,
            memory_wait: None,
            output: None,
            duration_us: 0,
        }
    }

    /// Returns a copy of the request that has not run yet.
    pub(super) fn duplicate(&self) -> Self {
        let content = self.content.clone();
        LocatedRequest {
            content,
            rolled_back: None,
            refused_reply_bytes: None,
            memory_wait: self.memory_wait.clone(),
            output: None,
            duration_us: 0,
            ..*self
        }
    }

    /// Returns whether the request can run in the same step as `first`.
    pub(super) fn can_share_step(&self, first: &LocatedRequest) -> bool {
        match first.location.group {
            Some(_) => {
                (self.location.group, self.stale_reads) == (first.location.group, first.stale_reads)
            }
            // An `MSET` may have all its keys in one group by chance, and that must not split up a
            // pipeline of `MSET`s.
            None => {
                let Location { group, spans_partitions, .. } = self.location;
                let is_plain_write = !self.only_reads && !self.content.has_script();
                !self.guards_later_requests()
                    && (group.is_none() || (spans_partitions && is_plain_write))
            }
        }
    }

    /// Returns whether the request is `WATCH`.
    pub(crate) fn is_watch(&self) -> bool {
        matches!(&self.content, Content::Call(call) if call.is_watch())
    }

    /// Returns whether later requests must wait for this one even if their client has not asked
    /// for an order across groups.
    pub(super) fn guards_later_requests(&self) -> bool {
        self.is_attempt || self.is_watch()
    }

    /// Returns whether the request counts as a transaction, as far as that can be known without
    /// running it.
    pub(super) fn may_be_transaction(&self) -> bool {
        self.location.group.is_none()
            || self.content.has_script()
            || (self.location.spans_partitions && !self.only_reads)
    }

    /// Runs the request once, and returns the approximate size of its reply.
    pub(super) fn run(
        &mut self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
        submission: &Submission,
        partitioner: &Partitioner,
    ) -> Result<usize, Interrupt> {
        // A request that was rolled back does not run again. It only returns its saved reply.
        if let Some(reply) = self.rolled_back.as_deref().cloned() {
            submission.services.metrics.runs.inc();
            let report = RunReport { is_transaction: true, ..RunReport::default() };
            return Ok(self.set_output(self.rollback_reply(reply), report));
        }

        let allows_bulk = self.bulk == Bulk::Possible;
        let place = self.place;
        let kind = &|| self.content.kind(partitioner);
        let environment = RunEnvironment { submission, scheduling, allows_bulk, kind, place };

        // A shared commit merges the writes of several clients, so no change belongs to just one.
        let counts_writes = !self.only_reads && !transaction.is_shared;
        let own_writes = submission.own_writes.as_ref().filter(|_| counts_writes);
        transaction.accesses = own_writes.map(|_| Vec::new());

        // Free the reply of an earlier run before the next one is built.
        self.output = None;

        let earlier_writes = transaction.writes();
        let held_bytes = transaction.held_bytes();
        let mut tx = Tx::new(transaction, &environment);
        tx.is_attempt = self.is_attempt;
        let mut result = self.run_commands(&mut tx, &environment);
        let mut report = tx.report;

        if let Some((own_writes, accesses)) = own_writes.cloned().zip(transaction.accesses.take()) {
            let writes = OwnWrite::count_all(self.content.keys(), accesses);
            report.effects.push(Box::new(move || own_writes.add(writes)));
        }

        // Update the backoffs, so that later requests of this kind can skip attempts that are
        // likely to fail.
        let is_declined =
            matches!(result, Err(HandlerStop::Slow | HandlerStop::Aborted(Abort::Declined)));
        if scheduling == Scheduling::Executor
            && report.is_transaction
            && (is_declined || result.is_ok())
        {
            submission.services.declined.record(kind(), is_declined);
        }
        if scheduling == Scheduling::Bulk {
            submission.services.failed_bulk.record(kind(), result.is_err());
        }

        // A reply is sent regardless of the memory limit once its request has committed, so it must
        // get its memory now.
        let bytes = result.as_ref().map_or(0, ClientReply::size_bytes);
        let mut memory = None;
        if (!self.only_reads || scheduling == Scheduling::SharedCommit)
            && !submission.has_reply_memory()
        {
            let will_wait = self.content.is_charged();
            match submission.services.memory.reserve_reply(bytes as u64, will_wait) {
                Ok(reserved) => memory = reserved.map(Box::new),
                Err(exhausted) => {
                    self.refused_reply_bytes = will_wait.then_some(bytes);
                    result = Err(HandlerStop::Rollback(errors::exhausted(exhausted)));
                }
            }
        }
        transaction.set_held_bytes(held_bytes + bytes);

        let obstacle = match result {
            Ok(reply) if !submission.is_forwarded() || fits_into_message(&reply, self.protocol) => {
                let joint_work = match report.is_transaction {
                    true => self.joint_work(transaction, scheduling),
                    false => JointWork::default(),
                };
                let has_written =
                    transaction.writes() > earlier_writes || !report.publications.is_empty();
                // A script can return any error, including one that looks like a failure.
                let is_failure = reply.is_failure() && !self.content.has_script();
                self.output = Some(RunOutput {
                    reply,
                    bytes,
                    report,
                    has_written,
                    is_failure,
                    joint_work,
                    delivery: None,
                    _memory: memory,
                });
                return Ok(bytes);
            }
            Ok(_) | Err(HandlerStop::NeedsOrigin) => Obstacle::NeedsOrigin,
            Err(HandlerStop::NeedsBulk) => Obstacle::NeedsBulk,
            Err(HandlerStop::Slow) => {
                Obstacle::Slow { has_time_limit: self.content.has_script() || report.is_large_pop }
            }
            Err(HandlerStop::Aborted(Abort::Declined)) => Obstacle::Declined,
            Err(HandlerStop::Aborted(abort)) => return Err(abort.into()),
            Err(HandlerStop::Rollback(mut reply)) => {
                if report.has_timed_out {
                    let keys = transaction.fetched_keys();
                    let work = self.joint_work(transaction, scheduling);
                    reply = work.report_timeout(submission, &self.content, keys, reply);
                }

                self.rolled_back = Some(reply.into());
                return Err(Abort::Restart.into());
            }
            Err(
                HandlerStop::Reply(_)
                | HandlerStop::Refused(_)
                | HandlerStop::NeedsProcedure(_)
                | HandlerStop::NeedsRows,
            ) => {
                unreachable!("a command that has its rows turns these outcomes into a reply")
            }
        };

        let place = next_place(obstacle, scheduling, submission.is_forwarded());
        Err(self.move_to(place, submission))
    }

    /// Returns the joint work of the run that has just finished in `transaction`.
    fn joint_work(&self, transaction: &Transaction<'_>, scheduling: Scheduling) -> JointWork {
        // Counting `MGET` and `DEL` would tie the partitions of every cache together.
        let is_joint = match &self.content {
            Content::Exec(_) => true,
            Content::Call(call) if call.only_deletes() => false,
            Content::Call(_) | Content::Typed(_) => !self.only_reads,
        };

        let used = transaction.used_partitions();
        let spans_partitions = self.location.spans_partitions
            || used.iter().any(|partition| Some(*partition) != self.location.partition);
        if !is_joint || !spans_partitions {
            return JointWork::default();
        }

        // Include the declared keys, because they determine where the request runs even if it never
        // uses them.
        let mut partitions = used.to_vec();
        let partitioner = transaction.partitioner();
        self.content.each_key(&mut |key| partitions.push(partitioner.partition_of(key)));
        JointWork::new(partitions, scheduling == Scheduling::Bulk)
    }

    /// Returns whether the keys that the request declares, or used in its latest run, belong to
    /// more than one Raft group.
    pub(super) fn spans_groups(&self, topology: &Topology) -> bool {
        (self.location.keys > 0 && self.location.group.is_none())
            || self.output.as_ref().is_some_and(|output| output.joint_work.spans_groups(topology))
    }

    fn run_commands(
        &self,
        tx: &mut Tx<'_, '_>,
        environment: &RunEnvironment<'_>,
    ) -> Result<ClientReply, HandlerStop> {
        // A command begins its own transaction if it needs one.
        let is_single_action = match &self.content {
            Content::Call(_) => true,
            Content::Exec(_) => false,
            Content::Typed(typed) => typed.only_reads_versions(),
        };
        if environment.scheduling != Scheduling::Executor
            || (!is_single_action && self.location.spans_partitions)
        {
            tx.begin()?;
        }

        let reply = match &self.content {
            Content::Call(call) => ClientReply::Value(call.run(tx)?),
            Content::Exec(exec) => ClientReply::Value(exec.run(tx)?),
            Content::Typed(typed) => {
                ClientReply::Typed(Ok(tx.with_events("", |tx| typed.run(tx))?))
            }
        };

        // Roll back an overdue write before its sender times out. Bulk scripts are exempt, because
        // a retry would block their Raft group again. Their sender may lose the reply as a result.
        let may_roll_back = !self.only_reads && environment.scheduling != Scheduling::Bulk;
        match may_roll_back && environment.submission.is_overdue() {
            true => Err(HandlerStop::Rollback(OVERDUE_ERROR)),
            false => Ok(reply),
        }
    }

    /// Returns the client's reply for a request that was rolled back with `reply`. For a typed
    /// request, the error is always retryable.
    fn rollback_reply(&self, reply: Value) -> ClientReply {
        match (&self.content, reply) {
            (Content::Typed(_), Value::Error(text)) => {
                ClientReply::Typed(Err(RequestError::TryLater(text.replacen("TRYAGAIN ", "", 1))))
            }
            (_, reply) => ClientReply::Value(reply),
        }
    }

    /// Stores the output of a run that has changed nothing, and returns the size of `reply`.
    pub(super) fn set_output(&mut self, reply: ClientReply, report: RunReport) -> usize {
        let output = RunOutput {
            bytes: reply.size_bytes(),
            has_written: false,
            is_failure: reply.is_failure(),
            joint_work: JointWork::default(),
            delivery: None,
            _memory: None,
            reply,
            report,
        };
        self.output.insert(output).bytes
    }

    /// Returns the output of the request's latest run.
    pub(super) fn output(&self) -> &RunOutput {
        self.output.as_ref().expect("the request has run")
    }

    /// Applies the effects of the request's latest run, which has committed.
    pub(super) fn committed(&mut self, submission: &Submission) {
        let services = &submission.services;
        let RunOutput { report, joint_work, delivery, .. } =
            self.output.as_mut().expect("a committed request has run");

        services.usage.add(report.lookups);
        if report.is_transaction {
            services.metrics.committed.inc();
            joint_work.report(submission, &[&self.content]);
        }

        mem::take(&mut report.effects).into_iter().for_each(|effect| effect());

        if !report.publications.is_empty() {
            let delivery = delivery.insert(services.messages.delivered().shared());
            for partition in joint_work.partitions_or(&self.location.partition) {
                services.router.set_delivery(*partition, delivery.clone());
            }
        }
    }

    /// Adds the deliveries that must end before the client gets the reply in `output`.
    pub(super) fn add_deliveries(
        &self,
        output: &mut RunOutput,
        submission: &Submission,
        deliveries: &mut Vec<Delivery>,
    ) {
        // The request's own messages arrive after this node's earlier ones.
        if let Some(own) = output.delivery.take() {
            *deliveries = vec![own];
            return;
        }

        for partition in output.joint_work.partitions_or(&self.location.partition) {
            deliveries.extend(submission.services.router.pending_delivery(*partition));
        }
    }

    /// Takes the output of the request's latest run.
    pub(super) fn take_output(&mut self) -> RunOutput {
        self.output.take().expect("a committed request has run")
    }
}

/// Returns whether `reply` is small enough to be sent to another node. This has to be known before
/// the request commits.
fn fits_into_message(reply: &ClientReply, protocol: Protocol) -> bool {
    // The reply is only encoded if its upper bound is not enough.
    let bytes_max = REPLY_BYTES_MAX + (1 << 20);
    reply.size_bytes() <= bytes_max || reply.to_bytes(protocol).len() <= bytes_max
}
