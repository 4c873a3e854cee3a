//! Communication between a running migration and its caller.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use flin_rdb::Key;

use crate::error::{Error, Result};

/// The maximum number of omissions that are remembered so that each is reported only once.
const REMEMBERED_MAX: usize = 1 << 20;
/// The maximum length of a key name in a notice. Longer names are truncated.
const NAME_BYTES_MAX: usize = 256;

/// A handle for observing a migration's progress, and for cutting over a migration that follows its
/// source. The default monitor discards notices.
#[derive(Default)]
pub struct Monitor {
    notify: Option<Box<dyn Fn(Notice) + Send + Sync>>,
    keys: AtomicU64,
    bytes: AtomicU64,
    state: Mutex<State>,
    is_cutting_over: AtomicBool,
    is_aborted: AtomicBool,
}

#[derive(Default)]
struct State {
    progress: Progress,
    sources: BTreeMap<String, SourceProgress>,
    last_written: Option<String>,
    omissions: HashSet<u64>,
    /// The hashes of the keys that were omitted in whole or in part.
    omitted_keys: HashSet<u64>,
}

/// The part of [`Progress`] that is tracked separately for each source shard.
#[derive(Default)]
pub(crate) struct SourceProgress {
    pub(crate) stage: Stage,
    pub(crate) lag_bytes: u64,
    pub(crate) stale_keys: u64,
}

/// A message that the user needs to see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    /// This item was not copied.
    #[error("not carried over: {0}")]
    Omitted(String),
    /// The source is scanned instead, because replication is unavailable for this reason.
    #[error(
        "the source does not replicate ({0}); scanning it instead, which can miss concurrent writes"
    )]
    Scanning(String),
    /// This key differs between the source and the target.
    #[error("differs: {0}")]
    Differs(String),
    /// The target matches the data that was read from the source, but could not be shown to match
    /// the source's current state, for this reason.
    #[error("the target equals the source as it was read, but {0}")]
    ComparedAsRead(String),
    /// The target has this many selected keys that the source lacks, which is allowed.
    #[error(
        "the source lacks {0} of the target's selected keys, which --replace has kept; if an \
         earlier import wrote them, the source has deleted them since"
    )]
    ExtraKeys(u64),
    /// The comparison is not possible for this reason.
    #[error("source and target were not compared: {0}")]
    NotCompared(String),
    /// The source user lacks these permissions, which later writes may require.
    #[error("the import may fail later or be incomplete, because {0}")]
    LacksPermissions(String),
}

/// The current stage of a migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Checking a file, or waiting for a snapshot.
    #[default]
    Preparing,
    /// Copying keys.
    Copying,
    /// Replaying the source's writes.
    Following,
    /// Waiting for the source to stop receiving writes, after a cut-over was requested.
    Draining,
    /// Comparing the source and the target.
    Comparing,
}

/// A migration's progress counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The current stage. For a Redis Cluster, this is the stage of the slowest shard.
    pub stage: Stage,
    /// The number of keys copied.
    pub keys: u64,
    /// The approximate size of the copied keys.
    pub bytes: u64,
    /// The number of function libraries copied.
    pub libraries: u64,
    /// The number of writes replayed from the source since its snapshot.
    pub writes: u64,
    /// The size of the writes that have not been replayed yet, in bytes.
    pub lag_bytes: u64,
    /// The number of keys whose writes could not be replayed, and which still have to be copied
    /// again.
    pub stale_keys: u64,
    /// The number of keys compared.
    pub compared: u64,
    /// The number of items that were not copied.
    pub omitted: u64,
}

impl Monitor {
    /// Creates a monitor that passes each notice to `notify` immediately.
    pub fn new(notify: impl Fn(Notice) + Send + Sync + 'static) -> Self {
        Self { notify: Some(Box::new(notify)), ..Self::default() }
    }

    /// Returns the current counters.
    pub fn progress(&self) -> Progress {
        let state = self.state();
        let stages = state.sources.values().map(|source| source.stage);
        Progress {
            stage: stages.min().unwrap_or_default().max(state.progress.stage),
            keys: self.keys.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
            lag_bytes: state.sources.values().map(|source| source.lag_bytes).sum(),
            stale_keys: state.sources.values().map(|source| source.stale_keys).sum(),
            ..state.progress
        }
    }

    /// Tells a migration that follows its source to finish as soon as the source stops receiving
    /// writes.
    pub fn cut_over(&self) {
        self.is_cutting_over.store(true, Relaxed);
    }

    /// Returns whether [`Monitor::cut_over`] has been called.
    pub fn is_cutting_over(&self) -> bool {
        self.is_cutting_over.load(Relaxed)
    }

    /// Describes the selected key that a client of the followed source has written last.
    pub fn last_written_key(&self) -> Option<String> {
        self.state().last_written.clone()
    }

    pub(crate) fn set_last_written_key(&self, database: u64, name: &[u8]) {
        self.state().last_written = Some(key_name(database, name));
    }

    pub(crate) fn abort(&self) {
        self.is_aborted.store(true, Relaxed);
    }

    pub(crate) fn check_aborted(&self) -> Result {
        if self.is_aborted.load(Relaxed) { Err(Error::Aborted) } else { Ok(()) }
    }

    pub(crate) fn copied(&self, keys: u64, bytes: usize) {
        self.keys.fetch_add(keys, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.state().progress);
    }

    pub(crate) fn set_source_stage(&self, address: &str, stage: Stage) {
        self.set_source(address, SourceProgress { stage, ..SourceProgress::default() });
    }

    pub(crate) fn set_source(&self, address: &str, progress: SourceProgress) {
        self.state().sources.insert(address.to_owned(), progress);
    }

    pub(crate) fn notify(&self, notice: Notice) {
        if let Some(notify) = &self.notify {
            notify(notice);
        }
    }

    pub(crate) fn omit_key(&self, key: &Key, reason: &str) {
        {
            let keys = &mut self.state().omitted_keys;
            keys.insert(keys.hasher().hash_one((key.database, &key.name[..])));
        }
        let reason = reason.trim_start_matches("ERR ");
        self.omit(format!("{}: {reason}", key_name(key.database, &key.name)));
    }

    /// Returns whether the key, or part of it, has been reported as omitted.
    pub(crate) fn is_omitted(&self, database: u64, name: &[u8]) -> bool {
        let keys = &self.state().omitted_keys;
        keys.contains(&keys.hasher().hash_one((database, name)))
    }

    pub(crate) fn omit(&self, what: String) {
        let mut state = self.state();
        let hash = state.omissions.hasher().hash_one(&what);
        if state.omissions.len() >= REMEMBERED_MAX || state.omissions.insert(hash) {
            state.progress.omitted += 1;
            drop(state);
            self.notify(Notice::Omitted(what));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Formats a key for use in notices.
pub(crate) fn key_name(database: u64, name: &[u8]) -> String {
    let name = name[..name.len().min(NAME_BYTES_MAX)].escape_ascii();
    format!("key \"{name}\" of database {database}")
}
