//! Prevents readers from seeing what is left of the old rows during a
//! [replacement](super::replace).
//!
//! No client reads a range while it is being replaced, which leaves two kinds of readers. Other
//! Raft groups look up partition and group records, which appear to be absent during the
//! replacement. A lasting view, such as a backup's, fails when it reads a range that has been
//! replaced since the view was opened.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use flin_storage::engine::{EngineError, KeyRange, Reader, Result, Visit, contains};
use flin_storage::mutex::lock;

/// An engine's running replacement and its open lasting views.
#[derive(Debug, Default)]
pub(super) struct Replacements {
    /// Whether a replacement is running. The flag lets readers skip the lock.
    is_running: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    running: Vec<KeyRange>,
    views: Vec<Weak<Mutex<Vec<KeyRange>>>>,
}

/// A guard for a running replacement, which ends when the guard is dropped.
pub(super) struct Replacement<'a>(&'a Replacements);

/// The ranges that have been replaced since a view was opened.
pub(super) struct Replaced(Arc<Mutex<Vec<KeyRange>>>);

/// A view whose reads fail in ranges that have been replaced.
pub(super) struct LongLivedReader<'a> {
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

    /// Returns whether `key` is being replaced.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        self.is_running.load(Ordering::SeqCst)
            && lock(&self.state).running.iter().any(|range| contains(range, key))
    }

    /// Starts recording the ranges that are replaced from this point on. Call this before opening
    /// the view.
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

impl LongLivedReader<'_> {
    /// Fails if a replacement affects the read. This must be called after the read, because a read
    /// is only valid if no replacement had begun by the time it finished.
    fn check(&self, is_affected: impl Fn(&KeyRange) -> bool) -> Result<()> {
        if lock(&self.replaced.0).iter().any(is_affected) {
            return Err(EngineError::new("read a view", "the data was replaced concurrently"));
        }
        Ok(())
    }

    fn check_range(&self, from: &[u8], to: &[u8]) -> Result<()> {
        self.check(|(start, end)| from < &end[..] && &start[..] < to)
    }
}

impl Reader for LongLivedReader<'_> {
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
