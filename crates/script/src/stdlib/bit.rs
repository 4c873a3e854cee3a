//! The `bit` library, which provides bitwise operations on signed 32-bit integers.

use crate::errors::Result;
use crate::lua::{Lua, Native};

pub(super) const FUNCTIONS: &[Native] = &[
    Native("tobit", |lua| unary(lua, |bits| bits)),
    Native("bnot", |lua| unary(lua, |bits| !bits)),
    Native("bswap", |lua| unary(lua, i32::swap_bytes)),
    Native("band", |lua| fold(lua, |a, b| a & b)),
    Native("bor", |lua| fold(lua, |a, b| a | b)),
    Native("bxor", |lua| fold(lua, |a, b| a ^ b)),
    Native("lshift", |lua| shift(lua, |bits, by| bits << by)),
    Native("rshift", |lua| shift(lua, |bits, by| (bits.cast_unsigned() >> by).cast_signed())),
    Native("arshift", |lua| shift(lua, |bits, by| bits >> by)),
    Native("rol", |lua| shift(lua, i32::rotate_left)),
    Native("ror", |lua| shift(lua, i32::rotate_right)),
    Native("tohex", tohex),
];

fn unary(lua: &Lua, operation: fn(i32) -> i32) -> Result<()> {
    lua.push(f64::from(operation(bits(lua, 1)?)))
}

fn fold(lua: &Lua, operation: fn(i32, i32) -> i32) -> Result<()> {
    let mut result = bits(lua, 1)?;
    for position in 2..=lua.argument_count() {
        result = operation(result, bits(lua, position)?);
    }
    lua.push(f64::from(result))
}

fn shift(lua: &Lua, operation: fn(i32, u32) -> i32) -> Result<()> {
    lua.push(f64::from(operation(bits(lua, 1)?, bits(lua, 2)?.cast_unsigned() % 32)))
}

/// Formats a number in hexadecimal. A negative digit count selects upper case.
fn tohex(lua: &Lua) -> Result<()> {
    let number = bits(lua, 1)?;
    let digits = if lua.argument_count() < 2 { 8 } else { bits(lua, 2)? };
    let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    lua.push(&text[8 - digits.unsigned_abs().min(8) as usize..])
}

/// Converts an argument to 32 bits as Redis does. Adding 2^52 + 2^51 rounds a number and leaves it
/// in the low bits of the mantissa. Beyond ±2^51 those bits are not the number modulo 2^32, but
/// hashes that scripts have computed in Redis depend on them.
fn bits(lua: &Lua, position: usize) -> Result<i32> {
    const BIAS: f64 = (3u64 << 51) as f64;
    Ok((lua.check_number(position)? + BIAS).to_bits() as i32)
}
