//! Runs a read-only transaction on a point-in-time snapshot.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use flin_storage::engine::{self, EngineError, Reader};
use flin_storage::ids::{PartitionId, Timestamp};

use crate::apply::MeteredReader;
use crate::apply::meter::STEP_BYTES;
use crate::limits::COMMAND_BYTES_MAX;
use crate::operation::{Read, Write};
use crate::partitioner::Partitioner;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::memory::{MemoryBudget, Packing, ReplyMemory, only_searches};
use crate::transaction::operation::TransactionRead;
use crate::transaction::remote::{Abort, Source};
use crate::transaction::scope::{Call, OPERATION_STEPS, Scope, Slice, Transaction};

/// A callback that executes a read of a partition on the given rows. It returns `None` if only an
/// executor can answer the read.
type ReadRows<'a> =
    dyn FnMut(&dyn Reader, PartitionId, &Read) -> engine::Result<Option<Reply>> + 'a;

struct OnSnapshot<'a, 'r> {
    reader: MeteredReader<'a>,
    read: &'a mut ReadRows<'r>,
    partitioner: &'a Partitioner,
    slice: Slice,
    budget: Option<&'a dyn MemoryBudget>,
    read_bytes: usize,
    failure: Option<EngineError>,
}

/// Runs `body` as a transaction at the time `now`. `read` executes the transaction's reads on
/// `snapshot`. Writes are [declined](Abort::Declined), and so is a transaction that exceeds
/// `slice`.
///
/// # Errors
/// Returns any error from `read`.
pub fn run_on_snapshot(
    snapshot: &dyn Reader,
    partitioner: &Partitioner,
    now: Timestamp,
    slice: Slice,
    budget: Option<&Arc<dyn MemoryBudget>>,
    read: &mut ReadRows<'_>,
    body: impl FnOnce(&mut Transaction<'_>) -> Result<(), Abort>,
) -> engine::Result<Result<(), Abort>> {
    let mut scope = OnSnapshot {
        reader: MeteredReader::new(snapshot),
        read,
        partitioner,
        slice,
        budget: budget.map(Arc::as_ref),
        read_bytes: 0,
        failure: None,
    };
    let result = {
        let mut transaction =
            Transaction::new(&mut scope, &NoSource, Cow::Borrowed(partitioner), now);
        transaction.budget = budget.cloned();
        body(&mut transaction)
    };
    scope.failure.map_or(Ok(result), Err)
}

impl Scope for OnSnapshot<'_, '_> {
    fn write(
        &mut self,
        _: PartitionId,
        _: &[Bytes],
        _: Write,
        _: Call<'_>,
    ) -> Result<Reply, Abort> {
        Err(Abort::Declined)
    }

    fn read(&mut self, partition: PartitionId, read: Read, call: Call<'_>) -> Result<Reply, Abort> {
        self.read_committed(partition, read, call)
    }

    fn read_committed(
        &mut self,
        partition: PartitionId,
        read: Read,
        _: Call<'_>,
    ) -> Result<Reply, Abort> {
        let result = match self.budget {
            Some(budget) if !only_searches(&read) => {
                let memory = ReplyMemory::new(budget, Packing::of_read(&read));
                let reader = MeteredReader::reserving(&self.reader, memory);
                let result = (self.read)(&reader, partition, &read);
                budget.reserve(0)?;
                result
            }
            None if self.read_bytes > COMMAND_BYTES_MAX => return Ok(Refusal::ReplyTooLarge.into()),
            _ => (self.read)(&self.reader, partition, &read),
        };
        self.spend(OPERATION_STEPS)?;

        let reply = match result {
            Ok(reply) => reply.ok_or(Abort::Unavailable)?,
            Err(error) => {
                self.failure = Some(error);
                return Err(Abort::Unavailable);
            }
        };
        let bytes = reply.value_bytes();
        self.read_bytes += bytes;
        self.spend(bytes / STEP_BYTES).map(|()| reply)
    }

    fn begin_slice(&mut self, _: Slice) {
        self.reader.limit(self.slice.steps());
    }

    fn spend(&mut self, steps: usize) -> Result<(), Abort> {
        self.reader.count(steps);
        if self.reader.is_exceeded() { Err(Abort::Declined) } else { Ok(()) }
    }

    fn has_used(&self, _: &[u8]) -> bool {
        false
    }

    fn used_keys(&self, _: PartitionId) -> Vec<Bytes> {
        Vec::new()
    }

    fn has_expiring_fields(&mut self, key: &Bytes, call: Call<'_>) -> Result<bool, Abort> {
        let read = TransactionRead::Rows { key: key.clone(), fetch: Fetch::Record };
        let partition = self.partitioner.partition_of(key);
        let rows = Rows::from_reply(self.read(partition, Read::Transaction(read), call)?);
        let record = rows.ok_or(Abort::Declined)?.record;
        Ok(record.is_some_and(|record| record.field_expiries().is_some()))
    }
}

struct NoSource;

impl Source for NoSource {
    fn fetch(&self, _: &Bytes, _: Fetch) -> Result<Rows, Abort> {
        Err(Abort::Unavailable)
    }

    fn read(&self, _: PartitionId, _: Read) -> Result<Reply, Abort> {
        Err(Abort::Unavailable)
    }
}
