//! Stops a script that takes too much time or memory.
//!
//! Lua can only be interrupted with an error, and scripts can catch errors. So the reason is also
//! kept outside of Lua, and every function that catches errors calls [`Limits::check`].

use std::cell::{Cell, RefCell};

use crate::errors::{Error, Result};
use crate::host::StopCheck;

/// The most memory of one interpreter, garbage included.
pub const MEMORY_BYTES_MAX: usize = 128 << 20;

/// Few, because one instruction can copy megabytes.
pub(crate) const INSTRUCTIONS_PER_CHECK: i32 = 200;
const STEPS_PER_CHECK: usize = 4_096;
/// All calls between two checks of the hook read shorter strings within a few milliseconds.
const LONG_STRING_BYTES: usize = 64 << 10;
/// Most strings that scripts build fit into this, so their buffer never grows.
const BUFFER_BYTES: usize = 256;

/// Why a script did not run to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// The host aborted a command, or its check said so.
    #[error("stopped by the host")]
    ByHost,
    /// It needed more than [`MEMORY_BYTES_MAX`].
    #[error("out of memory")]
    OutOfMemory,
}

/// What one interpreter uses, and whether its script may go on.
#[derive(Default)]
pub(crate) struct Limits {
    should_stop: RefCell<Option<StopCheck>>,
    stopped: Cell<Option<Stopped>>,
    /// The bytes that Lua has allocated.
    pub(crate) lua_bytes: Cell<usize>,
    /// The bytes that all [`Meter`]s have reserved. Callbacks of `gsub` nest them.
    reserved_bytes: Cell<usize>,
    /// How many calls of `gsub` are on the stack.
    pub(crate) gsub_depth: Cell<usize>,
    /// Whether a stack has overflowed. That ends the script, and the interpreter is not used again.
    pub(crate) has_overflowed: Cell<bool>,
    /// How many allocations succeed before one finds the memory full.
    #[cfg(test)]
    pub(crate) allocations_left: Cell<Option<usize>>,
}

impl Limits {
    /// Calls `run`, whose result counts only if it was not stopped.
    pub(crate) fn watch<T>(
        &self,
        should_stop: StopCheck,
        run: impl FnOnce() -> T,
    ) -> Result<T, Stopped> {
        self.should_stop.replace(Some(should_stop));
        let result = run();
        self.should_stop.take();
        self.stopped.get().map_or(Ok(result), Err)
    }

    /// Forgets why the last script was stopped.
    pub(crate) fn reset(&self) {
        self.stopped.set(None);
    }

    /// Asks the host, and fails if the script has to stop.
    pub(crate) fn check(&self) -> Result<()> {
        self.ensure_running()?;
        match &*self.should_stop.borrow() {
            Some(should_stop) if should_stop() => Err(self.stop(Stopped::ByHost)),
            _ => Ok(()),
        }
    }

    /// Precedes the reading of a string of so many `bytes`. Lua's hook counts that as one
    /// instruction, however long it takes.
    #[inline]
    pub(crate) fn check_before_reading(&self, bytes: usize) -> Result<()> {
        if bytes < LONG_STRING_BYTES { Ok(()) } else { self.check() }
    }

    /// Fails if the script has been stopped.
    pub(crate) fn ensure_running(&self) -> Result<()> {
        if self.stopped.get().is_some() { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Stops the script, and returns the error to raise. The first reason counts.
    pub(crate) fn stop(&self, reason: Stopped) -> Error {
        self.stopped.set(self.stopped.get().or(Some(reason)));
        Error::Stopped
    }

    /// Stops the script unless Lua has room for `bytes` more.
    pub(crate) fn ensure_room(&self, bytes: usize) -> Result<()> {
        if bytes.saturating_add(self.lua_bytes.get()) > MEMORY_BYTES_MAX {
            return Err(self.stop(Stopped::OutOfMemory));
        }
        Ok(())
    }

    /// Like [`Limits::ensure_room`], for an allocation of Lua itself.
    pub(crate) fn admit(&self, bytes: usize) -> Result<()> {
        #[cfg(test)]
        if let Some(left) = self.allocations_left.get() {
            self.allocations_left.set(left.checked_sub(1));
            if left == 0 {
                return self.ensure_room(usize::MAX);
            }
        }
        self.ensure_room(bytes)
    }
}

/// Counts the time and memory that Rust uses for a script, which Lua's hook and allocator do not
/// see.
pub(crate) struct Meter<'a> {
    limits: &'a Limits,
    steps: usize,
    used_bytes: usize,
    reserved_bytes: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(limits: &'a Limits) -> Self {
        Meter { limits, steps: 0, used_bytes: 0, reserved_bytes: 0 }
    }

    /// Counts `steps` of work that take constant time each.
    #[inline]
    pub(crate) fn work(&mut self, steps: usize) -> Result<()> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps < STEPS_PER_CHECK { Ok(()) } else { self.check() }
    }

    /// Counts `bytes` that are about to be allocated and filled.
    #[inline]
    pub(crate) fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        self.work(bytes)
    }

    #[cold]
    fn check(&mut self) -> Result<()> {
        self.steps = 0;
        let total = &self.limits.reserved_bytes;
        let bytes = total.get().saturating_add(self.used_bytes - self.reserved_bytes);
        self.limits.ensure_room(bytes)?;

        total.set(bytes);
        self.reserved_bytes = self.used_bytes;
        self.limits.check()
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        let total = &self.limits.reserved_bytes;
        total.set(total.get() - self.reserved_bytes);
    }
}

/// A string that is built within the limits.
pub(crate) struct Buffer<'a> {
    pub(crate) meter: Meter<'a>,
    bytes: Vec<u8>,
}

impl<'a> Buffer<'a> {
    pub(crate) fn new(limits: &'a Limits) -> Self {
        Buffer { meter: Meter::new(limits), bytes: Vec::with_capacity(BUFFER_BYTES) }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.meter.allocate(bytes.len())?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}
