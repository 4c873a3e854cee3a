//! Builds and reads tables.

use std::ffi::c_int;
use std::ops::RangeInclusive;

use mlua_sys as ffi;

use super::stack::{Held, STACK_FULL};
use super::{Lua, Slot, Table, Value};
use crate::errors::{Error, Result};

/// The minimum memory that one table entry uses.
const ENTRY_BYTES: usize = 16;

impl Lua {
    /// Pushes an empty table with capacity for `items` array items and `pairs` other entries.
    pub(crate) fn push_table(&self, items: usize, pairs: usize) -> Result<()> {
        self.reserve(1)?;
        let bytes = items.saturating_add(pairs).saturating_mul(ENTRY_BYTES);
        // SAFETY: There is a free slot, and the memory limit keeps both sizes small.
        self.allocate(bytes, || unsafe {
            ffi::lua_createtable(self.thread, items as c_int, pairs as c_int);
        })
    }

    /// Pushes the table `{[tag] = value}`.
    pub(crate) fn push_tagged<'a>(&self, tag: &str, value: impl Into<Value<'a>>) -> Result<()> {
        self.push_table(0, 1)?;
        self.set_field(tag, value)
    }

    /// Stores `value` under `name` in the table at the top of the stack.
    pub(crate) fn set_field<'a>(&self, name: &str, value: impl Into<Value<'a>>) -> Result<()> {
        self.push(name)?;
        self.push(value)?;
        self.set_pair()
    }

    /// Pops a value and stores it at `index` in the table below it.
    pub(crate) fn set_item(&self, index: usize) -> Result<()> {
        self.expect_table_below(1);
        // SAFETY: The slots were just checked.
        self.allocate(0, || unsafe { ffi::lua_rawseti_(self.thread, -2, index as c_int) })
    }

    /// Pops a value and its key, and stores the pair in the table below them.
    pub(crate) fn set_pair(&self) -> Result<()> {
        self.expect_table_below(2);
        // SAFETY: The slot exists, and the borrow does not outlive this match.
        match unsafe { self.value(-2) } {
            Value::Nil => Err(Error::Text("table index is nil".into())),
            Value::Number(key) if key.is_nan() => Err(Error::Text("table index is NaN".into())),
            // SAFETY: The slots and the key were just checked.
            _ => self.allocate(0, || unsafe { ffi::lua_rawset(self.thread, -3) }),
        }
    }

    /// Sets the metatable of the table at the top of the stack.
    pub(crate) fn set_metatable(&self, metatable: Table) -> Result<()> {
        self.push(Value::Table(metatable))?;
        self.expect_table_below(1);
        // SAFETY: Both slots hold tables, and a table cannot have a finalizer (rule 2).
        unsafe { ffi::lua_setmetatable(self.thread, -2) };
        Ok(())
    }

    /// Stores `value` under `name` in the registry, which scripts cannot access.
    pub(crate) fn register(&self, name: &str, value: Value) -> Result<()> {
        self.registry().set(name, value)
    }

    /// Returns the value that [`Lua::register`] has stored under `name`.
    pub(crate) fn registered(&self, name: &str) -> Result<Held<'_, 1>> {
        self.registry().get(name)
    }

    fn registry(&self) -> Table<'_> {
        Table(Slot { lua: self, index: ffi::LUA_REGISTRYINDEX })
    }

    fn expect_no_traversal(&self) {
        assert_eq!(self.traversals.get(), 0, "the table may be in the middle of a traversal");
    }

    /// Asserts that `count` values can be popped and that there is a table below them.
    fn expect_table_below(&self, count: u8) {
        self.expect_no_traversal();
        let index = self.expect_pushed(count.into()) - c_int::from(count);
        // SAFETY: A positive index that is below the top is always valid.
        let is_table = index > 0 && unsafe { ffi::lua_istable(self.thread, index) } != 0;
        assert!(is_table, "only a table can be changed");
    }
}

impl<'a> Table<'a> {
    pub(crate) fn get<'k>(self, key: impl Into<Value<'k>>) -> Result<Held<'a, 1>> {
        let Slot { lua, index } = self.0;
        lua.push(key)?;
        // SAFETY: The value replaces the key that was just pushed.
        unsafe { ffi::lua_rawget_(lua.thread, index) };
        Ok(lua.hold())
    }

    pub(crate) fn set<'k, 'v>(
        self,
        key: impl Into<Value<'k>>,
        value: impl Into<Value<'v>>,
    ) -> Result<()> {
        let lua = self.0.lua;
        lua.push(Value::Table(self))?;
        let _table = lua.hold::<1>();
        lua.push(key)?;
        lua.push(value)?;
        lua.set_pair()
    }

    /// Returns the length as Lua's `#` operator does. It is always less than `i32::MAX`.
    pub(crate) fn len(self) -> i32 {
        let Slot { lua, index } = self.0;
        // SAFETY: The slot holds a table, whose length is computed without allocating.
        unsafe { ffi::lua_objlen(lua.thread, index) as i32 }
    }

    /// Returns the metatable, even if it is hidden from scripts.
    pub(crate) fn metatable(self) -> Result<Option<Held<'a, 1>>> {
        let Slot { lua, index } = self.0;
        lua.reserve(1)?;
        // SAFETY: There is a free slot, which is only filled if the table has a metatable.
        let has_metatable = unsafe { ffi::lua_getmetatable(lua.thread, index) } != 0;
        Ok(has_metatable.then(|| lua.hold()))
    }

    /// Pushes the items at `indexes`. Fails if they do not fit on the stack.
    pub(crate) fn push_items(self, indexes: RangeInclusive<i32>) -> Result<()> {
        let Slot { lua, index } = self.0;
        let count = (i64::from(*indexes.end()) - i64::from(*indexes.start()) + 1).max(0);
        lua.reserve(count.try_into().map_err(|_| Error::Text(STACK_FULL.into()))?)?;
        for item in indexes {
            // SAFETY: There is a free slot for each item.
            unsafe { ffi::lua_rawgeti_(lua.thread, index, item) };
        }
        Ok(())
    }

    /// Stores `value` at the index `item`.
    pub(crate) fn set_item(self, item: i32, value: Value) -> Result<()> {
        let Slot { lua, index } = self.0;
        lua.expect_no_traversal();
        lua.push(value)?;
        // SAFETY: The value was just pushed, and an integer is always a valid key.
        lua.allocate(0, || unsafe { ffi::lua_rawseti_(lua.thread, index, item) })
    }

    /// Copies an item for each pair of a source index and a target index. The memory limit is only
    /// enforced after the last copy, so `copies` must be short. It must not use the stack.
    pub(crate) fn copy_items(self, copies: impl Iterator<Item = (i32, i32)>) -> Result<()> {
        let Slot { lua, index } = self.0;
        lua.expect_no_traversal();
        lua.reserve(1)?;
        lua.allocate(0, || {
            for (source, target) in copies {
                // SAFETY: There is a free slot, and an integer is always a valid key.
                unsafe {
                    ffi::lua_rawgeti_(lua.thread, index, source);
                    ffi::lua_rawseti_(lua.thread, index, target);
                }
            }
        })
    }

    pub(crate) fn swap_items(self, first: i32, second: i32) -> Result<()> {
        let Slot { lua, index } = self.0;
        lua.expect_no_traversal();
        lua.reserve(2)?;
        // SAFETY: There are two free slots, and an integer is always a valid key.
        lua.allocate(0, || unsafe {
            ffi::lua_rawgeti_(lua.thread, index, first);
            ffi::lua_rawgeti_(lua.thread, index, second);
            ffi::lua_rawseti_(lua.thread, index, first);
            ffi::lua_rawseti_(lua.thread, index, second);
        })
    }

    pub(crate) fn pairs(self) -> Result<Pairs<'a>> {
        let lua = self.0.lua;
        lua.push(Value::Nil)?;
        lua.push(Value::Nil)?;
        lua.traversals.set(lua.traversals.get() + 1);
        Ok(Pairs { table: self, pair: lua.hold() })
    }
}

/// A traversal of a table. While it exists, no table may be modified and no Lua code may run.
pub(crate) struct Pairs<'a> {
    table: Table<'a>,
    pair: Held<'a, 2>,
}

impl Pairs<'_> {
    /// Returns the next key and its value. After it returns `None`, the traversal starts over.
    pub(crate) fn advance(&mut self) -> Option<[Value<'_>; 2]> {
        let Slot { lua, index } = self.table.0;
        assert_eq!(lua.top(), self.pair.last, "values are left above the pair");
        // SAFETY: The previous pair is not borrowed any more, and its key is still in the table
        // (rule 3). Both slots are refilled on every path.
        unsafe {
            ffi::lua_pop(lua.thread, 1);
            if ffi::lua_next(lua.thread, index) == 0 {
                ffi::lua_settop(lua.thread, self.pair.last);
                return None;
            }
        }
        Some(self.pair.values())
    }
}

impl Drop for Pairs<'_> {
    fn drop(&mut self) {
        let traversals = &self.table.0.lua.traversals;
        traversals.set(traversals.get() - 1);
    }
}
