//! A single partition without Raft. It uses the same log, state machine and engine as a Raft group
//! on a node.
//!
//! Each write is timestamped, appended to the log together with all other waiting writes, synced
//! and applied. The engine has no write-ahead log of its own, so anything that it loses in a crash
//! is replayed from the log. Reads go directly to the engine and never wait for writes.

mod apply;
mod read;
pub(crate) mod space;
mod time;
mod write;

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use flin_data::keys::PartitionState;
use flin_engine::data_dir::EmbeddedDir;
use flin_engine::disk::RealDisk;
use flin_engine::row_cache::RowCache;
use flin_storage::engine::{self, Engine, EngineError, Reader};
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, ReplicaId};
use flin_storage::log::{INITIAL_INDEX, INITIAL_TERM, Log, LogEdit, LogError};
use flin_storage::mutex::lock;

use self::space::Space;
pub(crate) use self::write::Condition;
use self::write::Request;
use crate::batch::PARTITION;
use crate::clock::Clock;
use crate::collector::Census;
use crate::error::{Error, Result};
use crate::group_commit::GroupCommit;
use crate::options::Durability;
use crate::value_log::{ValueDisk, ValueLog};
use crate::write_lock::WriteLock;

/// The Raft group that the log entries belong to. It has the same id as a cluster's first group.
const GROUP: GroupId = GroupId(1);

/// The only replica of the group.
const REPLICA: ReplicaId = ReplicaId(1);

/// The storage and the clock of a database. Tests replace them.
pub(crate) struct Dependencies<D: ValueDisk> {
    pub row_cache: RowCache<D::Engine>,
    pub values: ValueLog<D>,
    pub clock: Clock,
    /// The approximate number of keys with short values that fit in the cache.
    pub cached_keys_max: u64,
    /// The data directory, or `None` if the engine and the log are in memory.
    pub directory: Option<EmbeddedDir>,
}

/// An open database, shared between threads.
pub(crate) struct Database<D: ValueDisk = RealDisk> {
    group_commit: GroupCommit<Request>,
    /// The writer's state, or the error that stopped the database from accepting writes.
    writer: WriteLock<Result<Writer>>,
    /// Held during a checkpoint. This guarantees that when a checkpoint returns, no other
    /// checkpoint is still renaming segments.
    checkpointing: Mutex<()>,
    durability: Durability,
    cached_keys_max: u64,
    /// Whether there has been a [blind write](Engine::allows_blind_write).
    may_overcount: AtomicBool,
    /// Whether a restore is unfinished, for the reads that do not load the partition's state.
    is_restoring: AtomicBool,
    pub clock: Clock,
    pub space: Space,
    pub engine: RowCache<D::Engine>,
    pub values: ValueLog<D>,
    /// Dropped last, so that the directory stays locked until the engine and the log are closed.
    directory: Option<EmbeddedDir>,
}

/// The state that only one thread at a time may modify.
struct Writer {
    /// The state after the last applied write.
    state: PartitionState,
    /// Whether the directory is known to be in this version's format.
    is_upgraded: bool,
    /// The number of bytes logged since the free space was last measured.
    unmeasured_bytes: usize,
}

/// Returns whether `log` contains a database.
pub(crate) fn exists(log: &dyn Log) -> bool {
    log.groups().iter().any(|(group, _)| *group == GROUP)
}

/// Creates a database in a new log.
pub(crate) fn create(log: &dyn Log) -> std::result::Result<(), LogError> {
    let index = INITIAL_INDEX;
    let term = INITIAL_TERM;
    log.write(&[LogEdit::Create { group: GROUP, replica: REPLICA, index, term }])?;
    log.sync()
}

/// Loads the partition's state, or returns the initial state if the database is new.
fn load_state(reader: &dyn Reader) -> Result<PartitionState> {
    Ok(PartitionState::load(reader, PARTITION)?.unwrap_or_else(PartitionState::initial))
}

impl<D: ValueDisk> Database<D> {
    /// Opens a database and replays any writes that its engine lost in a crash.
    pub fn open(dependencies: Dependencies<D>, durability: Durability) -> Result<Self> {
        // On error, these are dropped in reverse order, so the directory is unlocked last.
        let Dependencies { directory, values, row_cache, clock, cached_keys_max } = dependencies;

        let log = values.log.clone();
        // The end marker ensures that corruption at the end of the log is not mistaken for a write
        // torn by a crash.
        let row_cache = row_cache.without_hash_index().before_each_flush(move || {
            log.sync().map_err(|error| EngineError::new("sync the log", error))?;
            log.mark_end();
            Ok(())
        });

        let state = load_state(&row_cache)?;
        let census = Census::load(&row_cache)?;
        let may_overcount = row_cache.may_overcount()?;
        let database = Database {
            is_restoring: state.restore.is_running.into(),
            group_commit: GroupCommit::new(),
            writer: WriteLock::new(Ok(Writer { state, is_upgraded: false, unmeasured_bytes: 0 })),
            checkpointing: Mutex::default(),
            durability,
            cached_keys_max,
            may_overcount: may_overcount.into(),
            clock,
            space: Space::new(census.live_bytes),
            engine: row_cache,
            values,
            directory,
        };

        database.with_writer(|writer| database.recover(writer))?;
        database.measure_spare_bytes();
        Ok(database)
    }

    /// Runs `work` as the only writer. If it returns [`Error::Stopped`], the log and the engine may
    /// have diverged, so all further writes are rejected until the database is reopened.
    fn with_writer<T>(&self, work: impl FnOnce(&mut Writer) -> Result<T>) -> Result<T> {
        self.with_writer_for_bytes(0, work)
    }

    /// Works like `with_writer`, for a write of size `bytes`.
    fn with_writer_for_bytes<T>(
        &self,
        bytes: usize,
        work: impl FnOnce(&mut Writer) -> Result<T>,
    ) -> Result<T> {
        let mut writer =
            self.writer.lock(bytes).map_err(|_| Error::stopped("a thread that wrote panicked"))?;
        let result = work(writer.as_mut().map_err(|error| error.clone())?);
        if let Err(error @ Error::Stopped(_)) = &result {
            *writer = Err(error.clone());
        }
        result
    }

    /// Converts the result of a log operation. If the operation failed but the log is still usable,
    /// the disk is full: the log could not create a segment and wrote nothing.
    fn check_log(&self, result: std::result::Result<(), LogError>) -> Result<()> {
        result.map_err(|error| match self.values.log.write(&[]) {
            Ok(()) => Error::try_later(error),
            Err(_) => Error::stopped(error),
        })
    }

    /// Returns the newest format that the database's rows can have in a backup.
    pub fn format_of_rows(&self) -> Result<FeatureLevel> {
        let directory = self.directory.as_ref();
        Ok(directory.map_or(Ok(FeatureLevel::NEWEST_DATA_LEVEL), EmbeddedDir::format_of_rows)?)
    }

    /// Returns the index of the last write.
    pub fn last_index(&self) -> LogIndex {
        self.values.log.last_index(GROUP)
    }

    /// Returns the log segment that is being written. All entries in older segments have been
    /// applied.
    pub fn active_segment(&self) -> Result<u64> {
        self.with_writer(|_| Ok(self.values.log.active_segment()))
    }

    /// Returns the approximate number of keys. After blind writes, some keys may be counted twice.
    pub fn approximate_keys(&self) -> Result<u64> {
        self.with_writer(|writer| Ok(writer.state.keys))
    }

    /// Returns whether this process has written or replayed an entry. A process that has done
    /// neither leaves the files untouched.
    pub fn is_written(&self) -> Result<bool> {
        self.with_writer(|writer| Ok(writer.is_upgraded))
    }

    /// Returns the error that stopped the database, if any.
    pub fn check_running(&self) -> Result<()> {
        self.with_writer(|_| Ok(()))
    }

    /// Returns an error if the directory has been deleted. Without this check, the open files would
    /// keep accepting writes that are then lost.
    pub fn check_directory(&self) -> Result<()> {
        match self.directory.as_ref().filter(|directory| directory.is_deleted()) {
            Some(directory) => Err(Error::stopped(format!(
                "the directory {} was deleted, or moved to another disk, while the database was \
                 open",
                directory.path().display()
            ))),
            None => Ok(()),
        }
    }

    /// Makes everything written so far durable.
    pub fn sync(&self) -> Result<()> {
        self.check_log(self.values.log.sync())
    }

    /// Makes all future writes fail with `error`, unless an earlier error has already stopped the
    /// database.
    pub fn stop(&self, error: Error) {
        if let Ok(mut writer) = self.writer.lock(0)
            && writer.is_ok()
        {
            *writer = Err(error);
        }
    }

    /// Flushes the engine and removes the flushed entries from the log.
    pub fn checkpoint(&self) -> Result<()> {
        self.checkpoint_with(RowCache::flush)
    }

    /// Works like `checkpoint`, but only covers the rows that have already been flushed from the
    /// row cache, which is faster. A lasting snapshot never contains newer rows.
    pub fn checkpoint_flushed_rows(&self) -> Result<()> {
        self.checkpoint_with(RowCache::flush_engine)
    }

    fn checkpoint_with(&self, flush: fn(&RowCache<D::Engine>) -> engine::Result<()>) -> Result<()> {
        let _one_at_a_time = lock(&self.checkpointing);
        let log = &self.values.log;
        self.admit_flush()?;
        flush(&self.engine)?;

        let flushed =
            PartitionState::load_persisted(&self.engine, PARTITION)?.map(|state| state.applied);
        if let Some(index) = flushed.filter(|index| *index >= log.first_index(GROUP)) {
            self.check_log(log.write(&[LogEdit::Compact { group: GROUP, index }]))?;
        }

        // Sync first, because writers are blocked while the reclaim syncs whatever is left. Reclaim
        // without a size limit, so that it never moves an entry that is being applied.
        self.check_log(log.sync().and_then(|()| log.reclaim_within(u64::MAX)))
    }

    /// Empties the log, so that the next open reads no values and a corrupted value cannot affect
    /// other keys.
    pub fn empty_log(&self) -> Result<()> {
        let log = &self.values.log;
        self.checkpoint()?;
        self.check_log(log.begin_segment().and_then(|()| log.reclaim_within(0)))
    }
}
