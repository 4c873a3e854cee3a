//! The checks that a leader performs before it executes an operation: memory, disk space and
//! blocked clients.

use std::slice;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{PREPARE_BYTES_MAX, Write};
use flin_data::transaction::{Abort, Admission, Growth, TransactionWrite, WriteDemand};
use flin_storage::ids::{GroupId, PartitionId};

use super::Executor;
use crate::batch::RequestBatch;
use crate::eviction_policy::CACHE_IS_FULL;
use crate::routing::requests::RequestError;

/// A request may remove one row per this many bytes of the large-write budget. A removed row
/// occupies about 512 bytes until the removal reaches the engine, and the budget is 1/32 of the
/// node's memory. A request at the limit would therefore use all of the memory.
const BUDGET_BYTES_PER_REMOVED_ROW: u64 = 512 / 32;

/// The maximum number of bytes that one request may write, including an allowance for framing.
const WRITE_BYTES_MAX: usize = PREPARE_BYTES_MAX + (512 << 10);

/// The admission checks for the operations in one request batch.
pub(super) struct BatchAdmission<'a> {
    executor: &'a Executor,
    group: GroupId,
    is_cache_full: bool,
    /// The resources that the current request has used so far.
    request: RequestUsage,
    /// The keys that earlier requests have pushed to, and whose blocked clients must be served
    /// before the batch replies.
    pushes: Vec<(PartitionId, Bytes)>,
    /// The keys with blocked clients that earlier transactions have pushed to. The batch only waits
    /// for these clients if it later pops from such a key (docs/internals/execution.md).
    unawaited: Vec<(PartitionId, Bytes)>,
}

#[derive(Default)]
struct RequestUsage {
    /// The number of writes. All writes in a transaction count as one.
    writes: u64,
    write_bytes: usize,
    removed_rows: u64,
    pushes: Vec<(PartitionId, Bytes)>,
    unawaited: Vec<(PartitionId, Bytes)>,
    stop: Option<AdmissionStop>,
}

/// The reason why a request was stopped.
pub(super) enum AdmissionStop {
    Refused(RequestError),
    /// The request would overtake clients that are blocked on a key that the batch has pushed to.
    Yield,
}

impl<'a> BatchAdmission<'a> {
    pub(super) fn new(executor: &'a Executor, group: GroupId, is_cache_full: bool) -> Self {
        let (request, pushes, unawaited) = Default::default();
        BatchAdmission { executor, group, is_cache_full, request, pushes, unawaited }
    }

    /// Returns whether the request at `position` may pop a value that an earlier transaction has
    /// pushed for blocked clients. If so, the batch waits for these clients before it replies.
    pub(super) fn yields_before(&mut self, batch: &dyn RequestBatch, position: usize) -> bool {
        if self.unawaited.is_empty() || !batch.may_pop(position) {
            return false;
        }

        let earlier = self.pushes.len();
        batch.each_key(position, &mut |_, key| {
            self.pushes.extend(self.unawaited.extract_if(.., |(_, pushed)| pushed == key));
        });
        self.pushes.len() > earlier
    }

    /// Finishes a request that ran successfully, and returns its number of writes.
    pub(super) fn accept(&mut self) -> u64 {
        let RequestUsage { writes, pushes, unawaited, .. } = std::mem::take(&mut self.request);
        self.pushes.extend(pushes);
        self.unawaited.extend(unawaited);
        writes
    }

    /// Finishes a request that was rolled back. Returns the reason if an admission check stopped
    /// it.
    pub(super) fn discard(&mut self) -> Option<AdmissionStop> {
        std::mem::take(&mut self.request).stop
    }

    /// Returns the keys whose blocked clients must be served before the batch replies.
    pub(super) fn into_keys_with_waiters(self) -> Vec<(PartitionId, Bytes)> {
        self.pushes
    }

    /// Rejects the current request if `write` takes it over a limit.
    fn check(&self, write: &Write, demand: WriteDemand) -> Result<(), RequestError> {
        // The request's entry would not fit in a message between nodes.
        if self.request.write_bytes > WRITE_BYTES_MAX {
            return Err(too_large_error());
        }
        if demand.completes_pop {
            self.executor.check_disks(self.group)?;
        }

        let writes = slice::from_ref(write);
        self.executor.check_limits(
            self.group,
            self.is_cache_full && !demand.may_exceed_cache_limit,
            writes,
            self.request.removed_rows,
        )
    }

    fn stop(&mut self, stop: AdmissionStop) -> Abort {
        self.request.stop = Some(stop);
        Abort::Unavailable
    }
}

impl Admission for BatchAdmission<'_> {
    fn admit_keys(&mut self, keys: &[Bytes], write: Option<&Write>) -> Result<(), Abort> {
        if self.pushes.is_empty() {
            return Ok(());
        }

        // Allow further pushes, because they take nothing away from the blocked clients.
        let mut filled = Vec::new();
        if let Some(write) = write {
            write.for_each_ready_key(&mut |key, _| filled.push(key.clone()));
        }
        match self.pushes.iter().any(|(_, key)| keys.contains(key) && !filled.contains(key)) {
            true => Err(self.stop(AdmissionStop::Yield)),
            false => Ok(()),
        }
    }

    fn admit_write(
        &mut self,
        partition: PartitionId,
        write: &Write,
        demand: WriteDemand,
    ) -> Result<(), Abort> {
        let WriteDemand { removed_rows, is_sliced, .. } = demand;
        self.request.writes = if is_sliced { 1 } else { self.request.writes + 1 };
        self.request.write_bytes += write.size_bytes();
        self.request.removed_rows += removed_rows;
        self.check(write, demand).map_err(|error| self.stop(AdmissionStop::Refused(error)))?;

        let groups = &self.executor.worker;
        if groups.wait_queues.is_used() {
            let (known, new) = match is_sliced {
                true => (&self.unawaited, &mut self.request.unawaited),
                false => (&self.pushes, &mut self.request.pushes),
            };
            write.for_each_ready_key(&mut |key, _| {
                let push = (partition, key.clone());
                if !known.contains(&push)
                    && !new.contains(&push)
                    && groups.has_waiters(partition, key)
                {
                    new.push(push);
                }
            });
        }
        Ok(())
    }
}

/// Returns whether a full cache must reject `write`. A full cache still accepts restores and the
/// nodes' internal data, such as scripts and users.
fn adds_to_cache(write: &Write) -> bool {
    let is_of_client = |key: &Bytes| Database::of(key) != Database::SYSTEM;
    write.grows()
        && match write {
            Write::Restore { .. } => false,
            Write::Transaction { write: TransactionWrite::Prepare(share), .. } => {
                let mut stored = share.changes.iter().filter(|change| change.record.is_some());
                share.growth == Growth::WithinCacheLimit
                    && stored.any(|change| is_of_client(&change.key))
            }
            Write::Transaction { .. } => true,
            write => write.keys().iter().any(is_of_client),
        }
}

pub(super) fn too_large_error() -> RequestError {
    let mib = PREPARE_BYTES_MAX >> 20;
    RequestError::Refused(format!(
        "the request writes more than {mib} MiB at once: use smaller ones"
    ))
}

impl Executor {
    /// Rejects `writes` if the memory, the cache or a disk has no capacity for them. `removed_rows`
    /// is the number of rows that their request removes, including these writes. Plain writes and
    /// request batches both pass this check.
    pub(super) fn check_limits(
        &self,
        group: GroupId,
        is_cache_full: bool,
        writes: &[Write],
        removed_rows: u64,
    ) -> Result<(), RequestError> {
        self.check_removals(removed_rows)?;
        if is_cache_full && writes.iter().any(adds_to_cache) {
            return Err(RequestError::NoSpace(CACHE_IS_FULL.into()));
        }

        let needs_space = |write: &Write| write.grows() || write.hands_out_jobs();
        if writes.iter().any(needs_space) { self.check_disks(group) } else { Ok(()) }
    }

    /// Rejects the removal of `rows` rows if it would exhaust the memory. Such a removal would
    /// exhaust the memory on every replica, and would do so again after each restart.
    fn check_removals(&self, rows: u64) -> Result<(), RequestError> {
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

    /// Fails if a member of `group` has a nearly full disk. Members that are waiting for a snapshot
    /// are ignored, because they receive no entries and reject any snapshot that does not fit.
    fn check_disks(&self, group: GroupId) -> Result<(), RequestError> {
        let view = &self.cluster_view;
        if !view.is_any_disk_low() {
            return Ok(());
        }

        let nodes = self.groups[&group].state.configuration.nodes.values().copied();
        let nodes = nodes.filter(|node| !view.awaits_snapshot(group, *node));
        view.first_low_on_space(nodes, self.clock.monotonic_ms()).map_or(Ok(()), |node| {
            Err(RequestError::NoSpace(format!(
                "the disk of node {} is nearly full; delete keys, or give the nodes larger disks",
                view.name_of(node)
            )))
        })
    }
}
