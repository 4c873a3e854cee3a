//! A safe interface to the Lua 5.1 C API. All of the crate's `unsafe` code is in this module.
//!
//! Lua raises errors with `longjmp`, which would skip the destructors of any Rust frames that it
//! jumps over. Wrapping each operation in a protected call would prevent that, but the protected
//! call takes longer than the operation itself. This module therefore eliminates every cause of an
//! error instead:
//!
//! 1. **No allocation fails while Rust code is running.** When the memory limit is reached, the
//!    allocator stops the script, but it only rejects allocations made by Lua code. If Rust code
//!    made the allocation, the current operation is allowed to complete, and then returns an error,
//!    as do all later operations. This also keeps tables far below the size at which they overflow.
//! 2. **The garbage collector runs no code.** Only full userdata can have finalizers. This module
//!    never creates any, and the sandbox does not expose `newproxy`.
//! 3. **Operations are raw and are checked in advance.** They call no metamethods, reserve their
//!    stack slots first, and reject nil and NaN as keys. No table is modified during a traversal.
//! 4. **Lua code only runs inside a protected call**, which is either [`Lua::call`] or
//!    [`Lua::compile`].
//! 5. **Rust code only raises an error where it has no destructors to run.** These places are the
//!    trampoline, after the native function has returned, the hook, and the C functions `index`,
//!    `pcall`, `xpcall` and `raise_own_error`, which only call Lua. Panics are caught in the
//!    trampoline and the hook. A panic stops the script, and is resumed once no C frames are left
//!    on the stack.
//! 6. **A borrowed value stays on the stack**, where the garbage collector can see it. A [`Value`]
//!    borrows from an argument or from a guard, and only the slots above those can be popped.
//!
//! ```text
//! the stack of one call:   | arguments | held | pushed |
//!                                             ^ floor
//! ```
//!
//! A function pushes its results and then returns. To build `{ok = "OK"}`, it pushes a table, a key
//! and a value, and calls [`Lua::set_pair`]. To read `t[1]`, it calls [`Table::get`], which returns
//! a guard that holds a slot until it is dropped. Misusing the stack causes a panic.
//!
//! Callers must uphold one rule themselves. A function must never store its [`Lua`], or a value
//! borrowed from it, where another function that it calls through Lua could find it. In that
//! function's frame, the same stack index would refer to a different slot.

mod call;
mod stack;
mod state;
mod table;
mod value;

use std::any::Any;
use std::cell::Cell;
use std::ffi::c_int;

use mlua_sys::lua_State;
pub(crate) use state::State;
pub(crate) use value::{integer, truncate};

use crate::errors::Result;
use crate::limits::Limits;

/// One frame of the Lua stack, which holds a call's arguments and the values that the call has
/// pushed.
pub(crate) struct Lua {
    thread: *mut lua_State,
    shared: *const Shared,
    /// The running function, or `None` for the bottom frame, which was not called by Lua.
    function: Option<&'static Native>,
    argument_count: c_int,
    /// The highest slot that a value may borrow from.
    floor: Cell<c_int>,
    traversals: Cell<usize>,
}

/// A named Rust function that scripts can call. The values that it pushes are its results.
pub(crate) struct Native(pub(crate) &'static str, pub(crate) fn(&Lua) -> Result<()>);

/// A value on the Lua stack.
#[derive(Clone, Copy, derive_more::From, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Value<'a> {
    Nil,
    /// `cjson.null`, the only userdata.
    #[strum(serialize = "userdata")]
    Null,
    #[from]
    Boolean(bool),
    #[from]
    Number(f64),
    #[from]
    String(&'a [u8]),
    Table(Table<'a>),
    Function(Slot<'a>),
    Thread(Slot<'a>),
}

/// A table. Reading from it bypasses its metamethods.
#[derive(Clone, Copy)]
pub(crate) struct Table<'a>(Slot<'a>);

/// A stack slot whose value does not change during `'a`.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    lua: &'a Lua,
    index: c_int,
}

/// The data shared by a Lua state's allocator, its hook and all its frames.
#[derive(Default)]
struct Shared {
    limits: Limits,
    /// Whether the innermost running code is Lua code, in which case allocations are allowed to
    /// fail.
    runs_lua: Cell<bool>,
    /// The number of bytes allocated since the last call to [`Shared::pace_collector`].
    fresh_bytes: Cell<usize>,
    panic: Cell<Option<Box<dyn Any + Send>>>,
}
