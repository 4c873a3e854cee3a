//! A single partition without raft: the log, the state machine and the engine of a node's group.
//!
//! A write gets a timestamp, is appended to the log together with all others that are waiting,
//! synced and applied. The engine has no write-ahead log: what it loses in a crash is applied again
//! from the log. Reads go to the engine and wait for no write.

use std::mem;
use std::sync::Mutex;

use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply, Write};
use flin_data::read::{ReadOutcome, has_due, read_partition};
use flin_engine::data_dir::EmbeddedDir;
use flin_storage::engine::{self, Engine, ReadView, Reader, WriteBatch};
use flin_storage::ids::{FeatureLevel, GroupId, LogIndex, PartitionId, ReplicaId, Timestamp};
use flin_storage::log::{Entry, EntryKind, INITIAL_INDEX, INITIAL_TERM, Log, LogEdit, LogError};

use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::group_commit::GroupCommit;
use crate::options::Durability;
use crate::records_only::RecordsOnly;

/// All keys are in a cluster's first partition, and the log is that of its first group.
const PARTITION: PartitionId = PartitionId(0);
const GROUP: GroupId = GroupId(1);

/// The only replica of the group.
const REPLICA: ReplicaId = ReplicaId(1);

/// The bytes of entries that are applied at once when the database is opened.
const PAGE_BYTES: u64 = 4 << 20;

/// The most expired keys that a single write removes.
const EXPIRED_PER_WRITE_MAX: u32 = 1_000;

/// The storage and the clock of a database. Tests replace them.
pub(crate) struct Dependencies {
    pub engine: Box<dyn Engine>,
    pub log: Box<dyn Log>,
    pub clock: Clock,
    /// Locked until engine and log are closed; `None` if they are in memory.
    pub directory: Option<EmbeddedDir>,
}

/// An open database, shared by threads.
pub(crate) struct Database {
    group_commit: GroupCommit,
    /// The state after the last applied write, or the error after which no write is accepted.
    state: Mutex<Result<PartitionState>>,
    durability: Durability,
    dependencies: Dependencies,
}

/// Whether there is a database in `log`.
pub(crate) fn exists(log: &dyn Log) -> bool {
    log.groups().iter().any(|(group, _)| *group == GROUP)
}

/// Creates a database in a new log.
pub(crate) fn create(log: &dyn Log) -> std::result::Result<(), LogError> {
    let (index, term) = (INITIAL_INDEX, INITIAL_TERM);
    log.write(&[LogEdit::Create { group: GROUP, replica: REPLICA, index, term }])?;
    log.sync()
}

impl Database {
    /// Opens a database, and applies what its engine lost in a crash.
    pub fn open(dependencies: Dependencies, durability: Durability) -> Result<Self> {
        let state = recover(&*dependencies.engine, &*dependencies.log)?;
        dependencies.clock.advance_to(state.last_time);
        let group_commit = GroupCommit::default();
        Ok(Database { group_commit, state: Mutex::new(Ok(state)), durability, dependencies })
    }

    /// Does `write` in a group with those of other threads. On return it is as durable as
    /// [`Durability`] says.
    pub fn write(&self, write: Write) -> Result<Reply> {
        write.check()?;
        let reply = match self.durability {
            Durability::Fsync => self.group_commit.write(write, |writes| self.commit(writes)),
            // There is no sync to share, and a thread that waits for another one costs more than its write.
            Durability::Relaxed => self.commit(vec![write]).map(|mut replies| replies.remove(0)),
        };
        match reply? {
            Reply::Refused(refusal) => Err(refusal.into()),
            reply => Ok(reply),
        }
    }

    /// Does a group of writes. After one has returned [`Error::Stopped`], log and engine may
    /// differ, so no more are accepted until the database is opened again.
    fn commit(&self, writes: Vec<Write>) -> Result<Vec<Reply>> {
        let mut state =
            self.state.lock().map_err(|_| Error::stopped("a thread that wrote panicked"))?;
        let replies = self.commit_to(state.as_mut().map_err(|error| error.clone())?, writes);
        if let Err(error @ Error::Stopped(_)) = &replies {
            *state = Err(error.clone());
        }
        replies
    }

    /// Appends an entry for each write to the log, and applies them to `state`.
    fn commit_to(&self, state: &mut PartitionState, writes: Vec<Write>) -> Result<Vec<Reply>> {
        let stamp = self.dependencies.clock.now();
        let commands = writes.into_iter().map(|write| Command { stamp, writes: vec![write] });
        let commands: Vec<_> = (state.applied.next().0..).map(LogIndex).zip(commands).collect();
        self.persist(&commands)?;
        let entries = commands.into_iter().map(|(index, command)| committed(index, command));
        Ok(apply(&*self.dependencies.engine, state, entries)?)
    }

    fn persist(&self, commands: &[(LogIndex, Command)]) -> Result<()> {
        let log = &*self.dependencies.log;
        let entries = commands.iter().map(|(index, command)| Entry {
            index: *index,
            term: INITIAL_TERM,
            kind: EntryKind::Command,
            data: command.encode(),
        });
        let append = LogEdit::Append { group: GROUP, entries: entries.collect() };
        log.write(&[append]).map_err(|error| self.log_failed(error))?;
        match self.durability {
            Durability::Fsync => self.sync(),
            Durability::Relaxed => Ok(()),
        }
    }

    /// Converts an error of the log. If the log still works, the disk is full: it could not create
    /// a segment, and has written nothing.
    fn log_failed(&self, error: LogError) -> Error {
        match self.dependencies.log.write(&[]) {
            Ok(()) => Error::try_later(error),
            Err(_) => Error::stopped(error),
        }
    }

    /// Reads one key, or one page of a range.
    pub fn read(&self, read: &Read) -> Result<Reply> {
        let records = RecordsOnly::new(&*self.dependencies.engine);
        let reply =
            read_at(&records, PartitionState::initial(), self.dependencies.clock.now(), read);
        if records.was_refused() { self.read_snapshot(read) } else { reply }
    }

    /// Reads several keys from a snapshot.
    pub fn read_snapshot(&self, read: &Read) -> Result<Reply> {
        self.with_view(Engine::with_snapshot, |view, now| {
            let state = PartitionState::load(view, PARTITION)?;
            let state = state.unwrap_or_else(PartitionState::initial);
            read_at(view, state, now, read)
        })?
    }

    /// Calls `read` with a view that later writes do not change, and with its time. It may take long.
    pub fn with_lasting_snapshot<T>(
        &self,
        read: impl Fn(&dyn Reader, Timestamp) -> T,
    ) -> Result<T> {
        self.with_view(Engine::with_lasting_snapshot, read)
    }

    fn with_view<T>(
        &self,
        open: impl FnOnce(&dyn Engine, ReadView<'_>) -> engine::Result<()>,
        read: impl Fn(&dyn Reader, Timestamp) -> T,
    ) -> Result<T> {
        let mut output = None;
        open(&*self.dependencies.engine, &mut |view| {
            output = Some(read(view, self.dependencies.clock.now()));
            Ok(())
        })?;
        Ok(output.expect("the engine has called the function"))
    }

    /// Keeps older versions from opening the directory, before it gets data that they cannot read.
    pub fn raise_format(&self, format: FeatureLevel) -> Result<()> {
        Ok(self.dependencies.directory.iter().try_for_each(|it| it.raise_format(format))?)
    }

    /// The newest format that its rows may have.
    pub fn format(&self) -> Result<FeatureLevel> {
        let directory = self.dependencies.directory.as_ref();
        Ok(directory.map_or(Ok(FeatureLevel::NEWEST_OF_DATA), EmbeddedDir::format)?)
    }

    /// Makes everything written so far durable.
    pub fn sync(&self) -> Result<()> {
        self.dependencies.log.sync().map_err(|error| self.log_failed(error))
    }

    /// Returns `error` for every write from now on.
    pub fn stop(&self, error: Error) {
        if let Ok(mut state) = self.state.lock() {
            *state = Err(error);
        }
    }

    /// Removes the keys that have expired.
    pub fn remove_expired(&self) -> Result<()> {
        loop {
            let from = match self.state.lock().as_deref() {
                Ok(Ok(state)) if state.restore.is_running => return Ok(()),
                Ok(Ok(state)) => state.due_from,
                _ => Timestamp(0),
            };
            if !has_due(&*self.dependencies.engine, PARTITION, from, self.dependencies.clock.now())?
            {
                return Ok(());
            }
            match self.write(Write::ExpireDue { limit: EXPIRED_PER_WRITE_MAX }) {
                // Only a restore that has just begun refuses it.
                Ok(_) | Err(Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// If the log is larger than `bytes_max`, flushes the engine and truncates the log to what is
    /// not flushed.
    pub fn truncate_log(&self, bytes_max: u64) -> Result<()> {
        let Dependencies { engine, log, .. } = &self.dependencies;
        if log.size_bytes() <= bytes_max {
            return Ok(());
        }
        engine.flush()?;
        if let Some(state) = PartitionState::load_persisted(&**engine, PARTITION)? {
            let compact = LogEdit::Compact { group: GROUP, index: state.applied };
            log.write(&[compact]).map_err(|error| self.log_failed(error))?;
        }
        log.reclaim().map_err(|error| self.log_failed(error))
    }
}

/// Reads at the time `now`. Keys that have expired by then are missing, even if they were not removed yet.
fn read_at(
    reader: &dyn Reader,
    state: PartitionState,
    now: Timestamp,
    read: &Read,
) -> Result<Reply> {
    let state = PartitionState { last_time: now.max(state.last_time), ..state };
    match read_partition(reader, PARTITION, &state, now, read)? {
        ReadOutcome::Reply(Reply::Refused(refusal)) => Err(refusal.into()),
        ReadOutcome::Reply(reply) => Ok(reply),
        ReadOutcome::ExpireFirst => unreachable!("the state has the time of the read"),
    }
}

/// Loads the state from the engine, and applies the entries that the engine does not have.
fn recover(engine: &dyn Engine, log: &dyn Log) -> Result<PartitionState> {
    let state = PartitionState::load(engine, PARTITION)?;
    let mut state = state.unwrap_or_else(PartitionState::initial);
    let (first, last) = (log.first_index(GROUP), log.last_index(GROUP));
    if state.applied.next() < first {
        return Err(Error::unusable(format!(
            "the state ends at write {}, and the log begins at {first}: some of the data was removed or is \
             damaged; restore the directory",
            state.applied
        )));
    }
    if state.applied > last {
        // With relaxed durability a power failure can lose the end of the log after the engine was flushed.
        let (index, term) = (state.applied, state.applied_term);
        let reset = log.write(&[LogEdit::Reset { group: GROUP, index, term }]);
        reset.and_then(|()| log.sync()).map_err(Error::of_opened_log)?;
        return Ok(state);
    }
    while state.applied < last {
        let page = log.entries(GROUP, state.applied.next(), last.next(), PAGE_BYTES);
        let page = page.map_err(Error::of_opened_log)?;
        let commands = page.into_iter().map(decoded).collect::<Result<Vec<_>>>()?;
        apply(engine, &mut state, commands)?;
    }
    Ok(state)
}

fn decoded(entry: Entry) -> Result<Committed<Command>> {
    let command = Command::decode(entry.data).map_err(|error| {
        Error::unusable(format!("write {} in the log cannot be decoded: {error}", entry.index))
    })?;
    Ok(committed(entry.index, command))
}

fn committed(index: LogIndex, command: Command) -> Committed<Command> {
    Committed { index, term: INITIAL_TERM, content: Content::Command(command) }
}

/// Applies `entries`, which must follow `state` without a gap, and returns the replies to their
/// writes. After an error `state` must not be used any more.
fn apply(
    engine: &dyn Engine,
    state: &mut PartitionState,
    entries: impl IntoIterator<Item = Committed<Command>>,
) -> engine::Result<Vec<Reply>> {
    let (mut out, mut replies) = (WriteBatch::default(), Vec::new());
    let mut run = Apply::begin(engine, PARTITION, state.clone());
    for entry in entries {
        replies.extend(run.entry(PARTITION, FeatureLevel::FIRST, entry)?);
        if run.is_full() {
            run.finish(&mut out, |_, after| *state = after)?;
            engine.write(mem::take(&mut out))?;
            run = Apply::begin(engine, PARTITION, state.clone());
        }
    }
    run.finish(&mut out, |_, after| *state = after)?;
    engine.write(out)?;
    Ok(replies)
}
