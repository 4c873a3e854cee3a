//! The library `cjson`. Strings are bytes, which need not be UTF-8, so no JSON library of Rust fits.

mod decode;
mod encode;

use std::cell::RefCell;
use std::rc::Rc;

use mlua::{IntoLuaMulti, Lua, Result, Table, Value};

use super::arguments::{Arguments, define};

/// Whatever a script sets: both directions are recursive, and must fit into a stack of 2 MiB without optimization.
const DEPTH_MAX: i64 = 500;
const SETTING_MAX: i64 = i32::MAX as i64;

#[derive(Clone, Copy)]
struct Settings {
    /// Whether an array that is too sparse becomes an object rather than an error.
    sparse_convert: bool,
    /// An array is too sparse if it is longer than `sparse_safe`, and than `sparse_ratio` times its items.
    sparse_ratio: i64,
    sparse_safe: i64,
    encode_depth: i64,
    decode_depth: i64,
    precision: i64,
    keep_buffer: bool,
    encode_invalid_numbers: bool,
    invalid_numbers_as_null: bool,
    decode_invalid_numbers: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: DEPTH_MAX,
            decode_depth: DEPTH_MAX,
            precision: 14,
            keep_buffer: true,
            encode_invalid_numbers: false,
            invalid_numbers_as_null: false,
            decode_invalid_numbers: true,
        }
    }
}

/// The settings of one instance of the library.
#[derive(Clone, Default)]
pub(super) struct SharedSettings(Rc<RefCell<Settings>>);

impl SharedSettings {
    pub(super) fn reset(&self) {
        self.0.take();
    }

    /// Adds a function to `library` that works with these settings.
    fn define<R: IntoLuaMulti + 'static>(
        &self,
        lua: &Lua,
        library: &Table,
        name: &'static str,
        body: fn(&Lua, &Arguments<'_>, &mut Settings) -> Result<R>,
    ) -> Result<()> {
        let settings = self.clone();
        define(lua, library, name, move |lua, arguments| {
            body(lua, arguments, &mut settings.0.borrow_mut())
        })
    }
}

pub(super) fn library(lua: &Lua, shared: &SharedSettings) -> Result<Table> {
    let cjson = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    cjson.raw_set("null", Value::NULL)?;
    define(lua, &cjson, "new", |lua, _| library(lua, &SharedSettings::default()))?;
    shared.define(lua, &cjson, "encode", |lua, arguments, settings| {
        expect_one(arguments)?;
        encode::encode(lua, arguments.get(1), settings)
    })?;
    shared.define(lua, &cjson, "decode", |lua, arguments, settings| {
        expect_one(arguments)?;
        decode::decode(lua, &arguments.string(1)?.as_bytes(), settings)
    })?;
    define_settings(lua, &cjson, shared)?;
    Ok(cjson)
}

/// Each of these functions changes a setting if it gets an argument, and returns the setting.
fn define_settings(lua: &Lua, cjson: &Table, shared: &SharedSettings) -> Result<()> {
    shared.define(lua, cjson, "encode_sparse_array", |_, arguments, settings| {
        Ok((
            switch(arguments, &mut settings.sparse_convert)?,
            integer(arguments, 2, (0, SETTING_MAX), &mut settings.sparse_ratio)?,
            integer(arguments, 3, (0, SETTING_MAX), &mut settings.sparse_safe)?,
        ))
    })?;
    shared.define(lua, cjson, "encode_max_depth", |_, arguments, settings| {
        integer(arguments, 1, (1, SETTING_MAX), &mut settings.encode_depth)
    })?;
    shared.define(lua, cjson, "decode_max_depth", |_, arguments, settings| {
        integer(arguments, 1, (1, SETTING_MAX), &mut settings.decode_depth)
    })?;
    shared.define(lua, cjson, "encode_number_precision", |_, arguments, settings| {
        integer(arguments, 1, (1, 14), &mut settings.precision)
    })?;
    shared.define(lua, cjson, "encode_keep_buffer", |_, arguments, settings| {
        switch(arguments, &mut settings.keep_buffer)
    })?;
    shared.define(lua, cjson, "decode_invalid_numbers", |_, arguments, settings| {
        switch(arguments, &mut settings.decode_invalid_numbers)
    })?;
    shared.define(lua, cjson, "encode_invalid_numbers", |lua, arguments, settings| {
        if !arguments.get(1).is_nil() {
            settings.invalid_numbers_as_null =
                matches!(arguments.get(1), Value::String(word) if *word == "null");
        }
        match settings.invalid_numbers_as_null {
            true => lua.create_string("null").map(Value::String),
            false => switch(arguments, &mut settings.encode_invalid_numbers).map(Value::Boolean),
        }
    })
}

fn expect_one(arguments: &Arguments<'_>) -> Result<()> {
    if arguments.len() == 1 { Ok(()) } else { Err(arguments.bad(1, "expected 1 argument")) }
}

fn switch(arguments: &Arguments<'_>, setting: &mut bool) -> Result<bool> {
    *setting = match arguments.get(1) {
        Value::Nil => *setting,
        Value::Boolean(on) => *on,
        _ => match arguments.string(1)?.to_string_lossy().as_str() {
            "on" => true,
            "off" => false,
            other => return Err(arguments.bad(1, &format!("invalid option '{other}'"))),
        },
    };
    Ok(*setting)
}

fn integer(
    arguments: &Arguments<'_>,
    position: usize,
    (least, most): (i64, i64),
    setting: &mut i64,
) -> Result<i64> {
    let value = arguments.integer_or(position, *setting)?;
    if !(least..=most).contains(&value) {
        return Err(
            arguments.bad(position, &format!("expected integer between {least} and {most}"))
        );
    }
    *setting = value;
    Ok(value)
}
