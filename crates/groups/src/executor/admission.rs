//! What a leader checks before it executes an operation: memory, disk space, and blocked clients.

use std::slice;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{PREPARE_BYTES_MAX, Write};
use flin_data::transaction::{Abort, Admission, TransactionWrite};
use flin_storage::ids::{GroupId, PartitionId};

use super::Executor;
use crate::eviction_policy::CACHE_IS_FULL;
use crate::routing::requests::RequestError;

/// A removed row takes about 512 bytes until the engine has it, and the budget of large writes is a
/// thirty-second of the memory. So a request that removes a row for so many bytes of that budget
/// takes all memory.
const BUDGET_BYTES_PER_REMOVED_ROW: u64 = 512 / 32;

/// The most bytes that one request writes, with room for their framing.
const WRITE_BYTES_MAX: usize = PREPARE_BYTES_MAX + (512 << 10);

/// Admits the operations of the requests of one job.
pub(super) struct JobAdmission<'a> {
    executor: &'a Executor,
    group: GroupId,
    is_cache_full: bool,
    /// What the running request has done so far.
    request: RequestUsage,
    /// The keys with blocked clients that earlier requests have pushed to. Those of transactions
    /// do not count (ADR 38).
    pushes: Vec<(PartitionId, Bytes)>,
}

#[derive(Default)]
struct RequestUsage {
    /// Its writes; those of a transaction count as one.
    writes: u64,
    write_bytes: usize,
    removed_rows: u64,
    pushes: Vec<(PartitionId, Bytes)>,
    stop: Option<Stop>,
}

/// Why a request was stopped.
pub(super) enum Stop {
    Refused(RequestError),
    /// It would overtake clients that are blocked at a key to which the job has pushed.
    Yield,
}

impl<'a> JobAdmission<'a> {
    pub(super) fn new(executor: &'a Executor, group: GroupId, is_cache_full: bool) -> Self {
        let (request, pushes) = Default::default();
        JobAdmission { executor, group, is_cache_full, request, pushes }
    }

    /// Ends a request that has run, and returns the number of its writes.
    pub(super) fn accept(&mut self) -> u64 {
        let RequestUsage { writes, pushes, .. } = std::mem::take(&mut self.request);
        self.pushes.extend(pushes);
        writes
    }

    /// Ends a request that was undone, and returns why if it was stopped here.
    pub(super) fn discard(&mut self) -> Option<Stop> {
        std::mem::take(&mut self.request).stop
    }

    /// The keys whose blocked clients the job has to wait for.
    pub(super) fn into_awaited(self) -> Vec<(PartitionId, Bytes)> {
        self.pushes
    }

    /// Refuses the running request if it exceeds a limit with `write`.
    fn check(&self, write: &Write) -> Result<(), RequestError> {
        // Its entry would fit into no message between nodes.
        if self.request.write_bytes > WRITE_BYTES_MAX {
            return Err(too_large());
        }
        self.executor.check_removals(self.request.removed_rows)?;
        self.executor.check_space(self.group, self.is_cache_full, slice::from_ref(write))
    }

    fn stop(&mut self, stop: Stop) -> Abort {
        self.request.stop = Some(stop);
        Abort::Unavailable
    }
}

impl Admission for JobAdmission<'_> {
    fn admit_keys(&mut self, keys: &[Bytes], write: Option<&Write>) -> Result<(), Abort> {
        if self.pushes.is_empty() {
            return Ok(());
        }

        // Another push takes nothing away from the blocked clients.
        let mut filled = Vec::new();
        if let Some(write) = write {
            write.each_filled(&mut |key, _| filled.push(key.clone()));
        }
        match self.pushes.iter().any(|(_, key)| keys.contains(key) && !filled.contains(key)) {
            true => Err(self.stop(Stop::Yield)),
            false => Ok(()),
        }
    }

    fn admit_write(
        &mut self,
        partition: PartitionId,
        write: &Write,
        removed_rows: u64,
        is_sliced: bool,
    ) -> Result<(), Abort> {
        self.request.writes = if is_sliced { 1 } else { self.request.writes + 1 };
        self.request.write_bytes += write.size_bytes();
        self.request.removed_rows += removed_rows;
        self.check(write).map_err(|error| self.stop(Stop::Refused(error)))?;

        let queues = &self.executor.worker.wait_queues;
        if queues.is_used() && !is_sliced {
            write.each_filled(&mut |key, _| {
                let push = (partition, key.clone());
                if !self.pushes.contains(&push) && queues.has_waiters(partition, key) {
                    self.request.pushes.push(push);
                }
            });
        }
        Ok(())
    }
}

/// Whether a full cache refuses `write`. It still takes a restore, and what nodes store for
/// themselves, such as scripts and users.
fn adds_to_cache(write: &Write) -> bool {
    let is_of_client = |key: &Bytes| Database::of(key) != Database::SYSTEM;
    write.grows()
        && match write {
            Write::Restore { .. } => false,
            Write::Transaction { write: TransactionWrite::Prepare(share), .. } => {
                share.changes.iter().any(|it| it.record.is_some() && is_of_client(&it.key))
            }
            Write::Transaction { .. } => true,
            write => write.keys().iter().any(is_of_client),
        }
}

pub(super) fn too_large() -> RequestError {
    let mib = PREPARE_BYTES_MAX >> 20;
    RequestError::Refused(format!(
        "the request writes more than {mib} MiB at once: use smaller ones"
    ))
}

impl Executor {
    /// Refuses to remove so many `rows` if that would take all memory, on every replica and again
    /// after each restart.
    pub(super) fn check_removals(&self, rows: u64) -> Result<(), RequestError> {
        let executors = self.worker.executors.queues().len() as u64;
        let rows_max =
            self.uncommitted_writes.bytes_max() * executors / BUDGET_BYTES_PER_REMOVED_ROW;
        if rows <= rows_max {
            return Ok(());
        }
        Err(RequestError::Refused(format!(
            "the request would remove {rows} rows at once, and the memory of the node allows \
             {rows_max}: remove fewer at a time"
        )))
    }

    /// Refuses writes that add data while the cache is full, or the disk of a member of `group`
    /// nearly so. A member that waits for a snapshot does not count: it gets no entries, and
    /// refuses a snapshot that does not fit.
    pub(super) fn check_space(
        &self,
        group: GroupId,
        is_cache_full: bool,
        writes: &[Write],
    ) -> Result<(), RequestError> {
        if is_cache_full && writes.iter().any(adds_to_cache) {
            return Err(RequestError::NoSpace(CACHE_IS_FULL.into()));
        }

        let view = &self.cluster_view;
        if !view.space_is_short() || !writes.iter().any(Write::grows) {
            return Ok(());
        }

        let nodes = self.groups[&group].state.configuration.nodes.values().copied();
        let nodes = nodes.filter(|node| !view.awaits_snapshot(group, *node));
        view.short_of_space(nodes, self.clock.monotonic_ms()).map_or(Ok(()), |node| {
            Err(RequestError::NoSpace(format!(
                "the disk of node {} is nearly full; delete keys, or give the nodes larger disks",
                view.name_of(node)
            )))
        })
    }
}
