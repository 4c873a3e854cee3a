//! The `cjson` library. No Rust JSON library can be used here, because Lua strings are arbitrary
//! bytes and need not be valid UTF-8.

mod decode;
mod encode;

use std::ops::RangeInclusive;

use crate::errors::Result;
use crate::lua::{Lua, Native, Value};

/// The hard limit on nesting depth, regardless of what a script configures. Encoding and decoding
/// are both recursive, and must fit in a 2 MiB stack in unoptimized builds.
const DEPTH_MAX: i64 = 500;
const SETTING_MAX: i64 = i32::MAX as i64;

/// The registry name of the read-only metatable that marks decoded arrays.
pub(super) const ARRAY_METATABLE: &str = "cjson.array";

/// The library's functions. Each function after `decode` returns a setting, and first changes it if
/// an argument is given.
pub(super) const FUNCTIONS: &[Native] = &[
    Native("new", new),
    Native("encode", |lua| {
        expect_one_argument(lua)?;
        encode::encode(lua, lua.argument(1))
    }),
    Native("decode", |lua| {
        expect_one_argument(lua)?;
        decode::decode(lua, &lua.check_string(1)?)
    }),
    Native("encode_sparse_array", |lua| {
        boolean_setting(lua, Setting::SparseConvert)?;
        integer_setting(lua, 2, 0..=SETTING_MAX, Setting::SparseRatio)?;
        integer_setting(lua, 3, 0..=SETTING_MAX, Setting::SparseSafe)
    }),
    Native("encode_max_depth", |lua| {
        integer_setting(lua, 1, 1..=SETTING_MAX, Setting::EncodeDepth)
    }),
    Native("decode_max_depth", |lua| {
        integer_setting(lua, 1, 1..=SETTING_MAX, Setting::DecodeDepth)
    }),
    Native("encode_number_precision", |lua| integer_setting(lua, 1, 1..=14, Setting::Precision)),
    Native("encode_keep_buffer", |lua| boolean_setting(lua, Setting::KeepBuffer)),
    Native("decode_invalid_numbers", |lua| boolean_setting(lua, Setting::DecodeInvalidNumbers)),
    Native("decode_array_with_array_mt", |lua| boolean_setting(lua, Setting::MarkArrays)),
    Native("encode_invalid_numbers", encode_invalid_numbers),
];

/// A `cjson` setting. The functions of one library instance share a table that holds the modified
/// settings. Boolean settings are stored as 0 or 1.
#[derive(Clone, Copy)]
enum Setting {
    /// Whether an overly sparse array is encoded as an object instead of causing an error.
    SparseConvert = 1,
    /// An array is too sparse if its length exceeds both `SparseSafe` and its item count multiplied
    /// by this ratio.
    SparseRatio,
    SparseSafe,
    EncodeDepth,
    DecodeDepth,
    Precision,
    KeepBuffer,
    EncodeInvalidNumbers,
    InvalidNumbersAsNull,
    DecodeInvalidNumbers,
    /// Whether decoded arrays get [`ARRAY_METATABLE`], so that they are encoded as arrays even when
    /// they are empty.
    MarkArrays,
}

impl Setting {
    fn get(self, lua: &Lua) -> Result<i64> {
        if let Value::Number(changed) = lua.upvalue().get(self as usize)?.value() {
            return Ok(changed as i64);
        }
        Ok(match self {
            Setting::SparseConvert | Setting::MarkArrays => 0,
            Setting::SparseRatio => 2,
            Setting::SparseSafe => 10,
            Setting::EncodeDepth | Setting::DecodeDepth => DEPTH_MAX,
            Setting::Precision => 14,
            Setting::KeepBuffer | Setting::DecodeInvalidNumbers => 1,
            Setting::EncodeInvalidNumbers | Setting::InvalidNumbersAsNull => 0,
        })
    }

    fn is_on(self, lua: &Lua) -> Result<bool> {
        Ok(self.get(lua)? == 1)
    }

    fn set(self, lua: &Lua, value: i64) -> Result<()> {
        lua.upvalue().set(self as usize, value)
    }
}

pub(super) fn set_constants(lua: &Lua) -> Result<()> {
    lua.set_field("_NAME", "cjson")?;
    lua.set_field("_VERSION", "2.1.0")?;
    lua.set_field("null", Value::Null)
}

/// Creates a library instance with its own settings.
fn new(lua: &Lua) -> Result<()> {
    lua.push_table(0, 0)?;
    let settings = lua.hold();

    lua.push_table(0, 0)?;
    set_constants(lua)?;
    lua.set_functions(FUNCTIONS, settings.value())
}

fn encode_invalid_numbers(lua: &Lua) -> Result<()> {
    if !lua.argument(1).is_nil() {
        let as_null = matches!(lua.argument(1), Value::String(b"null"));
        Setting::InvalidNumbersAsNull.set(lua, as_null.into())?;
    }
    match Setting::InvalidNumbersAsNull.is_on(lua)? {
        true => lua.push("null"),
        false => boolean_setting(lua, Setting::EncodeInvalidNumbers),
    }
}

fn expect_one_argument(lua: &Lua) -> Result<()> {
    if lua.argument_count() == 1 { Ok(()) } else { Err(lua.bad_argument(1, "expected 1 argument")) }
}

fn boolean_setting(lua: &Lua, setting: Setting) -> Result<()> {
    let is_on = match lua.argument(1) {
        Value::Nil => setting.is_on(lua)?,
        Value::Boolean(is_on) => is_on,
        _ => match &*String::from_utf8_lossy(&lua.check_string(1)?) {
            "on" => true,
            "off" => false,
            other => return Err(lua.bad_argument(1, &format!("invalid option '{other}'"))),
        },
    };
    setting.set(lua, is_on.into())?;
    lua.push(is_on)
}

fn integer_setting(
    lua: &Lua,
    position: usize,
    range: RangeInclusive<i64>,
    setting: Setting,
) -> Result<()> {
    let value = lua.integer_or(position, setting.get(lua)?)?;
    if !range.contains(&value) {
        let reason = format!("expected integer between {} and {}", range.start(), range.end());
        return Err(lua.bad_argument(position, &reason));
    }
    setting.set(lua, value)?;
    lua.push(value)
}
