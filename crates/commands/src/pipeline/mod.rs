//! The requests that arrived together: their operations as [batches], and their replies in order.

mod batches;
mod execute;
mod keys;
mod pending;
mod run;

use std::sync::Arc;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{PREPARE_BYTES_MAX, Read, Reply};
use flin_data::slot::{partition_of, partition_of_key, slot_of};
use flin_groups::routing::requests::{RequestError, Requests, Route, Topology};
use flin_resp::commands::{Command, Scope};
use flin_resp::{Protocol, Value};
use flin_storage::ids::PartitionId;
use futures::future::BoxFuture;

pub use self::pending::FinishedReply;

use self::batches::Batches;
use self::pending::{BlindWrites, PendingReply, ReplySource};
use crate::errors::{self, CROSSSLOT};
use crate::operation::Operation;
use crate::redis::databases::DatabaseCommand;
use crate::redis::multi_read::MultiRead;
use crate::redis::{Plan, Procedure, in_database};
use crate::reply::value;
use crate::transaction::exec::StepReply;
use crate::transaction::request::{Content, TransactionRequest};
use crate::transaction::{Call, Exec};
use crate::usage::{Lookups, now_s};
use crate::{Mode, Services};

/// So many bytes of replies are read from memory at once, for which nothing is reserved.
const READ_NOW_BYTES_MAX: usize = 16 << 10;

/// The most transactions of a pipeline: those of other clients wait for them.
const TRANSACTIONS_MAX: usize = 256;

/// The requests of one client that are executed together.
pub struct Pipeline {
    mode: Mode,
    /// The cluster when the pipeline began.
    topology: Arc<Topology>,
    batches: Batches,
    replies: Vec<PendingReply>,
    reads: usize,
    /// The size of the replies that were in memory.
    read_bytes: usize,
    /// How many requests are transactions. Only others of these can follow them.
    transactions: usize,
    services: Arc<Services>,
    began_s: u32,
    /// Those of the reads from memory.
    lookups: Lookups,
}

/// A request on keys.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The command.
    pub command: &'static Command,
    /// As the client has sent them, the name first.
    pub arguments: &'a [Bytes],
    /// The selected database.
    pub database: Database,
    /// Whether a follower may execute it.
    pub stale_reads: bool,
}

impl Pipeline {
    /// An empty pipeline.
    pub fn new(mode: Mode, topology: Arc<Topology>, services: Arc<Services>) -> Self {
        Pipeline {
            mode,
            topology,
            batches: Batches::default(),
            replies: Vec::new(),
            reads: 0,
            read_bytes: 0,
            transactions: 0,
            lookups: Lookups::default(),
            began_s: now_s(&*services.clock),
            services,
        }
    }

    /// The cluster as it was when the pipeline began.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// The number of requests.
    pub fn len(&self) -> usize {
        self.replies.len()
    }

    /// Whether it has no request.
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// How many values are read.
    pub fn reads(&self) -> usize {
        self.reads
    }

    /// Whether no other request may follow.
    pub fn is_closed(&self) -> bool {
        self.transactions >= TRANSACTIONS_MAX
            || matches!(
                self.replies.last().map(|reply| &reply.source),
                Some(
                    ReplySource::Procedure { .. }
                        | ReplySource::Future(_)
                        | ReplySource::Watch { .. }
                )
            )
    }

    /// Appends a reply that is known already.
    pub fn push_reply(&mut self, command: Option<usize>, protocol: Protocol, value: Value) {
        self.replies.push(PendingReply { command, protocol, source: ReplySource::Ready(value) });
    }

    /// Appends a request on keys; returns false if it has to wait for the next pipeline. `position` is that of the command in the
    /// command table. What `requests` has in memory is read at once.
    pub fn push_request(
        &mut self,
        requests: &impl Requests,
        position: Option<usize>,
        protocol: Protocol,
        request: Request<'_>,
    ) -> bool {
        let source = match self.plan(request) {
            Ok(plan) if self.transactions > 0 && !self.is_transaction(request, &plan) => {
                return false;
            }
            Ok(plan) => self.push_plan(requests, protocol, request, plan),
            Err(error) => Err(error),
        };
        self.replies.push(PendingReply {
            command: position,
            protocol,
            source: source.unwrap_or_else(ReplySource::Ready),
        });
        true
    }

    /// Appends a command of the node, which begins after everything before it.
    pub fn push_future(
        &mut self,
        position: Option<usize>,
        protocol: Protocol,
        reply: BoxFuture<'static, Value>,
    ) {
        self.replies.push(PendingReply {
            command: position,
            protocol,
            source: ReplySource::Future(reply),
        });
    }

    /// Appends INFO: the `sections` of the node, then that of the keyspace.
    pub fn push_info(
        &mut self,
        position: Option<usize>,
        command: &'static Command,
        protocol: Protocol,
        sections: Bytes,
    ) {
        let procedure = Procedure::Database(DatabaseCommand::Info(sections));
        let source = ReplySource::Procedure { command, stale_reads: false, procedure };
        self.replies.push(PendingReply { command: position, protocol, source });
    }

    /// Appends EXEC.
    pub fn push_exec(
        &mut self,
        position: Option<usize>,
        command: &'static Command,
        protocol: Protocol,
        exec: Exec,
    ) {
        let source = self.plan_exec(command, protocol, exec).unwrap_or_else(ReplySource::Ready);
        self.replies.push(PendingReply { command: position, protocol, source });
    }

    fn plan_exec(
        &mut self,
        command: &'static Command,
        protocol: Protocol,
        exec: Exec,
    ) -> Result<ReplySource, Value> {
        let (keys, partitions) = (exec.keys(), self.partitions().unwrap_or(1));
        let slot = self.slot(keys.iter())?;
        let partition = partition_of(slot.unwrap_or(0), partitions);
        let is_one_partition =
            keys.iter().all(|key| partition_of_key(key, partitions) == partition);
        let operations =
            if is_one_partition && self.transactions == 0 { exec.operations() } else { None };
        let Some((operations, replies)) = operations else {
            return self.push_transaction(Content::Exec(exec), protocol, None);
        };
        let Some(slot) = slot else {
            return Err(StepReply::collect(replies, Vec::new(), &mut Lookups::default()));
        };
        for call in exec.calls() {
            call.keys().for_each(|key| self.services.usage.touch(call.command, &key, self.began_s));
        }
        let (route, first) = (self.route(false), self.batches.count);
        let only_reads = operations.iter().all(|operation| matches!(operation, Operation::Read(_)));
        let is_atomic = !(only_reads && exec.watched.is_empty());
        if is_atomic {
            let write = exec.into_write(operations);
            if write.size_bytes() > PREPARE_BYTES_MAX {
                return Err(errors::constant(
                    "ERR the transaction writes more than 64 MiB to one partition, use smaller ones",
                ));
            }
            self.push(partition, route, Operation::Write(write));
        } else {
            // Reads that follow each other are executed on the state of one moment.
            self.reads += operations.len();
            for operation in operations {
                self.push(partition, route, operation);
            }
        }
        let operations = first..self.batches.count;
        Ok(ReplySource::Transaction { command, slot, operations, is_atomic, replies })
    }

    fn push_transaction(
        &mut self,
        content: Content,
        protocol: Protocol,
        blind: Option<BlindWrites>,
    ) -> Result<ReplySource, Value> {
        let request = TransactionRequest::new(content, protocol);
        let keys = &request.keys;
        // Any node could do it. But a client that knows the cluster is told where the keys are.
        if let (Mode::Redirect, Some(slot), Some(partitions)) =
            (self.mode, self.slot(keys.iter())?, self.partitions())
            && let Some(leader @ Some(_)) =
                self.topology.leaders.get(usize::from(partition_of(slot, partitions).0)).copied()
            && leader != Some(self.topology.node)
        {
            return Err(errors::failed(
                &RequestError::NotLeader { leader },
                true,
                Some(slot),
                self.mode,
                &self.topology,
            ));
        }
        self.transactions += 1;
        Ok(ReplySource::Atomic(request, blind))
    }

    fn plan(&self, request: Request<'_>) -> Result<Plan, Value> {
        let Request { command, arguments, database, .. } = request;
        let Some(partitions) = self.partitions() else {
            return Err(errors::LOADING);
        };
        Ok(
            match crate::redis::plan(
                command,
                &in_database(command, arguments, database),
                partitions,
                database,
            )? {
                // A queue that surely has one shard is like any other key.
                Plan::Procedure(Procedure::Queue(queue))
                    if queue.may_be_single()
                        && self.services.shard_counts.shards(queue.queue()) == Some(1) =>
                {
                    match queue.single() {
                        Ok((operation, format)) => {
                            operation
                                .check()
                                .map_err(|refusal| errors::refused(refusal, command))?;
                            Plan::One(operation, format)
                        }
                        Err(queue) => Plan::Procedure(Procedure::Queue(*queue)),
                    }
                }
                Plan::ByPartition(operations, merge)
                    if self.is_multi_partition(request, &operations)
                        && operations.iter().all(|(_, it)| matches!(it, Operation::Read(_))) =>
                {
                    let read = |(partition, operation)| match operation {
                        Operation::Read(read) => Some((partition, read)),
                        Operation::Write(_) => None,
                    };
                    let reads = operations.into_iter().filter_map(read).collect();
                    Plan::Procedure(Procedure::MultiRead(MultiRead { reads, merge }))
                }
                plan => plan,
            },
        )
    }

    /// Whether the `operations` of a request are in several partitions, and have to be atomic.
    fn is_multi_partition(
        &self,
        request: Request<'_>,
        operations: &[(PartitionId, Operation)],
    ) -> bool {
        operations.len() > 1 && request.command.scope == Scope::Partition && !request.stale_reads
    }

    fn is_transaction(&self, request: Request<'_>, plan: &Plan) -> bool {
        match plan {
            Plan::ByPartition(operations, _) => self.is_multi_partition(request, operations),
            plan => matches!(plan, Plan::Atomic(_) | Plan::Script),
        }
    }

    fn push_plan(
        &mut self,
        requests: &impl Requests,
        protocol: Protocol,
        request: Request<'_>,
        plan: Plan,
    ) -> Result<ReplySource, Value> {
        let Request { command, arguments, database, stale_reads } = request;
        let partitions = self.partitions().unwrap_or(1);
        let touch = |key: &&Bytes| self.services.usage.touch(command, key, self.began_s);
        let slot =
            self.slot(command.keys(&in_database(command, arguments, database)).inspect(touch))?;
        let (route, first) = (self.route(stale_reads), self.batches.count);
        let (operations, merge) = match plan {
            Plan::One(operation, format) => {
                let slot = slot.expect("a command with one operation has a key");
                let partition = partition_of(slot, partitions);
                if let Operation::Read(read) = &operation {
                    if let Some(reply) = self.read_now(requests, partition, read) {
                        let reply = value(reply, format, command);
                        self.lookups.count(command, &reply);
                        return Err(reply);
                    }
                    self.reads += 1;
                }
                let operation = self.push(partition, route, operation);
                return Ok(ReplySource::One { command, slot, operation, format });
            }
            Plan::ByPartition(operations, merge)
                if !self.is_multi_partition(request, &operations) =>
            {
                (operations, merge)
            }
            // It is planned again each time that it runs, which may be on another node.
            Plan::Atomic(_) | Plan::Script | Plan::ByPartition(..) => {
                let call = Call { command, database, arguments: arguments.to_vec() };
                let blind = BlindWrites::of(command, plan);
                return self.push_transaction(Content::Call(call), protocol, blind);
            }
            Plan::Procedure(procedure) => {
                return Ok(ReplySource::Procedure { command, stale_reads, procedure });
            }
            Plan::Watch(keys) => {
                let slot = slot.expect("WATCH has a key");
                let route = self.route(false);
                for key in &keys {
                    let read = Operation::Read(Read::Mark { key: key.clone() });
                    self.push(partition_of_key(key, partitions), route, read);
                }
                let operations = first..self.batches.count;
                return Ok(ReplySource::Watch { command, slot, keys, operations });
            }
        };
        for (partition, operation) in operations {
            if let Operation::Read(Read::GetMany { keys }) = &operation {
                self.reads += keys.len();
            }
            self.push(partition, route, operation);
        }
        Ok(ReplySource::Merged { command, slot, operations: first..self.batches.count, merge })
    }

    fn partitions(&self) -> Option<u16> {
        self.topology.cluster.as_ref().map(|cluster| cluster.partitions)
    }

    fn route(&self, stale_reads: bool) -> Route {
        Route { forward: self.mode == Mode::Proxy, stale_reads }
    }

    /// The slot of the first key; on port 6384 all keys must share it. It goes through all `keys`.
    fn slot(&self, mut keys: impl Iterator<Item = impl AsRef<[u8]>>) -> Result<Option<u16>, Value> {
        let Some(first) = keys.next().map(|key| slot_of(key.as_ref())) else { return Ok(None) };
        let apart =
            keys.filter(|key| self.mode == Mode::Redirect && slot_of(key.as_ref()) != first);
        if apart.count() > 0 {
            return Err(CROSSSLOT);
        }
        Ok(Some(first))
    }

    /// The reply to a read, if the record is in memory and no earlier operation concerns the same partition.
    fn read_now(
        &mut self,
        requests: &impl Requests,
        partition: PartitionId,
        read: &Read,
    ) -> Option<Reply> {
        if self.read_bytes > READ_NOW_BYTES_MAX || self.batches.may_use(partition) {
            return None;
        }
        let reply = requests.read_now(partition, read)?;
        self.read_bytes += reply.value_bytes();
        Some(reply)
    }

    /// Appends an operation to the batches; returns its number.
    fn push(&mut self, partition: PartitionId, route: Route, operation: Operation) -> usize {
        self.batches.push(&self.topology, partition, route, operation)
    }
}
