//! Reads positions, snapshots and log entries from this node's replicas.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::PartitionState;
use flin_data::operation::Write;
use flin_data::slot::PARTITIONS_MAX;
use flin_data::standby::ArchivedEntry;
use flin_groups::membership::log_holds::DOWNTIME_MS_MAX;
use flin_groups::routing::requests::{Operations, Requests, Route, read_barrier};
use flin_groups::routing::router::Router;
use flin_proto::admin::backup_replica_server::{BackupReplica, BackupReplicaServer};
use flin_proto::admin::{
    GetPositionRequest, LogPosition, ReadLogRequest, ReadLogResponse, ReadSnapshotRequest,
    ReadSnapshotResponse, SnapshotCursor,
};
use flin_storage::engine::Engine;
use flin_storage::ids::{LogIndex, PartitionId};
use flin_storage::log::{Entry, EntryKind, Log, LogError};
use flin_storage::mutex::lock;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Response, Status};

use super::cursors::{Cursors, snapshot_closed_error};
use super::sections::SectionIndex;
use crate::answer::GrpcResult;
use crate::peer::transport::handshake::Credentials;

/// The target size of a response that contains entries from before feature level 3.
const ENTRIES_BYTES: u64 = 1 << 20;

/// The messages of the errors that other nodes recognize. Released versions send the first two.
const REPLICA_MOVED: &str = "the replica has moved";
const REPLICA_BEHIND: &str = "the replica is behind";
pub(super) const LOG_REPLACED: &str =
    "the partition was recovered, rolled back or reloaded, which replaced its log";

/// The replicas hosted on this node.
pub(crate) struct LocalReplicas {
    pub(super) router: Router,
    engine: Arc<dyn Engine>,
    log: Arc<dyn Log>,
    log_budget_bytes: u64,
    started: Instant,
    cursors: Cursors,
    sections: Mutex<SectionIndex>,
    /// The most recently requested position of each partition, cached so that idle partitions are
    /// not read again.
    positions: Mutex<BTreeMap<PartitionId, LogPosition>>,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

impl LocalReplicas {
    pub(crate) fn new(
        router: Router,
        engine: Arc<dyn Engine>,
        log: Arc<dyn Log>,
        log_budget_bytes: u64,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(LocalReplicas {
            router,
            engine,
            log,
            log_budget_bytes,
            started: Instant::now(),
            cursors: Cursors::new(tasks.clone(), stop.clone()),
            sections: Mutex::default(),
            positions: Mutex::default(),
            tasks,
            stop,
        })
    }

    /// Returns the service that the cluster's other nodes call.
    pub(crate) fn peer_service(
        self: Arc<Self>,
        credentials: Arc<Credentials>,
    ) -> InterceptedService<
        BackupReplicaServer<Self>,
        impl Interceptor + Clone + Send + Sync + 'static,
    > {
        let check =
            move |request: Request<()>| credentials.check(request.metadata()).map(|_| request);
        InterceptedService::new(BackupReplicaServer::from_arc(self), check)
    }

    /// Waits until the engine has applied everything that was committed before this call, provided
    /// that this node leads the partition.
    async fn read_barrier(&self, partition: PartitionId) -> Result<(), Status> {
        // After an upgrade, the first write gives the partition its own log index. Force that write
        // now, because a backup could not follow the switch later.
        let is_old =
            block_in_place(|| self.state(partition)).is_ok_and(|state| !state.is_separate());
        let operations = match is_old {
            true => Operations::Writes(vec![Write::ExpireDue { limit: 1 }]),
            false => Operations::Reads(vec![read_barrier()]),
        };
        self.router.run(partition, operations, Route::LOCAL).await.map(drop).map_err(unavailable)
    }

    fn state(&self, partition: PartitionId) -> Result<PartitionState, Status> {
        let state = PartitionState::load(&*self.engine, partition).map_err(unavailable)?;
        state.ok_or_else(|| Status::unavailable(REPLICA_MOVED))
    }

    fn entries(
        &self,
        partition: PartitionId,
        after: LogPosition,
        until: u64,
    ) -> Result<ReadLogResponse, Status> {
        // A node may keep the log of a merged group after the partition has moved on.
        let Some(state) = PartitionState::load(&*self.engine, partition).map_err(unavailable)?
        else {
            let found = self.sections_after(partition, after, LogIndex(until))?;
            return found.ok_or_else(|| Status::unavailable(REPLICA_MOVED));
        };

        // Read only applied entries, because unapplied entries may still be replaced.
        let applied = state.applied;
        let applied_term = state.applied_term;
        let index = LogIndex(after.index);
        let until = LogIndex(until).min(applied);

        if state.is_separate() && until > index {
            if applied_term.0 != after.term {
                return Err(Status::out_of_range(LOG_REPLACED));
            }
            let found = self.sections_after(partition, after, until)?;
            return found.ok_or_else(|| Status::out_of_range(self.why_dropped(partition)));
        }

        let group = partition.first_group();
        // While a snapshot is being installed, the log may end with entries that were never
        // committed.
        if until <= index || self.log.term(group, applied).ok() != Some(applied_term) {
            return Err(self.behind_error());
        }
        if self.log.term(group, index).map_err(log_failure)?.0 != after.term {
            return Err(Status::out_of_range(LOG_REPLACED));
        }

        let entries = self
            .log
            .entries(group, index.next(), until.next(), ENTRIES_BYTES)
            .map_err(log_failure)?;
        let term = entries.last().map_or(after.term, |entry| entry.term.0);
        let command =
            |entry: Entry| if entry.kind == EntryKind::Command { entry.data } else { Bytes::new() };
        Ok(ReadLogResponse { commands: entries.into_iter().map(command).collect(), term })
    }

    /// Returns the error for entries that the replica has not applied. Just after a restart, they
    /// may well be in its log, so the caller must not conclude that this node lacks them.
    fn behind_error(&self) -> Status {
        let is_starting = self.started.elapsed() < Duration::from_millis(DOWNTIME_MS_MAX);
        match is_starting && !self.router.is_ready() {
            true => Status::unavailable("the node is still applying its log"),
            false => Status::unavailable(REPLICA_BEHIND),
        }
    }

    /// Returns some of a partition's sections after `after` and up to `until`, or `None` if no log
    /// on this node contains the first of them.
    fn sections_after(
        &self,
        partition: PartitionId,
        after: LogPosition,
        until: LogIndex,
    ) -> Result<Option<ReadLogResponse>, Status> {
        self.check_history(partition, after)?;
        let commands = self.sections(partition, LogIndex(after.index).next()..=until)?;
        Ok((!commands.is_empty()).then_some(ReadLogResponse { commands, term: after.term }))
    }

    /// Explains why this node lacks entries that its replica of `partition` has applied. Compaction
    /// keeps more than half of the budget, so it cannot have shortened a group's log that starts
    /// within the newest half. Such a log began with a snapshot or a handover instead.
    fn why_dropped(&self, partition: PartitionId) -> &'static str {
        let half = self.log_budget_bytes / 2;
        let is_compacted = |group| match self.log.first_index(group) > self.log.last_index(group) {
            true => self.log.size_bytes() > half,
            false => self.log.older_than(half).iter().any(|(old, _)| *old == group),
        };

        if self.router.topology().group_of(partition).is_some_and(is_compacted) {
            "the nodes have dropped the entries to stay within log_budget_bytes, because the \
             backup fell too far behind"
        } else {
            "the partition has moved to other nodes or to another Raft group, and its earlier log \
             is gone. Nodes keep such a log only for an archiver that has been active in the \
             last 5 minutes, and only within log_budget_bytes and while their disks have free \
             space"
        }
    }

    /// Returns the position of a partition's last applied entry.
    fn position(&self, partition: PartitionId) -> Result<LogPosition, Status> {
        let state = self.state(partition)?;
        let mut position = LogPosition {
            index: state.applied.0,
            term: state.applied_term.0,
            time_ms: state.last_time.0,
            fingerprint: 0,
        };

        if state.is_separate() {
            position.fingerprint = self.fingerprint(partition, position)?;
            lock(&self.positions).insert(partition, position);
        }
        Ok(position)
    }

    /// Fails if the caller saw a different entry at `position`, as happens after the disks are
    /// rolled back.
    fn check_history(&self, partition: PartitionId, position: LogPosition) -> Result<(), Status> {
        let own = self.fingerprint(partition, position)?;
        if own != 0 && position.fingerprint != 0 && own != position.fingerprint {
            return Err(Status::out_of_range(LOG_REPLACED));
        }
        Ok(())
    }

    /// Returns the fingerprint of this node's entry at `position`, or 0 if the log no longer
    /// contains the entry.
    fn fingerprint(&self, partition: PartitionId, position: LogPosition) -> Result<u32, Status> {
        if let Some(latest) = lock(&self.positions).get(&partition)
            && (latest.index, latest.term) == (position.index, position.term)
        {
            return Ok(latest.fingerprint);
        }

        let index = LogIndex(position.index);
        Ok(self.sections(partition, index..=index)?.first().map_or(0, ArchivedEntry::fingerprint))
    }

    fn sections(
        &self,
        partition: PartitionId,
        wanted: RangeInclusive<LogIndex>,
    ) -> Result<Vec<Bytes>, Status> {
        let mut index = lock(&self.sections);
        // A concurrent compaction can make these calls fail. The next attempt then finds out
        // whether the compaction removed the wanted entries.
        index.update(&*self.engine, &*self.log).map_err(unavailable)?;
        index.read(&*self.log, partition, wanted).map_err(unavailable)
    }
}

#[tonic::async_trait]
impl BackupReplica for LocalReplicas {
    async fn get_position(&self, request: Request<GetPositionRequest>) -> GrpcResult<LogPosition> {
        let partition = partition_id(request.get_ref().partition)?;
        self.read_barrier(partition).await?;
        block_in_place(|| self.position(partition)).map(Response::new)
    }

    async fn read_snapshot(
        &self,
        request: Request<ReadSnapshotRequest>,
    ) -> GrpcResult<ReadSnapshotResponse> {
        let partition = partition_id(request.get_ref().partition)?;
        let mut pages = match request.get_ref().cursor {
            Some(cursor) => self.cursors.take(cursor.id)?,
            None => {
                self.read_barrier(partition).await?;
                self.cursors.begin(self.engine.clone(), partition)
            }
        };

        let page = pages.recv().await.ok_or_else(snapshot_closed_error)?;
        let node_id = self.router.topology().node.0;
        let cursor =
            page.is_some().then(|| SnapshotCursor { node_id, id: self.cursors.keep(pages) });
        Ok(Response::new(ReadSnapshotResponse { page: page.unwrap_or_default(), cursor }))
    }

    async fn read_log(&self, request: Request<ReadLogRequest>) -> GrpcResult<ReadLogResponse> {
        let ReadLogRequest { partition, after, until } = request.into_inner();
        let partition = partition_id(partition)?;
        block_in_place(|| self.entries(partition, after.unwrap_or_default(), until))
            .map(Response::new)
    }
}

pub(super) fn partition_id(number: u32) -> Result<PartitionId, Status> {
    let id = u16::try_from(number).ok().filter(|number| *number < PARTITIONS_MAX).map(PartitionId);
    id.ok_or_else(|| Status::invalid_argument(format!("there is no partition {number}")))
}

/// Returns whether a node has answered that it does not have the requested entries.
pub(super) fn lacks_entries(status: &Status) -> bool {
    status.code() == Code::OutOfRange || [REPLICA_MOVED, REPLICA_BEHIND].contains(&status.message())
}

pub(super) fn unavailable(error: impl Display) -> Status {
    Status::unavailable(error.to_string())
}

fn log_failure(error: LogError) -> Status {
    match error {
        LogError::Compacted { .. } => Status::out_of_range(error.to_string()),
        error => unavailable(error),
    }
}
