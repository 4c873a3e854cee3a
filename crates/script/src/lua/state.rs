//! A Lua state with its allocator and its hook.

use std::alloc::{self, Layout};
use std::ffi::{c_int, c_void};
use std::panic::{self, AssertUnwindSafe};
use std::ptr;
use std::rc::Rc;

use mlua_sys::{self as ffi, lua_State};

use super::{Lua, Shared};
use crate::errors::Result;
use crate::limits::{INSTRUCTIONS_PER_CHECK, Limits, MEMORY_BYTES_MAX, Stopped};

/// The garbage collector should take one step per this many allocated bytes.
const COLLECTOR_STEP_BYTES: usize = 1_024;

/// Strings that are interned in advance. Otherwise Lua would create them outside of any protected
/// call, either after such a call has ended or in a coroutine that has not started. A failed
/// allocation at that point would jump over Rust frames or abort the process.
const PREINTERNED_STRINGS: [&str; 2] = ["error in error handling", "C stack overflow"];

/// A Lua state with only those standard libraries that cannot access the outside world.
pub(crate) struct State {
    main: *mut lua_State,
    shared: Rc<Shared>,
}

impl State {
    /// Creates a state. The values that `set_up` pushes stay on the stack, and become the arguments
    /// of each [`State::enter`].
    pub(crate) fn new(set_up: impl FnOnce(&Lua) -> Result<()>) -> Result<State> {
        let shared = Rc::new(Shared::default());
        // SAFETY: `shared` outlives the state. The allocator cannot fail yet, so `lua_newstate`
        // never returns null.
        let main = unsafe {
            let main = ffi::lua_newstate(allocate, Rc::as_ptr(&shared).cast_mut().cast());
            ffi::lua_sethook(main, Some(hook), ffi::LUA_MASKCOUNT, INSTRUCTIONS_PER_CHECK);
            main
        };
        let state = State { main, shared };

        // SAFETY: No other frame exists, and this one ends before the state.
        let lua = unsafe { Lua::new(main, None) };
        for open in [ffi::luaopen_base, ffi::luaopen_table, ffi::luaopen_string, ffi::luaopen_math]
        {
            // SAFETY: These are Lua's own functions.
            unsafe { lua.push_c_function(open)? };
            lua.call(0, 0)?;
        }

        for name in [c"assert", c"error"] {
            // SAFETY: The frame has free slots, the globals have no metatable, and no allocation
            // fails (rule 1). `raise_own_error` gets the upvalue that it expects.
            unsafe {
                ffi::lua_getfield_(main, ffi::LUA_GLOBALSINDEX, name.as_ptr());
                ffi::lua_pushcclosure(main, raise_own_error, 1);
                ffi::lua_setfield(main, ffi::LUA_GLOBALSINDEX, name.as_ptr());
            }
        }

        for (name, function) in [(c"pcall", pcall as ffi::lua_CFunction), (c"xpcall", xpcall)] {
            // SAFETY: Both functions accept any arguments. The globals have no metatable, and no
            // allocation fails (rule 1).
            unsafe {
                lua.push_c_function(function)?;
                ffi::lua_setfield(main, ffi::LUA_GLOBALSINDEX, name.as_ptr());
            }
        }

        for text in PREINTERNED_STRINGS {
            lua.push(text)?;
            // SAFETY: The value was just pushed, and the registry may allocate (rule 1).
            unsafe { ffi::luaL_ref(main, ffi::LUA_REGISTRYINDEX) };
        }

        set_up(&lua)?;
        Ok(state)
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.shared.limits
    }

    /// Calls `work` and discards the values that it pushed. If a native function panicked during
    /// the call, the panic is resumed here.
    pub(crate) fn enter<T>(&mut self, work: impl FnOnce(&Lua) -> T) -> T {
        self.limits().reset();
        // SAFETY: The state is borrowed exclusively, so this is its only frame.
        let lua = unsafe { Lua::new(self.main, None) };
        let result = work(&lua);
        // SAFETY: Nothing in `result` borrows from the frame.
        unsafe { lua.truncate(lua.argument_count()) };

        if let Some(payload) = self.shared.panic.take() {
            panic::resume_unwind(payload);
        }
        result
    }

    /// Frees all values that are unreachable.
    pub(crate) fn collect_garbage(&mut self) {
        let main = self.main;
        // SAFETY: The collector runs no code (rule 2), and no allocation fails (rule 1).
        self.enter(|_| unsafe { ffi::lua_gc(main, ffi::LUA_GCCOLLECT, 0) });
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // SAFETY: No frames are left, and closing the state runs no code (rule 2).
        unsafe { ffi::lua_close(self.main) };
    }
}

impl Shared {
    /// Returns the shared data of the state that `thread` belongs to.
    ///
    /// # Safety
    /// `thread` must belong to a `State` that lives for `'a`.
    pub(super) unsafe fn of<'a>(thread: *mut lua_State) -> &'a Shared {
        let mut shared = ptr::null_mut();
        // SAFETY: The allocator's user data is the `Shared` pointer that the state passed to Lua.
        unsafe {
            ffi::lua_getallocf(thread, &raw mut shared);
            &*shared.cast::<Shared>()
        }
    }

    /// Returns whether enough memory has been allocated that [`Shared::pace_collector`] should run.
    #[inline]
    pub(super) fn is_collector_behind(&self) -> bool {
        self.fresh_bytes.get() >= 4 * COLLECTOR_STEP_BYTES
    }

    /// Lets the garbage collector catch up. Lua's collector takes at most one step for each new
    /// value, regardless of its size, so a loop over large values would fill the memory with
    /// garbage. This function gives the collector the chance to take the missing steps.
    ///
    /// # Safety
    /// `thread` must belong to this state and have a free slot, and `runs_lua` must be false.
    #[cold]
    pub(super) unsafe fn pace_collector(&self, thread: *mut lua_State) {
        let bytes = self.fresh_bytes.take().min(MEMORY_BYTES_MAX);

        // Pushing a string only triggers a collector step if one is due, whereas `lua_gc` would
        // also cut the collector's pause short.
        for _ in 0..bytes / COLLECTOR_STEP_BYTES {
            // SAFETY: There is a free slot, and no allocation fails.
            unsafe {
                ffi::lua_pushlstring_(thread, c"".as_ptr(), 0);
                ffi::lua_pop(thread, 1);
            }
        }
    }

    /// Runs `work`. If it panics, saves the panic for later, stops the script and returns `None`.
    pub(super) fn catch_panic<T>(&self, work: impl FnOnce() -> Option<T>) -> Option<T> {
        panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|payload| {
            self.panic.set(Some(payload));
            self.limits.stop(Stopped::ByHost);
            None
        })
    }
}

/// Implements Lua's `realloc` callback and upholds rule 1. As Lua requires, it never fails when
/// shrinking a block.
unsafe extern "C" fn allocate(
    shared: *mut c_void,
    block: *mut c_void,
    old_size: usize,
    size: usize,
) -> *mut c_void {
    // SAFETY: This is the pointer that `State::new` passed to Lua.
    let Shared { limits, runs_lua, fresh_bytes, .. } = unsafe { &*shared.cast::<Shared>() };
    if size > old_size && limits.admit(size - old_size).is_err() && runs_lua.get() {
        return ptr::null_mut();
    }
    limits.lua_bytes.set(limits.lua_bytes.get() - old_size + size);
    fresh_bytes.set(fresh_bytes.get().saturating_add(size.saturating_sub(old_size)));

    let layout = |size| Layout::from_size_align(size, align_of::<f64>()).expect("it is limited");
    // SAFETY: Lua passes either a block allocated by this function along with its size, or null
    // with size 0.
    let block = unsafe {
        match (old_size, size) {
            (0, 0) => return ptr::null_mut(),
            (_, 0) => {
                alloc::dealloc(block.cast(), layout(old_size));
                return ptr::null_mut();
            }
            (0, _) => alloc::alloc(layout(size)),
            (_, _) => alloc::realloc(block.cast(), layout(old_size), size),
        }
    };
    if block.is_null() {
        alloc::handle_alloc_error(layout(size));
    }
    block.cast()
}

/// Runs Lua's `assert` or `error`, which is the upvalue, and records that an error from it is the
/// script's own. The function runs in this call's frame, so its messages and levels do not change.
unsafe extern "C-unwind" fn raise_own_error(thread: *mut lua_State) -> c_int {
    // SAFETY: Both functions accept any arguments and use no upvalues, and this frame owns nothing
    // (rule 5).
    unsafe {
        let Some(function) = ffi::lua_tocfunction(thread, ffi::lua_upvalueindex(1)) else {
            return 0;
        };
        let is_own_error = &Shared::of(thread).limits.is_own_error;

        is_own_error.set(true);
        let results = function(thread);
        is_own_error.set(false);
        results
    }
}

/// Replaces Lua's `pcall`, which pushes its status after the call, when the results may have filled
/// the frame. That fails Lua's API check in debug builds. This function pushes the status first.
unsafe extern "C-unwind" fn pcall(thread: *mut lua_State) -> c_int {
    // SAFETY: A new frame has free slots, and this one owns nothing (rule 5).
    unsafe {
        ffi::luaL_checkany(thread, 1);
        ffi::lua_pushboolean(thread, 1);
        ffi::lua_insert(thread, 1);

        let arguments = ffi::lua_gettop(thread) - 2;
        if ffi::lua_pcall(thread, arguments, ffi::LUA_MULTRET, 0) != ffi::LUA_OK {
            // Only the status and the error are left in the frame.
            ffi::lua_pushboolean(thread, 0);
            ffi::lua_replace(thread, 1);
        }
        ffi::lua_gettop(thread)
    }
}

/// Replaces Lua's `xpcall`, for the same reason as [`pcall`].
unsafe extern "C-unwind" fn xpcall(thread: *mut lua_State) -> c_int {
    // SAFETY: A new frame has free slots, and this one owns nothing (rule 5).
    unsafe {
        ffi::luaL_checkany(thread, 2);
        ffi::lua_settop(thread, 2);
        // The frame becomes: function, handler, status, function.
        ffi::lua_pushboolean(thread, 1);
        ffi::lua_pushvalue(thread, 1);

        if ffi::lua_pcall(thread, 0, ffi::LUA_MULTRET, 2) != ffi::LUA_OK {
            // Only the error follows the status.
            ffi::lua_pushboolean(thread, 0);
            ffi::lua_replace(thread, 3);
        }
        ffi::lua_gettop(thread) - 2
    }
}

/// Paces the garbage collector, and raises an error if the script has to stop. Coroutines inherit
/// this hook.
unsafe extern "C-unwind" fn hook(thread: *mut lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: Lua passes a thread with free slots, and this frame owns nothing (rule 5).
    unsafe {
        let shared = Shared::of(thread);
        if shared.is_collector_behind() {
            let ran_lua = shared.runs_lua.replace(false);
            shared.pace_collector(thread);
            shared.runs_lua.set(ran_lua);
        }

        if shared.catch_panic(|| shared.limits.check().ok()).is_none() {
            ffi::lua_pushnil(thread);
            ffi::lua_error(thread);
        }
    }
}
