//! The functions of the library `string` that can take long, in versions that can be stopped.

use std::cell::Cell;
use std::ops::Range;

use mlua::{
    Function, IntoLua, IntoLuaMulti, Lua, LuaString, MultiValue, Nil, Result, Table, Value,
};

use super::arguments::{Arguments, define, type_name};
use super::pattern::{Capture, Matcher};
use crate::errors::{self, message};
use crate::limits::{Buffer, Meter};

/// How deep callbacks may nest `gsub`, which needs more stack than Lua expects of a function.
const GSUB_DEPTH_MAX: usize = 32;

/// Binds two arguments to a function. `Function::bind` would compile such code at each call.
const BIND: &str = "local f, a, b = ... return function() return f(a, b) end";

pub(super) fn install(lua: &Lua, string: &Table) -> Result<()> {
    define(lua, string, "find", find)?;
    define(lua, string, "match", first_match)?;
    let bind = lua.load(BIND).set_name(errors::SANDBOX).into_function()?;
    define(lua, string, "gmatch", move |lua, arguments| gmatch(lua, arguments, &bind))?;
    string.raw_set("gfind", string.raw_get::<Function>("gmatch")?)?;
    let depth = Cell::new(0);
    define(lua, string, "gsub", move |lua, arguments| {
        let outer = depth.replace(depth.get() + 1);
        let result = if outer < GSUB_DEPTH_MAX {
            gsub(lua, arguments)
        } else {
            Err(message("C stack overflow"))
        };
        depth.set(outer);
        result
    })?;
    define(lua, string, "rep", rep)
}

fn rep(lua: &Lua, arguments: &Arguments<'_>) -> Result<LuaString> {
    let text = arguments.string(1)?.as_bytes();
    let count = usize::try_from(arguments.integer(2)?).unwrap_or(0);
    Meter::new(lua).allocate(text.len().saturating_mul(count))?;
    lua.create_string(text.repeat(count))
}

fn find(lua: &Lua, arguments: &Arguments<'_>) -> Result<MultiValue> {
    let (subject, pattern) = (arguments.string(1)?.as_bytes(), arguments.string(2)?.as_bytes());
    let from = start(arguments, subject.len())?;
    let mut matcher = Matcher::new(lua, &subject);
    let found = if arguments.is_true(4) || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte))
    {
        memchr::memmem::find(&subject[from..], &pattern)
            .map(|offset| from + offset..from + offset + pattern.len())
    } else {
        let (pattern, anchored) = without_anchor(&pattern);
        matcher.find(pattern, from, anchored)?
    };
    match found {
        Some(found) if matcher.captures.is_empty() => {
            (found.start + 1, found.end).into_lua_multi(lua)
        }
        Some(found) => {
            (found.start + 1, found.end, captures(lua, &matcher, &found)?).into_lua_multi(lua)
        }
        None => Nil.into_lua_multi(lua),
    }
}

fn first_match(lua: &Lua, arguments: &Arguments<'_>) -> Result<MultiValue> {
    let (subject, pattern) = (arguments.string(1)?.as_bytes(), arguments.string(2)?.as_bytes());
    let (pattern, anchored) = without_anchor(&pattern);
    let mut matcher = Matcher::new(lua, &subject);
    match matcher.find(pattern, start(arguments, subject.len())?, anchored)? {
        Some(found) => captures(lua, &matcher, &found),
        None => Nil.into_lua_multi(lua),
    }
}

fn gmatch(lua: &Lua, arguments: &Arguments<'_>, bind: &Function) -> Result<Function> {
    let mut from = 0;
    let mut next = move |lua: &Lua, subject: &[u8], pattern: &[u8]| {
        let mut matcher = Matcher::new(lua, subject);
        let Some(found) = matcher.find(pattern, from, false)? else { return Ok(MultiValue::new()) };
        from = after(&found);
        captures(lua, &matcher, &found)
    };
    let iterator =
        lua.create_function_mut(move |lua, (subject, pattern): (LuaString, LuaString)| {
            next(lua, &subject.as_bytes(), &pattern.as_bytes())
                .map_err(|error| errors::with_position(lua, error))
        })?;
    // Lua keeps the strings, because Rust can hold only a few thousand references.
    bind.call((iterator, arguments.string(1)?, arguments.string(2)?))
}

fn gsub(lua: &Lua, arguments: &Arguments<'_>) -> Result<(LuaString, i64)> {
    let (subject, pattern) = (arguments.string(1)?.as_bytes(), arguments.string(2)?.as_bytes());
    let (pattern, anchored) = without_anchor(&pattern);
    let replacement = match arguments.get(3) {
        Value::Table(table) => Replacement::Table(table),
        Value::Function(function) => Replacement::Function(function),
        _ => Replacement::Template(
            arguments.string(3).map_err(|_| arguments.bad(3, "string/function/table expected"))?,
        ),
    };
    let most = arguments.integer_or(4, i64::MAX)?.min(if anchored { 1 } else { i64::MAX });
    let (mut matcher, mut out) = (Matcher::new(lua, &subject), Buffer::new(lua));
    let (mut count, mut copied, mut from) = (0, 0, 0);
    while count < most
        && let Some(found) = matcher.find(pattern, from, anchored)?
    {
        out.put(&subject[copied..found.start])?;
        replacement.write(lua, &matcher, &found, &mut out)?;
        (count, copied, from) = (count + 1, found.end, after(&found));
    }
    out.put(&subject[copied..])?;
    Ok((out.finish()?, count))
}

/// The third argument of `gsub`.
enum Replacement<'a> {
    Template(LuaString),
    Table(&'a Table),
    Function(&'a Function),
}

impl Replacement<'_> {
    fn write(
        &self,
        lua: &Lua,
        matcher: &Matcher<'_>,
        found: &Range<usize>,
        out: &mut Buffer<'_>,
    ) -> Result<()> {
        let value = match self {
            Replacement::Template(template) => {
                return expand(lua, &template.as_bytes(), matcher, found, out);
            }
            Replacement::Table(table) => table.get(capture(lua, matcher, found, 0)?)?,
            Replacement::Function(function) => function.call(captures(lua, matcher, found)?)?,
        };
        match value {
            Value::Nil | Value::Boolean(false) => out.put(&matcher.subject[found.clone()]),
            value => put_value(lua, value, out),
        }
    }
}

fn expand(
    lua: &Lua,
    template: &[u8],
    matcher: &Matcher<'_>,
    found: &Range<usize>,
    out: &mut Buffer<'_>,
) -> Result<()> {
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        out.meter.work(1)?;
        match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
            Some(b'0') => out.put(&matcher.subject[found.clone()])?,
            Some(digit @ b'1'..=b'9') => {
                put_value(lua, capture(lua, matcher, found, usize::from(digit - b'1'))?, out)?
            }
            escaped => out.put(&[escaped.unwrap_or(byte)])?,
        }
    }
    Ok(())
}

fn put_value(lua: &Lua, value: Value, out: &mut Buffer<'_>) -> Result<()> {
    let kind = type_name(&value);
    let text = lua
        .coerce_string(value)?
        .ok_or_else(|| message(format!("invalid replacement value (a {kind})")))?;
    out.put(&text.as_bytes())
}

fn captures(lua: &Lua, matcher: &Matcher<'_>, found: &Range<usize>) -> Result<MultiValue> {
    (0..matcher.captures.len().max(1)).map(|index| capture(lua, matcher, found, index)).collect()
}

/// A pattern without parentheses captures its whole match.
fn capture(lua: &Lua, matcher: &Matcher<'_>, found: &Range<usize>, index: usize) -> Result<Value> {
    let range = match matcher.captures.get(index) {
        Some(Capture::Text(range)) => range,
        Some(Capture::Position(offset)) => return (offset + 1).into_lua(lua),
        Some(Capture::Open(_)) => return Err(message("unfinished capture")),
        None if index == 0 => found,
        None => return Err(message("invalid capture index")),
    };
    lua.create_string(&matcher.subject[range.clone()]).map(Value::String)
}

/// The offset for the third argument, which counts from 1, or from the end if it is negative.
fn start(arguments: &Arguments<'_>, len: usize) -> Result<usize> {
    let (position, len) = (arguments.integer_or(3, 1)?, len as i64);
    Ok((if position < 0 { len + position } else { position - 1 }).clamp(0, len) as usize)
}

/// Where the search for the next match begins.
fn after(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn without_anchor(pattern: &[u8]) -> (&[u8], bool) {
    pattern.strip_prefix(b"^").map_or((pattern, false), |rest| (rest, true))
}
