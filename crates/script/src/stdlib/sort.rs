//! Sorts arrays of numbers or strings for `table.sort`.
//!
//! Lua's quicksort can take quadratic time, and can only be interrupted if it calls a Lua function
//! for each comparison, which makes it several times slower. Arrays of numbers or strings are
//! therefore sorted here. Their equal items are interchangeable, so the algorithm does not affect
//! the result. `sandbox.lua` passes all other arrays to Lua's quicksort.

use std::cmp::Ordering;
use std::mem;

use crate::errors::Result;
use crate::limits::Meter;
use crate::lua::{Lua, Table, Value};

/// The limits on the copy of an array, which does not count towards the script's memory.
const ITEMS_MAX: i32 = 1 << 20;
const TEXT_BYTES_MAX: usize = 16 << 20;
/// The number of items that are sorted without a stop check.
const UNINTERRUPTED_ITEMS_MAX: usize = 4_096;

/// Sorts the first argument if it is an array of only numbers or only strings, and returns whether
/// it did so.
pub(super) fn sort_scalars(lua: &Lua) -> Result<()> {
    let mut meter = Meter::new(lua.limits());
    let table = match lua.argument(1) {
        Value::Table(table) if table.len() <= ITEMS_MAX => table,
        _ => return lua.push(false),
    };

    let has_numbers = matches!(table.get(1.0)?.value(), Value::Number(_));
    let order = match has_numbers {
        true => order_of_numbers(table, &mut meter)?,
        false => order_of_strings(table, &mut meter)?,
    };
    let Some(order) = order else { return lua.push(false) };

    rearrange(table, order, &mut meter)?;
    lua.push(true)
}

/// Returns the 0-based offsets of the items in ascending order, or `None` if an item is not a
/// number or is NaN.
fn order_of_numbers(table: Table, meter: &mut Meter) -> Result<Option<Vec<usize>>> {
    let mut items = Vec::new();
    for offset in 0..table.len() as usize {
        meter.work(1)?;
        match table.get(offset + 1)?.value() {
            Value::Number(number) if !number.is_nan() => items.push((number, offset)),
            _ => return Ok(None),
        }
    }

    sort(&mut items, |a, b| a.0.total_cmp(&b.0), meter)?;
    Ok(Some(items.into_iter().map(|(_, offset)| offset).collect()))
}

/// Returns the 0-based offsets of the items in ascending order, or `None` if an item is not a
/// string or the strings are too long to copy. Lua also compares bytes, because the process uses
/// the C locale.
fn order_of_strings(table: Table, meter: &mut Meter) -> Result<Option<Vec<usize>>> {
    let mut text = Vec::new();
    let mut items = Vec::new();
    for offset in 0..table.len() as usize {
        match table.get(offset + 1)?.value() {
            Value::String(string) if text.len() + string.len() <= TEXT_BYTES_MAX => {
                meter.work(1 + string.len())?;
                items.push((text.len()..text.len() + string.len(), offset));
                text.extend_from_slice(string);
            }
            _ => return Ok(None),
        }
    }

    sort(&mut items, |a, b| text[a.0.clone()].cmp(&text[b.0.clone()]), meter)?;
    Ok(Some(items.into_iter().map(|(_, offset)| offset).collect()))
}

/// Sorts `items`. A long slice is split at its median, so that each step takes linear time.
fn sort<T>(
    items: &mut [T],
    compare: impl Fn(&T, &T) -> Ordering + Copy,
    meter: &mut Meter,
) -> Result<()> {
    meter.work(items.len())?;
    if items.len() <= UNINTERRUPTED_ITEMS_MAX {
        items.sort_unstable_by(compare);
        return Ok(());
    }

    let (lower, _, upper) = items.select_nth_unstable_by(items.len() / 2, compare);
    sort(lower, compare, meter)?;
    sort(upper, compare, meter)
}

/// Moves the item at offset `order[n]` to offset `n`. It only swaps items, so a table that outlives
/// a stopped function keeps all of them.
fn rearrange(table: Table, mut order: Vec<usize>, meter: &mut Meter) -> Result<()> {
    for start in 0..order.len() {
        let mut target = start;
        loop {
            let source = mem::replace(&mut order[target], target);
            if source == start {
                break;
            }
            meter.work(1)?;
            table.swap_items(target as i32 + 1, source as i32 + 1)?;
            target = source;
        }
    }
    Ok(())
}
