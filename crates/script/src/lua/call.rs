//! Calls from Rust into Lua and from Lua into Rust, and the propagation of their errors.

use std::ffi::{CStr, CString, c_int};
use std::{mem, ptr};

use mlua_sys::{self as ffi, lua_State};

use super::{Lua, Native, Shared, Slot, Table, Value};
use crate::errors::{Error, Result, SANDBOX};

/// The registry key that holds the value of an [`Error::Raised`]. It cannot collide with
/// references, which are positive.
const RAISED: c_int = -1;

impl Lua {
    pub(crate) fn function_name(&self) -> &'static str {
        self.function.map_or("?", |function| function.0)
    }

    /// Returns the table that the running function was created with.
    pub(crate) fn upvalue(&self) -> Table<'_> {
        assert!(self.function.is_some(), "only a function has upvalues");
        // SAFETY: A function is running, and its upvalues never change.
        match unsafe { self.value(ffi::lua_upvalueindex(2)) } {
            Value::Table(table) => table,
            _ => panic!("{} was made without a table", self.function_name()),
        }
    }

    /// Stores `functions` under their names in the table at the top of the stack.
    pub(crate) fn set_functions(&self, functions: &'static [Native], upvalue: Value) -> Result<()> {
        for function in functions {
            self.push(function.0)?;
            self.push_function(function, upvalue)?;
            self.set_pair()?;
        }
        Ok(())
    }

    /// Pushes `function`. If `upvalue` is a table, the function can access it with
    /// [`Lua::upvalue`].
    pub(crate) fn push_function(&self, function: &'static Native, upvalue: Value) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: There is a free slot, and Lua never dereferences the pointer.
        unsafe {
            ffi::lua_pushlightuserdata(self.thread, ptr::from_ref(function).cast_mut().cast())
        };
        self.push(upvalue)?;
        // SAFETY: The trampoline gets the two upvalues that it expects.
        self.allocate(0, || unsafe { ffi::lua_pushcclosure(self.thread, trampoline, 2) })
    }

    /// Pushes a function that takes a table and a key and returns `table[key]`, respecting
    /// metamethods.
    pub(crate) fn push_index_function(&self) -> Result<()> {
        unsafe extern "C-unwind" fn index(thread: *mut lua_State) -> c_int {
            // SAFETY: Both slots exist, and there are no destructors here for an error to skip.
            unsafe {
                ffi::lua_settop(thread, 2);
                ffi::lua_gettable_(thread, 1);
            }
            1
        }
        // SAFETY: `index` can be called with any arguments, as explained above.
        unsafe { self.push_c_function(index) }
    }

    /// Pushes a raw C function.
    ///
    /// # Safety
    /// It must be safe for Lua to call `function` with any arguments.
    pub(super) unsafe fn push_c_function(&self, function: ffi::lua_CFunction) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: There is a free slot.
        self.allocate(0, || unsafe { ffi::lua_pushcclosure(self.thread, function, 0) })
    }

    /// Pops `arguments` values and the function below them, calls the function, and pushes its
    /// first `results` return values.
    pub(crate) fn call(&self, arguments: usize, results: u8) -> Result<()> {
        self.expect_pushed(arguments.saturating_add(1));
        self.reserve(results.into())?;
        // SAFETY: The slots were just checked, and the call is protected.
        let status = self.run_lua(|| unsafe {
            ffi::lua_pcall(self.thread, arguments as c_int, results.into(), 0)
        })?;
        if status == ffi::LUA_OK {
            return Ok(());
        }

        // SAFETY: The error is in the top slot.
        self.allocate(0, || unsafe {
            ffi::lua_rawseti_(self.thread, ffi::LUA_REGISTRYINDEX, RAISED);
        })?;
        Err(Error::Raised)
    }

    /// Compiles `code` and pushes the resulting function. The function uses `globals` if given, and
    /// Lua's own globals otherwise. `code` must be source text, because Lua does not verify
    /// bytecode. `name` is truncated at its first zero byte.
    pub(crate) fn compile(&self, name: &str, code: &[u8], globals: Option<Table>) -> Result<()> {
        if code.starts_with(&ffi::LUA_SIGNATURE[..1]) {
            return Err(Error::Syntax("attempt to load a binary chunk (mode is 't')".into()));
        }

        let name = name.split('\0').next().unwrap_or_default();
        let c_name = CString::new(name).expect("it has no zero byte");
        // Keep the name on the stack, because the parser does not protect it from the garbage
        // collector (CVE-2025-49844).
        self.push(name)?;
        let _name = self.hold::<1>();

        self.reserve(1)?;
        // SAFETY: There is a slot for the result, and the parser is protected.
        let status = self.run_lua(|| unsafe {
            ffi::luaL_loadbuffer(self.thread, code.as_ptr().cast(), code.len(), c_name.as_ptr())
        })?;
        if status != ffi::LUA_OK {
            let error = self.hold::<1>();
            let text = self.coerce_string(error.value())?.unwrap_or_default();
            let text = String::from_utf8_lossy(&text).into_owned();
            let is_syntax = status == ffi::LUA_ERRSYNTAX;
            return Err(if is_syntax { Error::Syntax(text) } else { Error::Text(text) });
        }

        if let Some(globals) = globals {
            self.push(Value::Table(globals))?;
            // SAFETY: The table is above the function.
            unsafe { ffi::lua_setfenv(self.thread, -2) };
        }
        Ok(())
    }

    /// Returns the chunk and line of the caller that is `level` frames above this one, if that
    /// caller is user code.
    pub(crate) fn position(&self, level: u8) -> Option<String> {
        // SAFETY: The debug record is plain data. Lua fills it in without allocating, and
        // null-terminates the name.
        let (chunk, line) = unsafe {
            let mut call: ffi::lua_Debug = mem::zeroed();
            if ffi::lua_getstack(self.thread, level.into(), &raw mut call) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.thread, c"Sl".as_ptr(), &raw mut call);
            let chunk = CStr::from_ptr(call.short_src.as_ptr());
            (chunk.to_string_lossy().into_owned(), call.currentline)
        };
        (line >= 0 && chunk != SANDBOX[1..]).then(|| format!("{chunk}:{line}"))
    }

    /// Pushes the value that scripts see for `error`.
    fn push_error(&self, error: Error) -> Result<()> {
        match error {
            Error::Reply(text) => self.push_tagged("err", text.as_str()),
            Error::Message(text) => match self.position(1) {
                Some(position) => self.push(format!("{position}: {text}").as_str()),
                None => self.push(text.as_str()),
            },
            Error::Text(text) | Error::Syntax(text) => self.push(text.as_str()),
            Error::Raised => {
                self.reserve(2)?;
                // SAFETY: There are two free slots, and the registry is a table.
                self.allocate(0, || unsafe {
                    ffi::lua_rawgeti_(self.thread, ffi::LUA_REGISTRYINDEX, RAISED);
                    ffi::lua_pushnil(self.thread);
                    ffi::lua_rawseti_(self.thread, ffi::LUA_REGISTRYINDEX, RAISED);
                })
            }
            Error::Stopped => Err(error),
        }
    }

    /// Runs `protected`, a protected Lua call in which allocations may fail, and returns its
    /// status.
    fn run_lua(&self, protected: impl FnOnce() -> c_int) -> Result<c_int> {
        assert_eq!(self.traversals.get(), 0, "code could change a table that is being traversed");
        self.limits().ensure_running()?;

        self.shared().runs_lua.set(true);
        let status = protected();
        self.shared().runs_lua.set(false);

        self.limits().ensure_running()?;
        Ok(status)
    }
}

impl Value<'_> {
    /// Returns whether this is a function that is written in Lua, and therefore runs the hook.
    pub(crate) fn is_lua_function(self) -> bool {
        let Value::Function(Slot { lua, index }) = self else { return false };
        // SAFETY: The slot exists, and is only read.
        unsafe { ffi::lua_iscfunction(lua.thread, index) == 0 }
    }
}

/// Calls the [`Native`] that is stored in the first upvalue.
unsafe extern "C-unwind" fn trampoline(thread: *mut lua_State) -> c_int {
    // SAFETY: This closure was created by `push_function`. Everything that Rust owns is dropped
    // inside `catch_panic` (rule 5), and an empty frame has free slots.
    unsafe {
        let function = &*ffi::lua_touserdata(thread, ffi::lua_upvalueindex(1)).cast::<Native>();
        let shared = Shared::of(thread);

        shared.runs_lua.set(false);
        let results = shared.catch_panic(|| {
            let lua = Lua::new(thread, Some(function));
            let error = match function.1(&lua) {
                Ok(()) => return Some(lua.pushed_count() as c_int),
                Err(error) => error,
            };
            lua.truncate(0);
            // Pushing the error only fails if the script is stopped, in which case the script
            // cannot catch the error anyway.
            _ = Lua::new(thread, Some(function)).push_error(error);
            None
        });
        shared.runs_lua.set(true);

        if let Some(count) = results {
            return count;
        }
        ffi::lua_settop(thread, 1);
        ffi::lua_error(thread)
    }
}
