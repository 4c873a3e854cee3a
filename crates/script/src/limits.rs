//! Stops a script that takes too much time or memory.
//!
//! Lua can only be interrupted with an error, and scripts can catch errors. So the reason is also kept outside of Lua, and every
//! function that catches errors calls [`check`].

use std::cell::Cell;

use mlua::{Error, HookTriggers, Lua, Result, VmState};

use crate::host::StopCheck;

/// The most memory of one interpreter, garbage included.
pub const MEMORY_BYTES_MAX: usize = 128 << 20;

/// Few, because one instruction can copy megabytes.
const INSTRUCTIONS_PER_CHECK: u32 = 200;
const STEPS_PER_CHECK: usize = 4_096;
/// More than the memory that Lua needs for one byte of a list of strings.
const EXPANSION_MAX: usize = 128;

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

struct Watchdog {
    should_stop: StopCheck,
    stopped: Option<Stopped>,
}

pub(crate) fn install(lua: &Lua) -> Result<()> {
    lua.set_memory_limit(MEMORY_BYTES_MAX)?;
    lua.set_app_data(Reserved::default());
    lua.set_app_data(Overflowed::default());
    let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
    // Coroutines inherit only the global hook.
    lua.set_global_hook(triggers, |lua, _| check(lua).map(|()| VmState::Continue))
}

/// Calls `run`, whose result counts only if it was not stopped.
pub(crate) fn watch<T>(
    lua: &Lua,
    should_stop: StopCheck,
    run: impl FnOnce() -> Result<T>,
) -> std::result::Result<Result<T>, Stopped> {
    lua.set_app_data(Watchdog { should_stop, stopped: None });
    let result = run();
    match (lua.remove_app_data::<Watchdog>().and_then(|watchdog| watchdog.stopped), result) {
        (Some(reason), _) => Err(reason),
        (None, Err(Error::MemoryError(_))) => Err(Stopped::OutOfMemory),
        (None, result) => Ok(result),
    }
}

/// Calls `build`, which makes strings of `input_bytes`, before or after a script runs.
///
/// With a limit on memory, mlua creates each string and sets each slot in a protected call, which takes longer than the work.
/// So there is none meanwhile if the strings cannot reach it. Never call this while a script runs: an allocation may call a
/// finalizer, which raises an error if the script has filled the stack.
pub(crate) fn build_strings<T>(
    lua: &Lua,
    input_bytes: usize,
    build: impl FnOnce() -> Result<T>,
) -> Result<T> {
    if input_bytes >= MEMORY_BYTES_MAX.saturating_sub(lua.used_memory()) / EXPANSION_MAX {
        return build();
    }
    let limit = lua.set_memory_limit(0)?;
    let values = build();
    lua.set_memory_limit(limit)?;
    values
}

/// Fails if the script has to stop.
pub(crate) fn check(lua: &Lua) -> Result<()> {
    let Some(mut watchdog) = lua.app_data_mut::<Watchdog>() else { return Ok(()) };
    if watchdog.stopped.is_none() && (watchdog.should_stop)() {
        watchdog.stopped = Some(Stopped::ByHost);
    }
    watchdog.stopped.map_or(Ok(()), |reason| Err(Error::external(reason)))
}

/// Stops the script, and returns the error to raise.
pub(crate) fn stop(lua: &Lua, reason: Stopped) -> Error {
    if let Some(mut watchdog) = lua.app_data_mut::<Watchdog>() {
        watchdog.stopped.get_or_insert(reason);
    }
    Error::external(reason)
}

/// Whether the stack of an interpreter has overflowed. That ends the script, and the interpreter is not used again.
///
/// Any allocation may call a finalizer, and on a full stack that raises an error where mlua expects none. Lua then jumps over the
/// frames of Rust, whose locks are never released.
#[derive(Default)]
struct Overflowed(Cell<bool>);

/// Notes whether `text`, that of an error, tells of a stack overflow.
pub(crate) fn note_error(lua: &Lua, text: &[u8]) {
    if (text.ends_with(b"stack overflow") || text == b"error in error handling")
        && let Some(overflowed) = lua.app_data_ref::<Overflowed>()
    {
        overflowed.0.set(true);
    }
}

pub(crate) fn has_overflowed(lua: &Lua) -> bool {
    lua.app_data_ref::<Overflowed>().is_some_and(|overflowed| overflowed.0.get())
}

/// The bytes that all [`Meter`]s of an interpreter have reserved. Callbacks of `gsub` nest them.
#[derive(Default)]
struct Reserved(usize);

/// Counts the time and memory that Rust uses for a script, which Lua's hook and allocator do not see.
pub(crate) struct Meter<'a> {
    lua: &'a Lua,
    steps: usize,
    used_bytes: usize,
    reserved_bytes: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(lua: &'a Lua) -> Self {
        Meter { lua, steps: 0, used_bytes: 0, reserved_bytes: 0 }
    }

    /// Counts `steps` of work that take constant time each.
    pub(crate) fn work(&mut self, steps: usize) -> Result<()> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps < STEPS_PER_CHECK {
            return Ok(());
        }
        self.steps = 0;
        if let Some(mut total) = self.lua.app_data_mut::<Reserved>() {
            let bytes = total.0.saturating_add(self.used_bytes - self.reserved_bytes);
            if bytes.saturating_add(self.lua.used_memory()) > MEMORY_BYTES_MAX {
                return Err(stop(self.lua, Stopped::OutOfMemory));
            }
            (total.0, self.reserved_bytes) = (bytes, self.used_bytes);
        }
        check(self.lua)
    }

    /// Counts `bytes` that are about to be allocated and filled.
    pub(crate) fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        self.work(bytes)
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        if self.reserved_bytes > 0
            && let Some(mut total) = self.lua.app_data_mut::<Reserved>()
        {
            total.0 -= self.reserved_bytes;
        }
    }
}

/// A string that is built within the limits.
pub(crate) struct Buffer<'a> {
    pub(crate) meter: Meter<'a>,
    bytes: Vec<u8>,
}

impl<'a> Buffer<'a> {
    pub(crate) fn new(lua: &'a Lua) -> Self {
        Buffer { meter: Meter::new(lua), bytes: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.meter.allocate(bytes.len())?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<mlua::LuaString> {
        self.meter.lua.create_string(self.bytes)
    }
}
