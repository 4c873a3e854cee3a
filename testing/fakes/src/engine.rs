//! An in-memory engine that can lose unflushed writes, for tests and simulations.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, ControlFlow};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use flin_data::keys::indexes;
use flin_storage::engine::{
    DiskBytes, Edit, Engine, EngineError, KeyRange, ReadView, Reader, Result, RowEdit, Stage,
    Visit, WriteBatch,
};

/// The maximum number of unflushed batches. A write that exceeds it triggers a flush, just as a
/// full memtable does in a real engine.
const UNFLUSHED_BATCHES_MAX: usize = 4_096;

type Pairs = BTreeMap<Bytes, Bytes>;

/// An in-memory [`Engine`]. Clones share the same data, so that a clone can outlive a crashed node.
#[derive(Clone, Debug, Default)]
pub struct MemoryEngine(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    pairs: Arc<Pairs>,
    /// The key-value pairs that survive a crash. They exclude the batches in `unflushed`.
    flushed: Pairs,
    unflushed: Vec<WriteBatch>,
    stages: BTreeMap<String, StagedPairs>,
    failing: bool,
    /// The number of further calls to `is_compacting` that return true.
    compacting_polls: u32,
    /// For each reclaim, whether a compaction was running.
    reclaims: Vec<bool>,
}

#[derive(Clone, Debug, Default)]
struct StagedPairs {
    pairs: Vec<(Bytes, Bytes)>,
    finished: bool,
}

struct MemoryStage {
    engine: MemoryEngine,
    name: String,
    pairs: Vec<(Bytes, Bytes)>,
}

struct Snapshot(Arc<Pairs>);

impl MemoryEngine {
    /// Creates an empty engine.
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a crash that keeps the first `batches` unflushed batches and loses the rest, along
    /// with all unfinished stages. The engine is usable again immediately, as if it had been
    /// restarted.
    pub fn crash(&self, batches: usize) {
        let mut state = self.state();
        state.flush_first(batches);
        state.unflushed.clear();
        state.pairs = Arc::new(state.flushed.clone());
        state.stages.retain(|_, stage| stage.finished);
        state.failing = false;
    }

    /// Simulates a compaction that ends after [`Engine::is_compacting`] has reported it `polls`
    /// times.
    pub fn begin_compaction(&self, polls: u32) {
        self.state().compacting_polls = polls;
    }

    /// Returns one item for each [reclaim](Engine::reclaim) so far, which is true if a compaction
    /// was running at the time.
    pub fn reclaims(&self) -> Vec<bool> {
        self.state().reclaims.clone()
    }

    /// Returns an independent engine with a copy of this engine's flushed data, like a volume
    /// snapshot.
    pub fn image(&self) -> Self {
        let state = self.state();
        let image = State {
            flushed: state.flushed.clone(),
            stages: state.stages.clone(),
            ..State::default()
        };

        let image = Self(Arc::new(Mutex::new(image)));
        image.crash(0);
        image
    }

    /// Returns the number of batches that a crash could lose.
    pub fn unflushed_batches(&self) -> usize {
        self.state().unflushed.len()
    }

    /// Sets whether the engine is failing. While it is, writes, flushes and installs return errors
    /// and change nothing.
    pub fn set_failing(&self, failing: bool) {
        self.state().failing = failing;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no operation on the memory engine panics halfway")
    }

    fn pairs(&self) -> Arc<Pairs> {
        self.state().pairs.clone()
    }
}

impl State {
    fn check(&self, act: &str) -> Result<()> {
        if self.failing {
            return Err(EngineError::new(act, io::Error::other("failpoint: engine")));
        }
        Ok(())
    }

    fn flush_first(&mut self, batches: usize) {
        let count = batches.min(self.unflushed.len());
        for batch in self.unflushed.drain(..count) {
            batch.edits.iter().for_each(|edit| apply(&mut self.flushed, edit));
        }
    }
}

fn apply(pairs: &mut Pairs, edit: &Edit) {
    if let Edit::Put { key, value } = edit {
        // Clone the `Bytes` handles, so that the copies kept for crashes share their memory.
        return drop(pairs.insert(key.clone(), value.clone()));
    }
    indexes::for_each_row([edit], &mut |edit| match edit {
        RowEdit::Put { key, value } => {
            pairs.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        RowEdit::Delete { key } => drop(pairs.remove(key)),
        RowEdit::DeleteRange { from, to } => {
            let keys: Vec<Bytes> = range(pairs, from, to).map(|(key, _)| key.clone()).collect();
            for key in keys {
                pairs.remove(&key);
            }
        }
    });
}

/// Returns the pairs with `from <= key < to`. The range is empty unless `from` is less than `to`.
fn range<'a>(
    pairs: &'a Pairs,
    from: &[u8],
    to: &[u8],
) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> {
    // `BTreeMap::range` panics if the start is greater than the end.
    let to = to.max(from);
    pairs.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)))
}

fn visit_all<'a>(pairs: impl Iterator<Item = (&'a Bytes, &'a Bytes)>, visit: Visit<'_>) {
    for (key, value) in pairs {
        if let ControlFlow::Break(()) = visit(key, value) {
            return;
        }
    }
}

impl Reader for Snapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        visit_all(range(&self.0, from, to), visit);
        Ok(())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        visit_all(range(&self.0, from, to).rev(), visit);
        Ok(())
    }
}

impl Reader for MemoryEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Snapshot(self.pairs()).get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        Snapshot(self.pairs()).scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        Snapshot(self.pairs()).scan_back(from, to, visit)
    }
}

impl Engine for MemoryEngine {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        let mut state = self.state();
        state.check("write a batch")?;
        let pairs = Arc::make_mut(&mut state.pairs);
        batch.edits.iter().for_each(|edit| apply(pairs, edit));
        state.unflushed.push(batch);
        if state.unflushed.len() > UNFLUSHED_BATCHES_MAX {
            state.flush_first(UNFLUSHED_BATCHES_MAX / 2);
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        let mut state = self.state();
        state.check("flush")?;
        state.flush_first(usize::MAX);
        Ok(())
    }

    fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.state().flushed.get(key).cloned())
    }

    fn with_snapshot(&self, read: ReadView<'_>) -> Result<()> {
        read(&Snapshot(self.pairs()))
    }

    fn with_memory(&self, read: ReadView<'_>) -> Result<bool> {
        self.with_snapshot(read).map(|()| true)
    }

    fn reclaim(&self, _from: &[u8], _to: &[u8]) {
        let mut state = self.state();
        let is_compacting = state.compacting_polls > 0;
        state.reclaims.push(is_compacting);
    }

    fn is_compacting(&self) -> bool {
        let mut state = self.state();
        let is_compacting = state.compacting_polls > 0;
        state.compacting_polls = state.compacting_polls.saturating_sub(1);
        is_compacting
    }

    fn disk_bytes(&self, (from, to): &KeyRange) -> DiskBytes {
        let pairs = self.pairs();
        let bytes = range(&pairs, from, to).map(|(key, value)| key.len() + value.len());
        DiskBytes { rows: bytes.sum::<usize>() as u64, shared: 0 }
    }

    fn stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        let mut state = self.state();
        state.check("begin a stage")?;
        state.stages.insert(name.to_owned(), StagedPairs::default());
        Ok(Box::new(MemoryStage { engine: self.clone(), name: name.to_owned(), pairs: Vec::new() }))
    }

    fn install(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        let mut state = self.state();
        let action = format!("install the stage {name}");
        state.check(&action)?;
        if !state.stages.get(name).is_some_and(|stage| stage.finished) {
            return Err(EngineError::new(action, "it is not finished"));
        }

        let staged = state.stages.remove(name).expect("it was just found");
        let deletions = ranges.iter().cloned().map(Edit::delete_range);
        let puts = staged.pairs.into_iter().map(|(key, value)| Edit::Put { key, value });
        let batch = WriteBatch { edits: deletions.chain(puts).collect() };

        let pairs = Arc::make_mut(&mut state.pairs);
        batch.edits.iter().for_each(|edit| apply(pairs, edit));
        state.unflushed.push(batch);
        state.flush_first(usize::MAX);
        Ok(())
    }

    fn discard_stage(&self, name: &str) -> Result<()> {
        self.state().stages.remove(name);
        Ok(())
    }
}

impl Stage for MemoryStage {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if self.pairs.last().is_some_and(|(last, _)| last[..] >= *key) {
            return Err(EngineError::new(
                format!("stage a pair in {}", self.name),
                "its key is not greater than the previous one",
            ));
        }
        self.pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<()> {
        let mut state = self.engine.state();
        let action = format!("finish the stage {}", self.name);
        state.check(&action)?;
        let Some(stage) = state.stages.get_mut(&self.name) else {
            return Err(EngineError::new(action, "it was discarded"));
        };
        *stage = StagedPairs { pairs: self.pairs, finished: true };
        Ok(())
    }
}
