//! The library `bit`: operations on signed integers of 32 bits.

use mlua::{Lua, Result, Table};

use super::arguments::{Arguments, define};

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let bit = lua.create_table()?;
    let unary = |name, operation: fn(i32) -> i32| {
        define(lua, &bit, name, move |_, arguments| bits(arguments, 1).map(operation))
    };
    unary("tobit", |bits| bits)?;
    unary("bnot", |bits| !bits)?;
    unary("bswap", i32::swap_bytes)?;

    let fold = |name, operation: fn(i32, i32) -> i32| {
        define(lua, &bit, name, move |_, arguments| {
            (2..=arguments.len()).try_fold(bits(arguments, 1)?, |result, position| {
                Ok(operation(result, bits(arguments, position)?))
            })
        })
    };
    fold("band", |one, other| one & other)?;
    fold("bor", |one, other| one | other)?;
    fold("bxor", |one, other| one ^ other)?;

    let shift = |name, operation: fn(i32, u32) -> i32| {
        define(lua, &bit, name, move |_, arguments| {
            Ok(operation(bits(arguments, 1)?, bits(arguments, 2)?.cast_unsigned() % 32))
        })
    };
    shift("lshift", |bits, by| bits << by)?;
    shift("rshift", |bits, by| (bits.cast_unsigned() >> by).cast_signed())?;
    shift("arshift", |bits, by| bits >> by)?;
    shift("rol", i32::rotate_left)?;
    shift("ror", i32::rotate_right)?;

    define(lua, &bit, "tohex", tohex)?;
    Ok(bit)
}

/// A negative number of digits asks for upper case.
fn tohex(_: &Lua, arguments: &Arguments<'_>) -> Result<String> {
    let number = bits(arguments, 1)?;
    let digits = if arguments.len() < 2 { 8 } else { bits(arguments, 2)? };
    let mut text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    Ok(text.split_off(8 - digits.unsigned_abs().min(8) as usize))
}

fn bits(arguments: &Arguments<'_>, position: usize) -> Result<i32> {
    Ok(arguments.number(position)?.round_ties_even().rem_euclid((1u64 << 32) as f64) as u32 as i32)
}
