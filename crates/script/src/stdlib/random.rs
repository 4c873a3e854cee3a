//! Implements `math.random` with separate state for each run. Lua's own version shares its state
//! with the whole process.
//!
//! The generator is POSIX `lrand48`, so a given seed produces the same numbers as in Redis.

use std::hash::{BuildHasher, RandomState};

use crate::errors::{self, Result};
use crate::lua::{Lua, Native, Value};

/// The key of the generator state in the run's settings table. It is unset until a script uses the
/// generator.
const STATE: &str = "random";

pub(super) const FUNCTIONS: &[Native] = &[
    Native("random", random),
    Native("randomseed", |lua| {
        set_state(lua, (u64::from(lua.check_integer(1)? as u32) << 16) | 0x330e)
    }),
];

fn random(lua: &Lua) -> Result<()> {
    let (low, high) = match lua.argument_count() {
        0 => return lua.push(next_fraction(lua)?),
        1 => (1.0, lua.check_number(1)?.trunc()),
        2 => (lua.check_number(1)?.trunc(), lua.check_number(2)?.trunc()),
        _ => return Err(errors::message_error("wrong number of arguments")),
    };
    if low > high {
        return Err(lua.bad_argument(lua.argument_count(), "interval is empty"));
    }
    lua.push((next_fraction(lua)? * (high - low + 1.0)).floor() + low)
}

/// Returns the next random number, which is at least 0 and less than 1.
fn next_fraction(lua: &Lua) -> Result<f64> {
    const RANGE: u64 = (1 << 31) - 1;
    let bits = match lua.upvalue().get(STATE)?.value() {
        Value::Number(bits) => bits as u64,
        _ => RandomState::new().hash_one(()),
    };

    let bits = bits.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    set_state(lua, bits)?;
    Ok(((bits >> 17) % RANGE) as f64 / RANGE as f64)
}

/// Stores the generator state. A Lua number can represent its 48 `bits` exactly.
fn set_state(lua: &Lua, bits: u64) -> Result<()> {
    lua.upvalue().set(STATE, bits as f64)
}
