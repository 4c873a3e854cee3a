//! The requests that arrived together: their operations as batches for each partition, and their replies in order.
//!
//! Writes of one partition that follow each other are one batch, and so are reads. The batches of a partition are executed
//! one after the other, so that a read sees the writes before it and none after it; partitions do not wait for each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use flin_groups::requests::{Operations, Requests, Route, Topology};
use flin_resp::commands::{Command, Scope};
use flin_resp::{Protocol, Value};
use flin_state::ids::PartitionId;
use flin_state::operation::{Read, Reply, Write};
use flin_state::slot::{partition_of, partition_of_key, slot_of};

use super::INPUT_BYTES_MIN;
use super::Mode;
use super::commands::{Plan, Procedure};
use super::context::{Client, Context};
use super::errors::{self, CROSSSLOT};
use super::execution::{PendingBatch, execute};
use super::operation::Operation;
use super::pending::{FinishedReply, PendingReply, ReplySource, Results};
use super::reply::value;
use super::transaction::{self, PlannedTransaction, TransactionReply};
use crate::client_memory::MemoryReservation;
use crate::keyspace::Keyspace;
use crate::keyspace::shard_counts::ShardCounts;

/// A batch of writes becomes one log entry; it takes no more writes once it has this many bytes.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The requests of one client that are executed together.
pub(super) struct Pipeline {
    mode: Mode,
    /// The cluster when the pipeline began.
    topology: Arc<Topology>,
    /// The batches of each partition in their order.
    batches: BTreeMap<PartitionId, Vec<PendingBatch>>,
    /// How many operations the batches have.
    operations: usize,
    replies: Vec<PendingReply>,
    reads: usize,
    /// The size of the replies that were in memory.
    read_bytes: usize,
    shard_counts: Arc<ShardCounts>,
}

impl Pipeline {
    pub(super) fn new(mode: Mode, topology: Arc<Topology>, shard_counts: Arc<ShardCounts>) -> Self {
        Pipeline {
            mode,
            topology,
            batches: BTreeMap::new(),
            operations: 0,
            replies: Vec::new(),
            reads: 0,
            read_bytes: 0,
            shard_counts,
        }
    }

    /// The cluster as it was when the pipeline began.
    pub(super) fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// The number of requests.
    pub(super) fn len(&self) -> usize {
        self.replies.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// How many values are read.
    pub(super) fn reads(&self) -> usize {
        self.reads
    }

    /// Whether no other request may follow.
    pub(super) fn is_closed(&self) -> bool {
        matches!(
            self.replies.last().map(|reply| &reply.source),
            Some(ReplySource::Procedure { .. } | ReplySource::Watch { .. })
        )
    }

    /// Appends a reply that is known already.
    pub(super) fn push_reply(&mut self, command: Option<usize>, protocol: Protocol, value: Value) {
        self.replies.push(PendingReply { command, protocol, source: ReplySource::Ready(value) });
    }

    /// Appends a request on keys. `position` is that of the command in the command table, and `stale_reads` whether a follower
    /// may execute it. What `requests` has in memory is read at once.
    pub(super) fn push_request(
        &mut self,
        requests: &impl Requests,
        position: Option<usize>,
        command: &'static Command,
        protocol: Protocol,
        arguments: &[Bytes],
        stale_reads: bool,
    ) {
        let source = self.plan(requests, command, arguments, stale_reads);
        let source = source.unwrap_or_else(ReplySource::Ready);
        self.replies.push(PendingReply { command: position, protocol, source });
    }

    /// Appends a transaction: operations that are executed atomically, unless a watched key has another version now.
    pub(super) fn push_transaction(
        &mut self,
        position: Option<usize>,
        exec: &'static Command,
        protocol: Protocol,
        transaction: PlannedTransaction,
    ) {
        let source = self.plan_transaction(exec, transaction).unwrap_or_else(ReplySource::Ready);
        self.replies.push(PendingReply { command: position, protocol, source });
    }

    fn plan_transaction(
        &mut self,
        command: &'static Command,
        transaction: PlannedTransaction,
    ) -> Result<ReplySource, Value> {
        let PlannedTransaction { operations, replies, mut keys, watched } = transaction;
        keys.extend(watched.iter().map(|(key, _)| key.clone()));
        let slot = self.shared_slot(&keys)?;
        let (Some(partitions), Some(slot)) = (self.partitions(), slot) else {
            // None of its requests is about a key.
            return Err(TransactionReply::collect(replies, Vec::new()));
        };
        let partition = partition_of(slot, partitions);
        let route = self.route(false);
        let first = self.operations;
        let only_reads = operations.iter().all(|operation| matches!(operation, Operation::Read(_)));
        let is_atomic = !(only_reads && watched.is_empty());
        if is_atomic {
            let writes = transaction::writes(operations);
            let write = match watched.is_empty() {
                true => Write::Atomic(writes),
                false => Write::IfUnchanged { marks: watched, writes },
            };
            self.push(partition, route, Operation::Write(write));
        } else {
            // Reads that follow each other are executed on the state of one moment.
            self.reads += operations.len();
            for operation in operations {
                self.push(partition, route, operation);
            }
        }
        let operations = first..self.operations;
        Ok(ReplySource::Transaction { command, slot, operations, is_atomic, replies })
    }

    fn plan(
        &mut self,
        requests: &impl Requests,
        command: &'static Command,
        arguments: &[Bytes],
        stale_reads: bool,
    ) -> Result<ReplySource, Value> {
        let Some(partitions) = self.partitions() else {
            return Err(errors::constant("LOADING this node does not know its cluster yet"));
        };
        let plan = match super::commands::plan(command, arguments, partitions)? {
            // A queue that surely has one shard is like any other key.
            Plan::Procedure(Procedure::Queue(queue))
                if queue.may_be_single() && self.shard_counts.shards(queue.queue()) == Some(1) =>
            {
                match queue.single() {
                    Ok((operation, format)) => {
                        operation.check().map_err(|refusal| errors::refused(refusal, command))?;
                        Plan::One(operation, format)
                    }
                    Err(queue) => Plan::Procedure(Procedure::Queue(*queue)),
                }
            }
            plan => plan,
        };
        let slot = self.slot(command, arguments)?;
        let (route, first) = (self.route(stale_reads), self.operations);
        let (operations, merge) = match plan {
            Plan::One(operation, format) => {
                let slot = slot.expect("a command with one operation has a key");
                let partition = partition_of(slot, partitions);
                self.check_partition(command, arguments, partition)?;
                if let Operation::Read(read) = &operation {
                    if let Some(reply) = self.read_now(requests, partition, read) {
                        return Err(value(reply, format, command));
                    }
                    self.reads += 1;
                }
                let operation = self.push(partition, route, operation);
                return Ok(ReplySource::One { command, slot, operation, format });
            }
            Plan::Procedure(procedure) => {
                if let (Procedure::Blocking(_), Some(slot)) = (&procedure, slot) {
                    let partition = partition_of(slot, partitions);
                    self.check_partition(command, arguments, partition)?;
                }
                return Ok(ReplySource::Procedure { command, stale_reads, procedure });
            }
            Plan::Watch(keys) => {
                let slot = self.shared_slot(&keys)?.expect("WATCH has a key");
                let route = self.route(false);
                for key in &keys {
                    let read = Operation::Read(Read::Mark { key: key.clone() });
                    self.push(partition_of_key(key, partitions), route, read);
                }
                let operations = first..self.operations;
                return Ok(ReplySource::Watch { command, slot, keys, operations });
            }
            Plan::ByPartition(operations, merge) => (operations, merge),
            Plan::Everywhere(operation, merge) => {
                let is_read = matches!(operation, Operation::Read(_));
                let included = (0..partitions).filter(|partition| {
                    !is_read || self.mode == Mode::Proxy || self.leads(*partition)
                });
                let operations = included.map(|p| (PartitionId(p), operation.clone())).collect();
                (operations, merge)
            }
        };
        // Whole partitions are reached from any node.
        let route = if slot.is_none() { Route::LEADER } else { route };
        for (partition, operation) in operations {
            if let Operation::Read(Read::GetMany { keys }) = &operation {
                self.reads += keys.len();
            }
            self.push(partition, route, operation);
        }
        Ok(ReplySource::Merged { command, slot, operations: first..self.operations, merge })
    }

    fn partitions(&self) -> Option<u16> {
        self.topology.cluster.as_ref().map(|cluster| cluster.partitions)
    }

    fn route(&self, stale_reads: bool) -> Route {
        Route { forward: self.mode == Mode::Proxy, stale_reads }
    }

    /// Whether this node led the partition when the pipeline began.
    fn leads(&self, partition: u16) -> bool {
        self.topology.leaders.get(usize::from(partition)).copied().flatten()
            == Some(self.topology.node)
    }

    /// The slot of the first key, if all are in one partition; on port 6384 in one slot.
    fn shared_slot(&self, keys: &[Bytes]) -> Result<Option<u16>, Value> {
        let partitions = self.partitions().unwrap_or(1);
        let place = |key: &Bytes| match (self.mode, slot_of(key)) {
            (Mode::Proxy, slot) => partition_of(slot, partitions).0,
            (Mode::Redirect, slot) => slot,
        };
        let Some(first) = keys.first() else { return Ok(None) };
        let together = keys.iter().all(|key| place(key) == place(first));
        if together { Ok(Some(slot_of(first))) } else { Err(CROSSSLOT) }
    }

    /// The slot of a command's first key; on port 6384 all keys must share it.
    fn slot(&self, command: &Command, arguments: &[Bytes]) -> Result<Option<u16>, Value> {
        let mut keys = command.keys(arguments);
        let Some(first) = keys.next().map(|key| slot_of(key)) else { return Ok(None) };
        if self.mode == Mode::Redirect && keys.any(|key| slot_of(key) != first) {
            return Err(CROSSSLOT);
        }
        Ok(Some(first))
    }

    /// Whether the keys of a command are in `partition`, if they have to be in one.
    fn check_partition(
        &self,
        command: &Command,
        arguments: &[Bytes],
        partition: PartitionId,
    ) -> Result<(), Value> {
        let partitions = self.partitions().unwrap_or(1);
        let together = command.scope != Scope::Partition
            || command.keys(arguments).all(|key| partition_of_key(key, partitions) == partition);
        if together { Ok(()) } else { Err(CROSSSLOT) }
    }

    /// The reply to a read, if the record is in memory and no earlier operation concerns the same partition.
    fn read_now(
        &mut self,
        requests: &impl Requests,
        partition: PartitionId,
        read: &Read,
    ) -> Option<Reply> {
        if self.read_bytes > INPUT_BYTES_MIN || self.batches.contains_key(&partition) {
            return None;
        }
        let reply = requests.read_now(partition, read)?;
        self.read_bytes += reply.value_bytes();
        Some(reply)
    }

    /// Appends an operation to the batches of its partition; returns its number.
    fn push(&mut self, partition: PartitionId, route: Route, operation: Operation) -> usize {
        let number = self.operations;
        self.operations += 1;
        let batches = self.batches.entry(partition).or_default();
        let last = batches.last_mut().filter(|batch| batch.route == route);
        match operation {
            Operation::Write(write) => {
                let (bytes, grows) = (write.size_bytes(), write.grows());
                // Where space is short a write that needs it may be refused; what frees space must not be refused with it.
                let is_apart = self.topology.space_is_short;
                if let Some(batch) = last
                    && let Operations::Writes(writes) = &mut batch.operations
                    && batch.bytes + bytes <= BATCH_BYTES_MAX
                    && (!is_apart || batch.grows == grows)
                {
                    writes.push(write);
                    batch.bytes += bytes;
                    batch.numbers.push(number);
                } else {
                    let operations = Operations::Writes(vec![write]);
                    batches.push(PendingBatch {
                        route,
                        operations,
                        numbers: vec![number],
                        bytes,
                        grows,
                    });
                }
            }
            Operation::Read(read) => {
                if let Some(batch) = last
                    && let Operations::Reads(reads) = &mut batch.operations
                {
                    reads.push(read);
                    batch.numbers.push(number);
                } else {
                    let (operations, numbers) = (Operations::Reads(vec![read]), vec![number]);
                    batches.push(PendingBatch {
                        route,
                        operations,
                        numbers,
                        bytes: 0,
                        grows: false,
                    });
                }
            }
        }
        number
    }

    /// Executes everything and returns the replies in the order of the requests. `reservation` grows with them.
    pub(super) async fn run<R: Requests>(
        self,
        requests: &R,
        reservation: &MemoryReservation,
        client: Client<'_>,
    ) -> impl Iterator<Item = FinishedReply> + use<R> {
        let Pipeline { mode, topology, batches, operations, mut replies, shard_counts, .. } = self;
        let mut results = Results((0..operations).map(|_| None).collect());
        if !batches.is_empty() {
            for (number, result) in execute(requests, reservation, batches).await {
                results.0[number] = Some(result);
            }
        }
        if let Some(last) = replies.last_mut()
            && let ReplySource::Procedure { .. } = last.source
            && let ReplySource::Procedure { command, stale_reads, procedure } =
                std::mem::replace(&mut last.source, ReplySource::Ready(Value::Null))
        {
            let partitions = topology.cluster.as_ref().map_or(1, |cluster| cluster.partitions);
            let keyspace = Keyspace::new(requests, partitions);
            let shard_counts = &shard_counts;
            let topology = &topology;
            let context =
                Context { command, keyspace, client, mode, stale_reads, topology, shard_counts };
            let value = procedure.run(context).await;
            // Its effects are there, so the reply is sent whatever the memory.
            reservation.resize(reservation.bytes() + value.approximate_bytes() as u64);
            last.source = ReplySource::Ready(value);
        }
        replies.into_iter().map(move |PendingReply { command, protocol, source }| {
            let mut watched = Vec::new();
            let value = source.finish(&mut results, &mut watched, mode, &topology);
            FinishedReply { command, protocol, value, watched }
        })
    }
}
