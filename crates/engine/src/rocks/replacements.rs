//! Keeps readers from what a [replacement](super::replace) leaves of the old rows.
//!
//! No client reads a range while it is replaced. Two kinds of readers remain. Other groups look at
//! the records of partitions and groups, and find none meanwhile. A lasting view, such as that of a
//! backup, fails in a range that was replaced since it was opened.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use flin_storage::engine::{EngineError, KeyRange, Reader, Result, Visit, contains};
use flin_storage::mutex::lock;

/// The running replacement of an engine, and its lasting views.
#[derive(Debug, Default)]
pub(super) struct Replacements {
    /// Spares readers the lock.
    is_running: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    running: Vec<KeyRange>,
    views: Vec<Weak<Mutex<Vec<KeyRange>>>>,
}

/// A replacement, which ends when this is dropped.
pub(super) struct Replacement<'a>(&'a Replacements);

/// The ranges that were replaced since a view was opened.
pub(super) struct Replaced(Arc<Mutex<Vec<KeyRange>>>);

/// A view that fails in replaced ranges.
pub(super) struct LastingReader<'a> {
    pub(super) view: &'a dyn Reader,
    pub(super) replaced: &'a Replaced,
}

impl Replacements {
    pub(super) fn begin(&self, ranges: &[KeyRange]) -> Replacement<'_> {
        let mut state = lock(&self.state);
        state.running = ranges.to_vec();
        for view in state.views.iter().filter_map(Weak::upgrade) {
            lock(&view).extend_from_slice(ranges);
        }
        self.is_running.store(true, Ordering::SeqCst);
        Replacement(self)
    }

    /// Whether `key` is being replaced.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        self.is_running.load(Ordering::SeqCst)
            && lock(&self.state).running.iter().any(|range| contains(range, key))
    }

    /// Collects the replacements from now on. Call it before the view is opened.
    pub(super) fn watch(&self) -> Replaced {
        let mut state = lock(&self.state);
        let replaced = Arc::new(Mutex::new(state.running.clone()));
        state.views.retain(|view| view.strong_count() > 0);
        state.views.push(Arc::downgrade(&replaced));
        Replaced(replaced)
    }
}

impl Drop for Replacement<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.running.clear();
        self.0.is_running.store(false, Ordering::SeqCst);
    }
}

impl LastingReader<'_> {
    /// Has to follow the read, which is good if no replacement had begun by its end.
    fn check(&self, is_affected: impl Fn(&KeyRange) -> bool) -> Result<()> {
        if lock(&self.replaced.0).iter().any(is_affected) {
            return Err(EngineError::new("read a view", "the data were replaced meanwhile"));
        }
        Ok(())
    }

    fn check_range(&self, from: &[u8], to: &[u8]) -> Result<()> {
        self.check(|(start, end)| from < &end[..] && &start[..] < to)
    }
}

impl Reader for LastingReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        self.check(|range| contains(range, key)).map(|()| value)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.view.scan(from, to, visit)?;
        self.check_range(from, to)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.view.scan_back(from, to, visit)?;
        self.check_range(from, to)
    }
}
