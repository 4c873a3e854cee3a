//! `math.random` with a state for each run. Lua's own shares one with the whole process.
//!
//! The generator is `lrand48` of POSIX, so a seed gives the same numbers as in Redis.

use std::hash::{BuildHasher, RandomState};

use mlua::{Lua, Result, Table};

use super::arguments::{Arguments, define};
use crate::errors;

/// `None` until a script uses it.
struct State(Option<u64>);

pub(super) fn install(lua: &Lua, math: &Table) -> Result<()> {
    lua.set_app_data(State(None));
    define(lua, math, "random", random)?;
    define(lua, math, "randomseed", |lua, arguments| {
        state(lua).0 = Some((u64::from(arguments.integer(1)? as u32) << 16) | 0x330e);
        Ok(())
    })
}

pub(super) fn reset(lua: &Lua) {
    state(lua).0 = None;
}

fn random(lua: &Lua, arguments: &Arguments<'_>) -> Result<f64> {
    let (least, most) = match arguments.len() {
        0 => return Ok(fraction(lua)),
        1 => (1.0, arguments.number(1)?.trunc()),
        2 => (arguments.number(1)?.trunc(), arguments.number(2)?.trunc()),
        _ => return Err(errors::message("wrong number of arguments")),
    };
    if least > most {
        return Err(arguments.bad(arguments.len(), "interval is empty"));
    }
    Ok((fraction(lua) * (most - least + 1.0)).floor() + least)
}

/// The next number, from 0 to less than 1.
fn fraction(lua: &Lua) -> f64 {
    const RANGE: u64 = (1 << 31) - 1;
    let mut state = state(lua);
    let bits = state.0.get_or_insert_with(|| RandomState::new().hash_one(()));
    *bits = bits.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    ((*bits >> 17) % RANGE) as f64 / RANGE as f64
}

fn state(lua: &Lua) -> mlua::AppDataRefMut<'_, State> {
    lua.app_data_mut().expect("the state is installed with the functions")
}
