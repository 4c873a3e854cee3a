//! Interruptible versions of the table functions that loop over a range of indexes. Lua's hook does
//! not run during those loops, and even a table with 31 entries can have a length of 2^30.

use std::ops::Range;

use crate::errors::{Error, Result, message_error};
use crate::limits::Meter;
use crate::lua::{Lua, Native, Table, Value};

/// The lowest position that `insert` accepts. Lua moves every index between the position and the
/// end of the table, which takes minutes for the lowest 32-bit positions.
const POSITION_MIN: i32 = -(1 << 16);
/// The number of items that are moved between two updates of the meter.
const MOVED_ITEMS_MAX: i32 = 1_024;

/// The functions of the `table` library. The keys of their upvalue are the read-only tables.
pub(super) const FUNCTIONS: &[Native] = &[Native("insert", insert), Native("remove", remove)];

pub(super) fn unpack(lua: &Lua) -> Result<()> {
    let table = lua.check_table(1)?;
    let first = index_or(lua, 2, 1)?;
    let last = index_or(lua, 3, table.len())?;
    table.push_items(first..=last).map_err(|_| message_error("too many results to unpack"))
}

fn insert(lua: &Lua) -> Result<()> {
    let table = lua.check_table(1)?;
    let len = table.len();
    // A read-only table is an empty proxy, so other tables need no lookup.
    if len == 0 && !lua.upvalue().get(Value::Table(table))?.value().is_nil() {
        return Err(Error::Text("Attempt to modify a readonly table".into()));
    }

    let end = len + 1;
    match lua.argument_count() {
        2 => table.set_item(end, lua.argument(2)),
        3 => {
            let position = lua.check_integer(2)? as i32;
            if position < POSITION_MIN {
                return Err(lua.bad_argument(2, "position out of bounds"));
            }
            move_up(lua, table, position..end)?;
            table.set_item(position, lua.argument(3))
        }
        _ => Err(message_error("wrong number of arguments to 'insert'")),
    }
}

fn remove(lua: &Lua) -> Result<()> {
    let table = lua.check_table(1)?;
    let len = table.len();
    let position = index_or(lua, 2, len)?;
    if !(1..=len).contains(&position) {
        return Ok(());
    }

    table.push_items(position..=position)?;
    move_down(lua, table, position + 1..len + 1)?;
    table.set_item(len, Value::Nil)
}

/// Moves each of the `items` to the next index.
fn move_up(lua: &Lua, table: Table, mut items: Range<i32>) -> Result<()> {
    let mut meter = Meter::new(lua.limits());
    while !items.is_empty() {
        let part = items.start.max(items.end - MOVED_ITEMS_MAX)..items.end;
        items.end = part.start;
        meter.work(part.len())?;
        table.copy_items(part.rev().map(|index| (index, index + 1)))?;
    }
    Ok(())
}

/// Moves each of the `items` to the previous index.
fn move_down(lua: &Lua, table: Table, mut items: Range<i32>) -> Result<()> {
    let mut meter = Meter::new(lua.limits());
    while !items.is_empty() {
        let part = items.start..items.end.min(items.start.saturating_add(MOVED_ITEMS_MAX));
        items.start = part.end;
        meter.work(part.len())?;
        table.copy_items(part.map(|index| (index, index - 1)))?;
    }
    Ok(())
}

/// Returns the optional index at `position`. As in Redis, only its low 32 bits are used.
fn index_or(lua: &Lua, position: usize, default: i32) -> Result<i32> {
    Ok(lua.integer_or(position, default.into())? as i32)
}
