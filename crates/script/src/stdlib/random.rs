//! `math.random` with a state for each run. Lua's own shares one with the whole process.
//!
//! The generator is `lrand48` of POSIX, so a seed gives the same numbers as in Redis.

use std::hash::{BuildHasher, RandomState};

use crate::errors::{self, Result};
use crate::lua::{Lua, Native, Value};

/// The key of the state among the settings of a run. It is missing until a script uses it.
const STATE: &str = "random";

pub(super) const FUNCTIONS: &[Native] = &[
    Native("random", random),
    Native("randomseed", |lua| {
        set_state(lua, (u64::from(lua.check_integer(1)? as u32) << 16) | 0x330e)
    }),
];

fn random(lua: &Lua) -> Result<()> {
    let (least, most) = match lua.argument_count() {
        0 => return lua.push(fraction(lua)?),
        1 => (1.0, lua.check_number(1)?.trunc()),
        2 => (lua.check_number(1)?.trunc(), lua.check_number(2)?.trunc()),
        _ => return Err(errors::message("wrong number of arguments")),
    };
    if least > most {
        return Err(lua.bad_argument(lua.argument_count(), "interval is empty"));
    }
    lua.push((fraction(lua)? * (most - least + 1.0)).floor() + least)
}

/// The next number, from 0 to less than 1.
fn fraction(lua: &Lua) -> Result<f64> {
    const RANGE: u64 = (1 << 31) - 1;
    let bits = match lua.upvalue().get(STATE)?.value() {
        Value::Number(bits) => bits as u64,
        _ => RandomState::new().hash_one(()),
    };

    let bits = bits.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    set_state(lua, bits)?;
    Ok(((bits >> 17) % RANGE) as f64 / RANGE as f64)
}

/// A number of Lua holds the 48 `bits` exactly.
fn set_state(lua: &Lua, bits: u64) -> Result<()> {
    lua.upvalue().set(STATE, bits as f64)
}
