//! Measures an executor's work in steps rather than time, so that its limits are the same on every
//! host.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;

use flin_storage::engine::{EngineError, Reader, Result, Visit};
use flin_storage::merge::Direction;

use crate::transaction::memory::ReplyMemory;

/// The number of value bytes that count as one step.
pub(crate) const STEP_BYTES: usize = 256;

/// A reader that counts one *step* per row, which is about half a microsecond of work. Reads fail
/// once the limit is exceeded, or once a memory budget has refused.
pub struct MeteredReader<'a> {
    reader: &'a dyn Reader,
    steps: Cell<usize>,
    steps_max: Cell<usize>,
    memory: Option<ReplyMemory<'a>>,
}

impl<'a> MeteredReader<'a> {
    /// Wraps `reader`, initially without a limit.
    pub fn new(reader: &'a dyn Reader) -> Self {
        MeteredReader {
            reader,
            steps: Cell::new(0),
            steps_max: Cell::new(usize::MAX),
            memory: None,
        }
    }

    /// Wraps `reader` for one operation, whose reply is counted in `memory`.
    pub(crate) fn reserving(reader: &'a dyn Reader, memory: ReplyMemory<'a>) -> Self {
        MeteredReader { memory: Some(memory), ..MeteredReader::new(reader) }
    }

    pub(crate) fn steps(&self) -> usize {
        self.steps.get()
    }

    /// Sets the limit to allow `steps` more steps.
    pub(crate) fn limit(&self, steps: usize) {
        self.steps_max.set(self.steps().saturating_add(steps));
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.steps() > self.steps_max.get()
    }

    pub(crate) fn count(&self, steps: usize) {
        self.steps.set(self.steps().saturating_add(steps));
    }

    fn check(&self) -> Result<()> {
        if self.is_exceeded() { Err(EngineError::new("read rows", "over limit")) } else { Ok(()) }
    }

    fn reserve(&self, row_bytes: usize) -> Result<()> {
        let Some(memory) = &self.memory else { return Ok(()) };
        memory.reserve(row_bytes).map_err(|abort| EngineError::new("read rows", abort))
    }

    fn visit(&self, direction: Direction, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        direction.scan(self.reader, from, to, &mut |key, value| {
            self.count(1 + value.len() / STEP_BYTES);
            if self.is_exceeded() || self.reserve(key.len() + value.len()).is_err() {
                return ControlFlow::Break(());
            }
            visit(key, value)
        })?;

        self.check()?;
        self.reserve(0)
    }
}

impl Reader for MeteredReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.count(1);
        self.check()?;

        let value = self.reader.get(key)?;
        self.reserve(value.as_ref().map_or(0, Bytes::len))?;
        Ok(value)
    }

    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.reader.peek(key)
    }

    fn entry_if_long(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.reader.entry_if_long(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Ascending, from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Descending, from, to, visit)
    }
}
