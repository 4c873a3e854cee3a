//! Stops scripts that use too much time or memory.
//!
//! The only way to interrupt Lua is to raise an error, but scripts can catch errors. The reason for
//! stopping is therefore also stored outside of Lua, and every function that catches errors calls
//! [`Limits::check`].

use std::cell::{Cell, RefCell};

use crate::errors::{Error, Result};
use crate::host::{MemoryCheck, StopCheck};

/// The maximum memory of one interpreter, including garbage.
pub const MEMORY_BYTES_MAX: usize = 128 << 20;

/// The number of Lua instructions between checks. It is small because a single instruction can copy
/// megabytes.
pub(crate) const INSTRUCTIONS_PER_CHECK: i32 = 200;
/// The growth of an interpreter's memory after which its host is asked again.
const BYTES_PER_MEMORY_CHECK: usize = 1 << 20;
const STEPS_PER_CHECK: usize = 4_096;
/// Reading a string of at least this length triggers a check. With shorter strings, all the calls
/// that run between two of the hook's checks finish within a few milliseconds.
const LONG_STRING_BYTES: usize = 64 << 10;
/// The initial capacity of a buffer. Most strings that scripts build fit in it, so their buffer
/// never has to grow.
const BUFFER_BYTES: usize = 256;

/// The reason why a script did not run to completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// The host aborted a command, or its stop check returned true.
    #[error("stopped by the host")]
    ByHost,
    /// The script needed more than [`MEMORY_BYTES_MAX`].
    #[error("out of memory")]
    OutOfMemory,
}

/// Tracks an interpreter's resource usage, and whether its script may continue.
#[derive(Default)]
pub(crate) struct Limits {
    should_stop: RefCell<Option<StopCheck>>,
    may_use: RefCell<Option<MemoryCheck>>,
    /// The number of bytes that the running script found allocated, which it is not charged for.
    inherited_bytes: Cell<usize>,
    /// The number of bytes up to which the interpreter may grow without another check.
    checked_bytes: Cell<usize>,
    stopped: Cell<Option<Stopped>>,
    /// The number of bytes that Lua has allocated.
    pub(crate) lua_bytes: Cell<usize>,
    /// The number of bytes reserved by all [`Meter`]s. Several meters can be active at the same
    /// time, because `gsub` callbacks nest them.
    reserved_bytes: Cell<usize>,
    /// The number of `gsub` calls on the stack.
    pub(crate) gsub_depth: Cell<usize>,
    /// Whether a stack has overflowed. An overflow stops the script, and the interpreter is not
    /// reused.
    pub(crate) has_overflowed: Cell<bool>,
    /// Whether the error that is propagating was raised by `error` or `assert`. Its text alone
    /// cannot distinguish it from a stack overflow.
    pub(crate) is_own_error: Cell<bool>,
    /// The number of allocations that will succeed before one fails as if memory were exhausted.
    #[cfg(test)]
    pub(crate) allocations_left: Cell<Option<usize>>,
}

impl Limits {
    /// Calls `run` with the host's checks installed. If the script was stopped, discards the result
    /// and returns the reason.
    pub(crate) fn watch<T>(
        &self,
        should_stop: StopCheck,
        may_use: Option<MemoryCheck>,
        run: impl FnOnce() -> T,
    ) -> Result<T, Stopped> {
        self.should_stop.replace(Some(should_stop));
        self.may_use.replace(may_use);
        self.inherited_bytes.set(self.lua_bytes.get());
        self.checked_bytes.set(0);

        let result = run();
        self.should_stop.take();
        self.may_use.take();
        self.stopped.get().map_or(Ok(result), Err)
    }

    /// Clears the reason why the last script was stopped.
    pub(crate) fn reset(&self) {
        self.stopped.set(None);
        self.is_own_error.set(false);
    }

    /// Runs the host's stop check, and fails if the script has to stop.
    pub(crate) fn check(&self) -> Result<()> {
        self.ensure_running()?;
        match &*self.should_stop.borrow() {
            Some(should_stop) if should_stop() => Err(self.stop(Stopped::ByHost)),
            _ => Ok(()),
        }
    }

    /// Runs the stop check before a long string is read, where `bytes` is the string's length.
    /// Lua's hook counts the read as a single instruction, however long it takes.
    #[inline]
    pub(crate) fn check_before_reading(&self, bytes: usize) -> Result<()> {
        if bytes < LONG_STRING_BYTES { Ok(()) } else { self.check() }
    }

    /// Fails if the script has been stopped.
    pub(crate) fn ensure_running(&self) -> Result<()> {
        if self.stopped.get().is_some() { Err(Error::Stopped) } else { Ok(()) }
    }

    /// Stops the script and returns the error to raise. If the script is already stopped, the
    /// earlier reason is kept.
    pub(crate) fn stop(&self, reason: Stopped) -> Error {
        self.stopped.set(self.stopped.get().or(Some(reason)));
        Error::Stopped
    }

    /// Stops the script if `bytes` more bytes would exceed the memory limit.
    pub(crate) fn ensure_memory_available(&self, bytes: usize) -> Result<()> {
        let total = bytes.saturating_add(self.lua_bytes.get());
        if total <= self.checked_bytes.get() { Ok(()) } else { self.check_memory(total) }
    }

    #[cold]
    fn check_memory(&self, total: usize) -> Result<()> {
        if total > MEMORY_BYTES_MAX {
            return Err(self.stop(Stopped::OutOfMemory));
        }
        if let Some(may_use) = &*self.may_use.borrow()
            && !may_use(total.saturating_sub(self.inherited_bytes.get()))
        {
            return Err(self.stop(Stopped::ByHost));
        }

        self.checked_bytes.set(MEMORY_BYTES_MAX.min(total + BYTES_PER_MEMORY_CHECK));
        Ok(())
    }

    /// Works like [`Limits::ensure_memory_available`], but for Lua's own allocations.
    pub(crate) fn admit(&self, bytes: usize) -> Result<()> {
        #[cfg(test)]
        if let Some(left) = self.allocations_left.get() {
            self.allocations_left.set(left.checked_sub(1));
            if left == 0 {
                return self.ensure_memory_available(usize::MAX);
            }
        }
        self.ensure_memory_available(bytes)
    }
}

/// Meters the time and memory that Rust code uses on behalf of a script, which Lua's hook and
/// allocator cannot see.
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

    /// Accounts for `steps` units of constant-time work.
    #[inline]
    pub(crate) fn work(&mut self, steps: usize) -> Result<()> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps < STEPS_PER_CHECK { Ok(()) } else { self.check() }
    }

    /// Accounts for `bytes` bytes that are about to be allocated and filled.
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
        self.limits.ensure_memory_available(bytes)?;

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

/// A string buffer whose growth counts towards the limits.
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
