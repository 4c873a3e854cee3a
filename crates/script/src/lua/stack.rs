//! Pushes, borrows and pops the values of one stack frame.

use std::borrow::Cow;
use std::cell::Cell;
use std::ffi::c_int;
use std::{array, ptr, slice};

use mlua_sys::{self as ffi, lua_State};

use super::{Lua, Native, Shared, Slot, Table, Value};
use crate::errors::{Error, Result};
use crate::limits::{Limits, MEMORY_BYTES_MAX, Stopped};

pub(super) const STACK_FULL: &str = "out of Lua stack, too many arguments to a Lua function or \
    too many return values from a callback";

impl Lua {
    /// Creates the handle for the innermost frame of `thread`.
    ///
    /// # Safety
    /// `thread` must belong to a `State`, and its innermost call must be the call to `function`.
    /// The returned handle must be the only one in use for that call, and must not outlive the
    /// call.
    pub(super) unsafe fn new(thread: *mut lua_State, function: Option<&'static Native>) -> Lua {
        // SAFETY: The thread is valid.
        let (shared, top) = unsafe { (ptr::from_ref(Shared::of(thread)), ffi::lua_gettop(thread)) };
        let floor = Cell::new(top);
        let traversals = Cell::new(0);
        Lua { thread, shared, function, argument_count: top, floor, traversals }
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.shared().limits
    }

    pub(crate) fn argument_count(&self) -> usize {
        self.argument_count as usize
    }

    /// Returns the argument at the 1-based `position`, or nil if it is missing.
    pub(crate) fn argument(&self, position: usize) -> Value<'_> {
        if position == 0 || position > self.argument_count() {
            return Value::Nil;
        }
        // SAFETY: Arguments are below the floor for the whole call.
        unsafe { self.value(position as c_int) }
    }

    /// Returns the number of values above the floor.
    pub(crate) fn pushed_count(&self) -> usize {
        (self.top() - self.floor.get()) as usize
    }

    #[inline]
    pub(crate) fn push<'a>(&self, value: impl Into<Value<'a>>) -> Result<()> {
        self.push_value(value.into())
    }

    #[inline]
    fn push_value(&self, value: Value<'_>) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: There is a free slot, and any slot index is checked to belong to this frame.
        unsafe {
            match value {
                Value::Nil => ffi::lua_pushnil(self.thread),
                Value::Null => ffi::lua_pushlightuserdata(self.thread, ptr::null_mut()),
                Value::Boolean(truth) => ffi::lua_pushboolean(self.thread, truth.into()),
                Value::Number(number) => ffi::lua_pushnumber(self.thread, number),
                Value::String(bytes) => self.allocate(bytes.len(), || {
                    ffi::lua_pushlstring_(self.thread, bytes.as_ptr().cast(), bytes.len());
                })?,
                Value::Table(Table(slot)) | Value::Function(slot) | Value::Thread(slot) => {
                    assert!(ptr::eq(slot.lua, self), "the value belongs to another frame");
                    ffi::lua_pushvalue(self.thread, slot.index);
                }
            }
        }
        Ok(())
    }

    /// Moves the top value below all the other pushed values.
    pub(crate) fn move_to_front(&self) {
        self.expect_pushed(1);
        // SAFETY: Only slots above the floor change.
        unsafe { ffi::lua_insert(self.thread, self.floor.get() + 1) };
    }

    /// Returns a guard for borrowing the top `N` values. Their slots are removed when the guard is
    /// dropped.
    pub(crate) fn hold<const N: usize>(&self) -> Held<'_, N> {
        let top = self.expect_pushed(N);
        Held { lua: self, last: top, outer_floor: self.floor.replace(top) }
    }

    /// Converts `value` to a string, if it is a string or a number. The host gets a chance to stop
    /// the script before a long string is read.
    pub(crate) fn coerce_string<'a>(&self, value: Value<'a>) -> Result<Option<Cow<'a, [u8]>>> {
        match value {
            Value::String(text) => {
                self.limits().check_before_reading(text.len())?;
                Ok(Some(text.into()))
            }
            Value::Number(_) => {
                self.push(value)?;
                let held = self.hold::<1>();
                // SAFETY: The number in the top slot becomes a string before it is borrowed.
                self.allocate(0, || _ = unsafe { ffi::lua_tostring(self.thread, -1) })?;
                Ok(self.coerce_string(held.value())?.map(|text| text.into_owned().into()))
            }
            _ => Ok(None),
        }
    }

    /// Converts `value` to a number, if it is a number or a numeric string.
    pub(crate) fn coerce_number(&self, value: Value) -> Result<Option<f64>> {
        if let Value::Number(number) = value {
            return Ok(Some(number));
        }
        self.push(value)?;
        let _held = self.hold::<1>();
        // SAFETY: Both functions only read the top slot.
        Ok(unsafe {
            (ffi::lua_isnumber(self.thread, -1) != 0).then(|| ffi::lua_tonumber(self.thread, -1))
        })
    }

    /// Truncates the frame to `count` slots.
    ///
    /// # Safety
    /// The frame must have at least `count` slots, and nothing may borrow from the removed slots.
    pub(super) unsafe fn truncate(&self, count: usize) {
        self.floor.set(count as c_int);
        // SAFETY: The stack only shrinks.
        unsafe { ffi::lua_settop(self.thread, count as c_int) };
    }

    /// Borrows the value in the slot at `index`.
    ///
    /// # Safety
    /// The slot must exist, and must keep its value while the result is in use.
    #[inline]
    pub(super) unsafe fn value(&self, index: c_int) -> Value<'_> {
        let thread = self.thread;
        let slot = Slot { lua: self, index };
        // SAFETY: Each accessor matches the type of the slot, and Lua never moves a string.
        unsafe {
            match ffi::lua_type(thread, index) {
                ffi::LUA_TSTRING => {
                    let mut len = 0;
                    let bytes = ffi::lua_tolstring(thread, index, &raw mut len);
                    Value::String(slice::from_raw_parts(bytes.cast(), len))
                }
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(thread, index)),
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(thread, index) != 0),
                ffi::LUA_TTABLE => Value::Table(Table(slot)),
                ffi::LUA_TFUNCTION => Value::Function(slot),
                ffi::LUA_TTHREAD => Value::Thread(slot),
                ffi::LUA_TLIGHTUSERDATA => Value::Null,
                _ => Value::Nil,
            }
        }
    }

    /// Runs an `operation` that may allocate memory (rule 1). `bytes` is a lower bound on the size
    /// of the allocation, if there is one.
    #[inline]
    pub(super) fn allocate(&self, bytes: usize, operation: impl FnOnce()) -> Result<()> {
        if bytes > MEMORY_BYTES_MAX {
            return Err(self.limits().stop(Stopped::OutOfMemory));
        }
        self.limits().ensure_running()?;
        operation();
        if self.shared().is_collector_behind() && self.reserve(1).is_ok() {
            // SAFETY: There is a free slot, and no allocation fails while Rust runs (rule 1).
            unsafe { self.shared().pace_collector(self.thread) };
        }
        self.limits().ensure_running()
    }

    #[inline]
    pub(super) fn reserve(&self, slots: c_int) -> Result<()> {
        // SAFETY: Only an allocation could fail here (rule 1).
        if unsafe { ffi::lua_checkstack(self.thread, slots) } != 0 || self.has_spare_slots(slots) {
            return Ok(());
        }
        Err(Error::Text(STACK_FULL.into()))
    }

    /// Returns whether `slots` more values fit in the slots that Lua provides above the arguments
    /// of every function. A frame cannot grow beyond 8,000 slots, so a function with that many
    /// arguments has no others.
    #[cold]
    fn has_spare_slots(&self, slots: c_int) -> bool {
        self.function.is_some() && slots <= self.argument_count + ffi::LUA_MINSTACK - self.top()
    }

    /// Asserts that `count` values can be popped, and returns the index of the top slot.
    pub(super) fn expect_pushed(&self, count: usize) -> c_int {
        let top = self.top();
        assert!((top - self.floor.get()) as usize >= count, "too few values are pushed");
        top
    }

    pub(super) fn top(&self) -> c_int {
        // SAFETY: The thread outlives the frame.
        unsafe { ffi::lua_gettop(self.thread) }
    }

    pub(super) fn shared(&self) -> &Shared {
        // SAFETY: The state outlives the frame.
        unsafe { &*self.shared }
    }
}

/// A guard that keeps `N` slots on the stack so that their values can be borrowed. Guards must be
/// dropped in reverse order of creation.
pub(crate) struct Held<'a, const N: usize> {
    lua: &'a Lua,
    pub(super) last: c_int,
    outer_floor: c_int,
}

impl<const N: usize> Held<'_, N> {
    #[inline]
    pub(crate) fn values(&self) -> [Value<'_>; N] {
        // SAFETY: The slots are below the floor while the guard lives.
        array::from_fn(|at| unsafe { self.lua.value(self.last - (N - 1 - at) as c_int) })
    }
}

impl Held<'_, 1> {
    #[inline]
    pub(crate) fn value(&self) -> Value<'_> {
        self.values()[0]
    }
}

impl<const N: usize> Drop for Held<'_, N> {
    fn drop(&mut self) {
        assert_eq!(self.lua.floor.get(), self.last, "a later guard is still alive");
        self.lua.floor.set(self.outer_floor);
        for at in 0..N {
            // SAFETY: Nothing borrows from this slot, or from the slots above it that move down.
            unsafe { ffi::lua_remove(self.lua.thread, self.last - at as c_int) };
        }
    }
}
