//! A single partition without raft: the log, the state machine and the engine of a node's group.
//!
//! A write gets a timestamp, is appended to the log together with all others that are waiting,
//! synced and applied. The engine has no write-ahead log: what it loses in a crash is applied again
//! from the log. Reads go to the engine and wait for no write.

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
use flin_engine::table::Table;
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

/// The log is that of a cluster's first group.
const GROUP: GroupId = GroupId(1);

/// The only replica of the group.
const REPLICA: ReplicaId = ReplicaId(1);

/// The storage and the clock of a database. Tests replace them.
pub(crate) struct Dependencies<D: ValueDisk> {
    pub table: Table<D::Engine>,
    pub values: ValueLog<D>,
    pub clock: Clock,
    /// About how many keys with short values the cache holds.
    pub cached_keys_max: u64,
    /// `None` if engine and log are in memory.
    pub directory: Option<EmbeddedDir>,
}

/// An open database, shared by threads.
pub(crate) struct Database<D: ValueDisk = RealDisk> {
    group_commit: GroupCommit<Request>,
    /// Or the error after which no write is accepted.
    writer: WriteLock<Result<Writer>>,
    /// Held during a checkpoint. When one returns, no other may still be renaming segments.
    checkpointing: Mutex<()>,
    durability: Durability,
    cached_keys_max: u64,
    /// Whether there has been a [blind write](Engine::allows_blind_write).
    may_overcount: AtomicBool,
    pub clock: Clock,
    pub space: Space,
    pub engine: Table<D::Engine>,
    pub values: ValueLog<D>,
    /// Dropped last, so it is locked until engine and log are closed.
    directory: Option<EmbeddedDir>,
}

/// What one thread at a time may change.
struct Writer {
    /// The state after the last applied write.
    state: PartitionState,
    /// Whether the directory is known to have the format of this version.
    is_upgraded: bool,
    /// The bytes that were logged since the free space was last measured.
    unmeasured_bytes: usize,
}

/// Whether there is a database in `log`.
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

/// The record of the partition, which a new database does not have yet.
fn load_state(reader: &dyn Reader) -> Result<PartitionState> {
    Ok(PartitionState::load(reader, PARTITION)?.unwrap_or_else(PartitionState::initial))
}

impl<D: ValueDisk> Database<D> {
    /// Opens a database, and applies what its engine lost in a crash.
    pub fn open(dependencies: Dependencies<D>, durability: Durability) -> Result<Self> {
        // After an error these are dropped in reverse order, so the directory stays locked longest.
        let Dependencies { directory, values, table, clock, cached_keys_max } = dependencies;
        let log = values.log.clone();
        // With the mark, damage at the end of the log cannot pass for a write that a crash has
        // torn.
        let table = table.without_hash_index().before_each_drain(move || {
            log.sync().map_err(|error| EngineError::new("sync the log", error))?;
            log.mark_end();
            Ok(())
        });

        let state = load_state(&table)?;
        let census = Census::load(&table)?;
        let may_overcount = table.may_overcount()?;
        let database = Database {
            group_commit: GroupCommit::new(),
            writer: WriteLock::new(Ok(Writer { state, is_upgraded: false, unmeasured_bytes: 0 })),
            checkpointing: Mutex::default(),
            durability,
            cached_keys_max,
            may_overcount: may_overcount.into(),
            clock,
            space: Space::new(census.live_bytes),
            engine: table,
            values,
            directory,
        };
        database.with_writer(|writer| database.recover(writer))?;
        database.measure_room();
        Ok(database)
    }

    /// Lets `work` be the only writer. After it has returned [`Error::Stopped`], log and engine may
    /// differ, so no more writes are accepted until the database is opened again.
    fn with_writer<T>(&self, work: impl FnOnce(&mut Writer) -> Result<T>) -> Result<T> {
        self.with_writer_of(0, work)
    }

    /// The same for a write of so many `bytes`.
    fn with_writer_of<T>(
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

    /// Converts a result of the log. If it has failed and still works, the disk is full: it could
    /// not create a segment, and has written nothing.
    fn check_log(&self, result: std::result::Result<(), LogError>) -> Result<()> {
        result.map_err(|error| match self.values.log.write(&[]) {
            Ok(()) => Error::try_later(error),
            Err(_) => Error::stopped(error),
        })
    }

    /// Notes that the database is about to get `rows` of this format.
    pub fn raise_format(&self, rows: FeatureLevel) -> Result<()> {
        self.with_writer(|writer| self.upgrade(writer, rows))
    }

    /// The newest format that its rows may have in a backup.
    pub fn format_of_rows(&self) -> Result<FeatureLevel> {
        let directory = self.directory.as_ref();
        Ok(directory.map_or(Ok(FeatureLevel::NEWEST_OF_DATA), EmbeddedDir::format_of_rows)?)
    }

    /// The index of the last write.
    pub fn last_index(&self) -> LogIndex {
        self.values.log.last_index(GROUP)
    }

    /// The segment of the log that is being written. All entries of the older ones are applied.
    pub fn active_segment(&self) -> Result<u64> {
        self.with_writer(|_| Ok(self.values.log.active_segment()))
    }

    /// The number of keys, which counts some twice after blind writes.
    pub fn approximate_keys(&self) -> Result<u64> {
        self.with_writer(|writer| Ok(writer.state.keys))
    }

    /// Whether this process has written or replayed an entry. If not, it leaves the files as they
    /// are.
    pub fn is_written(&self) -> Result<bool> {
        self.with_writer(|writer| Ok(writer.is_upgraded))
    }

    /// Returns the error that has stopped the database, if there is one.
    pub fn check_running(&self) -> Result<()> {
        self.with_writer(|_| Ok(()))
    }

    /// Returns an error if the directory is gone. The open files would accept writes, and lose
    /// them.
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

    /// Returns `error` for every write from now on, unless an earlier error has stopped them.
    pub fn stop(&self, error: Error) {
        if let Ok(mut writer) = self.writer.lock(0)
            && writer.is_ok()
        {
            *writer = Err(error);
        }
    }

    /// Flushes the engine, and truncates the log to what is not flushed.
    pub fn checkpoint(&self) -> Result<()> {
        self.checkpoint_with(Table::flush)
    }

    /// The same up to the last drain, which is quicker. A lasting snapshot has nothing later.
    pub fn checkpoint_drained(&self) -> Result<()> {
        self.checkpoint_with(Table::flush_drained)
    }

    fn checkpoint_with(&self, flush: fn(&Table<D::Engine>) -> engine::Result<()>) -> Result<()> {
        let _one_at_a_time = lock(&self.checkpointing);
        let log = &self.values.log;
        self.admit_flush()?;
        flush(&self.engine)?;
        let flushed =
            PartitionState::load_persisted(&self.engine, PARTITION)?.map(|state| state.applied);
        if let Some(index) = flushed.filter(|index| *index >= log.first_index(GROUP)) {
            self.check_log(log.write(&[LogEdit::Compact { group: GROUP, index }]))?;
        }
        // Writers wait for what a reclaim has left to sync. And without a limit it moves no entry
        // that is being applied.
        self.check_log(log.sync().and_then(|()| log.reclaim_within(u64::MAX)))
    }

    /// Leaves an empty log, so that opening reads no value, and a damaged one costs no other key.
    pub fn empty_log(&self) -> Result<()> {
        let log = &self.values.log;
        self.checkpoint()?;
        self.check_log(log.begin_segment().and_then(|()| log.reclaim_within(0)))
    }
}
