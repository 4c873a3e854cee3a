//! What a running migration and its caller tell each other.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use flin_rdb::Key;

use crate::error::{Error, Result};

/// So many omissions are remembered, in order to name each only once.
const REMEMBERED_MAX: usize = 1 << 20;
/// Longer names of keys are shortened in notices.
const NAME_BYTES_MAX: usize = 256;

/// Shows the progress of a migration, and ends one that follows its source. The default one drops
/// its notices.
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
    omissions: HashSet<u64>,
    /// Hashes of the keys that lack something.
    omitted_keys: HashSet<u64>,
}

/// The part of [`Progress`] that each shard of a source has for itself.
#[derive(Default)]
pub(crate) struct SourceProgress {
    pub(crate) stage: Stage,
    pub(crate) lag_bytes: u64,
    pub(crate) stale_keys: u64,
}

/// Something that the user must know.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    /// This was not carried over.
    #[error("not carried over: {0}")]
    Omitted(String),
    /// The source is scanned, because it does not replicate for this reason.
    #[error(
        "the source does not replicate ({0}); it is scanned, which can miss writes that happen \
         meanwhile"
    )]
    Scanning(String),
    /// This key differs between source and target.
    #[error("differs: {0}")]
    Differs(String),
    /// The target has what was read from the source, but could not be shown to equal the source as
    /// it is now, for this reason.
    #[error("the target equals the source as it was read, but {0}")]
    ComparedAsRead(String),
    /// The comparison is not possible, for this reason.
    #[error("source and target are not compared: {0}")]
    NotCompared(String),
    /// The user of the source lacks these rights, which later writes may make necessary.
    #[error("the import may fail later or be incomplete, because {0}")]
    LacksRights(String),
}

/// What a migration is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It checks a file, or waits for a snapshot.
    #[default]
    Preparing,
    /// It copies keys.
    Copying,
    /// It replays the writes of the source.
    Following,
    /// It was asked to cut over, and waits until the source gets no more writes.
    Draining,
    /// It sets the final expiry times.
    Finishing,
    /// It compares source and target.
    Comparing,
}

/// The counters of a migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The stage; that of the slowest shard of a Redis Cluster.
    pub stage: Stage,
    /// The keys that were copied.
    pub keys: u64,
    /// About their size.
    pub bytes: u64,
    /// The libraries of functions that were copied.
    pub libraries: u64,
    /// The writes of the source after its snapshot.
    pub writes: u64,
    /// The bytes of writes that are not replayed yet.
    pub lag_bytes: u64,
    /// The keys whose writes could not be replayed, and which are yet to be copied again.
    pub stale_keys: u64,
    /// The keys that were compared.
    pub compared: u64,
    /// How many things were not carried over.
    pub omitted: u64,
}

impl Monitor {
    /// A monitor that passes each notice to `notify` at once.
    pub fn new(notify: impl Fn(Notice) + Send + Sync + 'static) -> Self {
        Self { notify: Some(Box::new(notify)), ..Self::default() }
    }

    /// The counters now.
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

    /// Lets a migration that follows end, as soon as its source gets no more writes.
    pub fn cut_over(&self) {
        self.is_cutting_over.store(true, Relaxed);
    }

    /// Whether [`Monitor::cut_over`] was called.
    pub fn is_cutting_over(&self) -> bool {
        self.is_cutting_over.load(Relaxed)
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

    /// Whether the key, or a part of it, was named as not carried over.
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

/// A key as notices name it.
pub(crate) fn key_name(database: u64, name: &[u8]) -> String {
    let name = name[..name.len().min(NAME_BYTES_MAX)].escape_ascii();
    format!("key \"{name}\" of database {database}")
}
