//! A Lua state with its allocator and its hook.

use std::alloc::{self, Layout};
use std::ffi::c_void;
use std::panic::{self, AssertUnwindSafe};
use std::ptr;
use std::rc::Rc;

use mlua_sys::{self as ffi, lua_State};

use super::{Lua, Shared};
use crate::errors::Result;
use crate::limits::{INSTRUCTIONS_PER_CHECK, Limits, MEMORY_BYTES_MAX, Stopped};

/// How much allocated memory one step of the garbage collector makes up for.
const COLLECTOR_STEP_BYTES: usize = 1_024;

/// Lua makes these strings after a protected call has ended, and in a coroutine that has not
/// begun. A failed allocation there would jump over Rust or end the process, so they always exist.
const UNPROTECTED_TEXTS: [&str; 2] = ["error in error handling", "C stack overflow"];

/// Lua with the libraries that reach nothing outside of it.
pub(crate) struct State {
    main: *mut lua_State,
    shared: Rc<Shared>,
}

impl State {
    /// What `set_up` pushes stays on the stack, as the arguments of each [`State::enter`].
    pub(crate) fn new(set_up: impl FnOnce(&Lua) -> Result<()>) -> Result<State> {
        let shared = Rc::new(Shared::default());
        // SAFETY: `shared` outlives the state. Its allocator does not fail yet, so there is one.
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
            // SAFETY: These are functions of Lua itself.
            unsafe { lua.push_c_function(open)? };
            lua.call(0, 0)?;
        }
        for text in UNPROTECTED_TEXTS {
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

    /// Calls `work`, and discards what it has pushed. Resumes the panic of any function it called.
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
}

impl Drop for State {
    fn drop(&mut self) {
        // SAFETY: No frame is left, and closing runs no code (rule 2).
        unsafe { ffi::lua_close(self.main) };
    }
}

impl Shared {
    /// # Safety
    /// `thread` belongs to a `State`, which lives for `'a`.
    pub(super) unsafe fn of<'a>(thread: *mut lua_State) -> &'a Shared {
        let mut shared = ptr::null_mut();
        // SAFETY: This is what the state gave to its allocator.
        unsafe {
            ffi::lua_getallocf(thread, &raw mut shared);
            &*shared.cast::<Shared>()
        }
    }

    /// Whether so much was allocated that [`Shared::pace_collector`] is due.
    #[inline]
    pub(super) fn is_collector_behind(&self) -> bool {
        self.fresh_bytes.get() >= 4 * COLLECTOR_STEP_BYTES
    }

    /// Lua's collector takes at most one step for each new value, however large that is, so a loop
    /// over large values would fill the memory with garbage. This offers it the missing steps.
    ///
    /// # Safety
    /// `thread` belongs to this state and has a free slot, and `runs_lua` is false.
    #[cold]
    pub(super) unsafe fn pace_collector(&self, thread: *mut lua_State) {
        let bytes = self.fresh_bytes.take().min(MEMORY_BYTES_MAX);

        // Pushing a string takes a step only if one is due. `lua_gc` would also end a pause.
        for _ in 0..bytes / COLLECTOR_STEP_BYTES {
            // SAFETY: There is a free slot, and no allocation fails.
            unsafe {
                ffi::lua_pushlstring_(thread, c"".as_ptr(), 0);
                ffi::lua_pop(thread, 1);
            }
        }
    }

    /// If `work` panics, keeps the panic for later, stops the script and returns `None`.
    pub(super) fn catch_panic<T>(&self, work: impl FnOnce() -> Option<T>) -> Option<T> {
        panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|payload| {
            self.panic.set(Some(payload));
            self.limits.stop(Stopped::ByHost);
            None
        })
    }
}

/// Lua's `realloc`, which keeps rule 1. It never refuses to shrink a block, as Lua demands.
unsafe extern "C" fn allocate(
    shared: *mut c_void,
    block: *mut c_void,
    old_size: usize,
    size: usize,
) -> *mut c_void {
    // SAFETY: This is the pointer that `State::new` has given to Lua.
    let Shared { limits, runs_lua, fresh_bytes, .. } = unsafe { &*shared.cast::<Shared>() };
    if size > old_size && limits.admit(size - old_size).is_err() && runs_lua.get() {
        return ptr::null_mut();
    }
    limits.lua_bytes.set(limits.lua_bytes.get() - old_size + size);
    fresh_bytes.set(fresh_bytes.get().saturating_add(size.saturating_sub(old_size)));

    let layout = |size| Layout::from_size_align(size, align_of::<f64>()).expect("it is limited");
    // SAFETY: Lua passes a block of this function with its size, or null with the size 0.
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

/// Paces the collector, and raises an error if the script has to stop. Coroutines inherit the hook.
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
