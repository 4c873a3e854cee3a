//! Measures an executor's work in steps rather than time, so that its limits are the same on every
//! host.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;

use flin_storage::engine::{EngineError, Reader, Result, Visit};
use flin_storage::merge::Direction;

/// The number of value bytes that count as one step.
pub(crate) const STEP_BYTES: usize = 256;

/// A reader that counts one *step* per row, which is about half a microsecond of work. Reads fail
/// once the limit is exceeded.
pub struct MeteredReader<'a> {
    reader: &'a dyn Reader,
    steps: Cell<usize>,
    steps_max: Cell<usize>,
}

impl<'a> MeteredReader<'a> {
    /// Wraps `reader`, initially without a limit.
    pub fn new(reader: &'a dyn Reader) -> Self {
        MeteredReader { reader, steps: Cell::new(0), steps_max: Cell::new(usize::MAX) }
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

    fn visit(&self, direction: Direction, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        direction.scan(self.reader, from, to, &mut |key, value| {
            self.count(1 + value.len() / STEP_BYTES);
            if self.is_exceeded() { ControlFlow::Break(()) } else { visit(key, value) }
        })?;
        self.check()
    }
}

impl Reader for MeteredReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.count(1);
        self.check()?;
        self.reader.get(key)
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
