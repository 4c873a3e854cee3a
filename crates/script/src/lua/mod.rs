//! A safe interface to the C API of Lua 5.1. All `unsafe` of the crate is here.
//!
//! Lua raises an error with `longjmp`, which would skip the destructors of the Rust frames on its
//! way. A protected call around each operation prevents that, but takes longer than the operation.
//! So this module removes every cause of an error instead:
//!
//! 1. **No allocation fails while Rust runs.** The allocator stops the script at the limit, but
//!    refuses only Lua code. For Rust it completes the one operation, which then returns an error,
//!    as does every later one. That also keeps tables far below the size at which they overflow.
//! 2. **The garbage collector runs no code.** Only full userdata has finalizers. This module makes
//!    none, and the sandbox withholds `newproxy`.
//! 3. **Operations are raw, and checked first.** They call no metamethod, reserve their slots, and
//!    refuse nil and NaN as keys. No table changes during a traversal.
//! 4. **Lua code runs only in a protected call**, [`Lua::call`] or [`Lua::compile`].
//! 5. **Rust raises an error only where it owns nothing**: in the trampoline after its function has
//!    returned, and in the hook. A panic ends there too. It stops the script, and is resumed when
//!    no frame of C is left.
//! 6. **A borrowed value stays on the stack**, where the garbage collector sees it. A [`Value`]
//!    borrows from an argument or from a guard, and only slots above those can be popped.
//!
//! ```text
//! the stack of one call:   | arguments | held | pushed |
//!                                             ^ floor
//! ```
//!
//! A function pushes its results, and returns. To make `{ok = "OK"}` it pushes a table, a key and a
//! value, and calls [`Lua::set_pair`]. To read `t[1]` it calls [`Table::get`], whose guard holds a
//! slot until it is dropped. A misuse of the stack panics.
//!
//! One rule is left to callers: a function never stores its [`Lua`], or a value of it, where a
//! function that it calls through Lua could find it. An index means another slot there.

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

/// One frame of the stack: the arguments of a call, and what it has pushed.
pub(crate) struct Lua {
    thread: *mut lua_State,
    shared: *const Shared,
    /// `None` for the frame at the bottom, which Lua has not called.
    function: Option<&'static Native>,
    argument_count: c_int,
    /// The highest slot that a value may borrow from.
    floor: Cell<c_int>,
    traversals: Cell<usize>,
}

/// A function that scripts can call, with its name. What it pushes are its results.
pub(crate) struct Native(pub(crate) &'static str, pub(crate) fn(&Lua) -> Result<()>);

/// A value on the stack of Lua.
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

/// A table, which is read without its metamethods.
#[derive(Clone, Copy)]
pub(crate) struct Table<'a>(Slot<'a>);

/// A slot that keeps its value for `'a`.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    lua: &'a Lua,
    index: c_int,
}

/// What the allocator, the hook and all frames of one state share.
#[derive(Default)]
struct Shared {
    limits: Limits,
    /// Whether the innermost code is Lua's, so that an allocation may fail.
    runs_lua: Cell<bool>,
    /// What has been allocated since [`Shared::pace_collector`].
    fresh_bytes: Cell<usize>,
    panic: Cell<Option<Box<dyn Any + Send>>>,
}
