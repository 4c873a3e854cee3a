//! Interruptible versions of the functions in the `string` library that can run for a long time.

use std::borrow::Cow;
use std::ops::Range;

use super::pattern::{Capture, Matcher};
use crate::errors::{Error, Result, message_error};
use crate::limits::{Buffer, Meter};
use crate::lua::{Lua, Native, Value};

/// The maximum depth to which callbacks may nest `gsub` calls. `gsub` uses more stack space than
/// Lua expects a function to use.
const GSUB_DEPTH_MAX: usize = 32;

pub(super) const FUNCTIONS: &[Native] = &[
    Native("find", find),
    Native("match", first_match),
    Native("gmatch", gmatch),
    Native("gsub", gsub),
    Native("rep", rep),
];

/// The iterator function that `gmatch` returns. Its errors do not include a position.
const NEXT_MATCH: &Native = &Native("gmatch", |lua| match next_match(lua) {
    Err(Error::Message(text)) => Err(Error::Text(text)),
    result => result,
});

fn rep(lua: &Lua) -> Result<()> {
    let text = lua.check_string(1)?;
    let count = usize::try_from(lua.check_integer(2)?).unwrap_or(0);
    Meter::new(lua.limits()).allocate(text.len().saturating_mul(count))?;
    lua.push(text.repeat(count).as_slice())
}

fn find(lua: &Lua) -> Result<()> {
    let subject = lua.check_string(1)?;
    let pattern = lua.check_string(2)?;
    let from = start_offset(lua, subject.len())?;
    let is_plain =
        lua.argument(4).is_truthy() || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));

    let mut matcher = Matcher::new(lua.limits(), &subject);
    let found = if is_plain {
        memchr::memmem::find(&subject[from..], &pattern)
            .map(|offset| from + offset..from + offset + pattern.len())
    } else {
        let (pattern, anchored) = without_anchor(&pattern);
        matcher.find(pattern, from, anchored)?.then(|| matcher.found.clone())
    };
    let Some(found) = found else { return lua.push(Value::Nil) };

    lua.push(found.start + 1)?;
    lua.push(found.end)?;
    if matcher.captures.is_empty() { Ok(()) } else { push_captures(lua, &matcher) }
}

fn first_match(lua: &Lua) -> Result<()> {
    let subject = lua.check_string(1)?;
    let pattern = lua.check_string(2)?;
    let (pattern, anchored) = without_anchor(&pattern);
    let mut matcher = Matcher::new(lua.limits(), &subject);
    let is_found = matcher.find(pattern, start_offset(lua, subject.len())?, anchored)?;
    if is_found { push_captures(lua, &matcher) } else { lua.push(Value::Nil) }
}

fn gmatch(lua: &Lua) -> Result<()> {
    lua.push_table(0, 3)?;
    lua.set_field("subject", &*lua.check_string(1)?)?;
    lua.set_field("pattern", &*lua.check_string(2)?)?;
    lua.set_field("from", 0.0)?;
    lua.push_function(NEXT_MATCH, lua.hold().value())
}

fn next_match(lua: &Lua) -> Result<()> {
    let search = lua.upvalue();
    let subject = search.get("subject")?;
    let pattern = search.get("pattern")?;
    let from = search.get("from")?;
    let (Value::String(subject), Value::String(pattern), Value::Number(from)) =
        (subject.value(), pattern.value(), from.value())
    else {
        unreachable!("`gmatch` has set these fields");
    };

    let mut matcher = Matcher::new(lua.limits(), subject);
    if !matcher.find(pattern, from as usize, false)? {
        return Ok(());
    }
    search.set("from", next_search_offset(&matcher.found))?;
    push_captures(lua, &matcher)
}

fn gsub(lua: &Lua) -> Result<()> {
    let depth = &lua.limits().gsub_depth;
    if depth.get() == GSUB_DEPTH_MAX {
        return Err(message_error("C stack overflow"));
    }
    depth.set(depth.get() + 1);
    let result = substitute(lua);
    depth.set(depth.get() - 1);
    result
}

fn substitute(lua: &Lua) -> Result<()> {
    let subject = lua.check_string(1)?;
    let pattern = lua.check_string(2)?;
    let (pattern, anchored) = without_anchor(&pattern);
    let replacement = match lua.argument(3) {
        table @ Value::Table(_) => Replacement::Table(table),
        function @ Value::Function(_) => Replacement::Function(function),
        other => match lua.coerce_string(other)? {
            Some(template) => Replacement::Template(template),
            None => return Err(lua.bad_argument(3, "string/function/table expected")),
        },
    };
    let max_count = lua.integer_or(4, i64::MAX)?.min(if anchored { 1 } else { i64::MAX });

    let mut matcher = Matcher::new(lua.limits(), &subject);
    let mut out = Buffer::new(lua.limits());
    let mut count = 0;
    let mut copied = 0;
    let mut from = 0;
    while count < max_count && matcher.find(pattern, from, anchored)? {
        out.put(&subject[copied..matcher.found.start])?;
        replacement.write(lua, &matcher, &mut out)?;
        count += 1;
        copied = matcher.found.end;
        from = next_search_offset(&matcher.found);
    }
    out.put(&subject[copied..])?;

    lua.push(out.bytes())?;
    lua.push(count)
}

/// The third argument of `gsub`.
enum Replacement<'a> {
    Template(Cow<'a, [u8]>),
    Table(Value<'a>),
    Function(Value<'a>),
}

impl Replacement<'_> {
    fn write(&self, lua: &Lua, matcher: &Matcher<'_>, out: &mut Buffer<'_>) -> Result<()> {
        match self {
            Replacement::Template(template) => return expand(lua, template, matcher, out),
            Replacement::Table(table) => {
                lua.push_index_function()?;
                lua.push(*table)?;
                lua.push(capture(matcher, 0)?)?;
            }
            Replacement::Function(function) => {
                lua.push(*function)?;
                push_captures(lua, matcher)?;
            }
        }
        lua.call(lua.pushed_count() - 1, 1)?;

        let result = lua.hold();
        match result.value() {
            Value::Nil | Value::Boolean(false) => out.put(&matcher.subject[matcher.found.clone()]),
            value => put_value(lua, value, out),
        }
    }
}

fn expand(lua: &Lua, template: &[u8], matcher: &Matcher<'_>, out: &mut Buffer<'_>) -> Result<()> {
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        out.meter.work(1)?;
        match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
            Some(b'0') => out.put(&matcher.subject[matcher.found.clone()])?,
            Some(digit @ b'1'..=b'9') => {
                put_value(lua, capture(matcher, usize::from(digit - b'1'))?, out)?
            }
            escaped => out.put(&[escaped.unwrap_or(byte)])?,
        }
    }
    Ok(())
}

fn put_value(lua: &Lua, value: Value, out: &mut Buffer<'_>) -> Result<()> {
    match lua.coerce_string(value)? {
        Some(text) => out.put(&text),
        None => Err(message_error(format!("invalid replacement value (a {})", value.type_name()))),
    }
}

fn push_captures(lua: &Lua, matcher: &Matcher<'_>) -> Result<()> {
    for index in 0..matcher.captures.len().max(1) {
        lua.push(capture(matcher, index)?)?;
    }
    Ok(())
}

/// Returns the capture at `index`. A pattern without parentheses captures the entire match.
fn capture<'a>(matcher: &Matcher<'a>, index: usize) -> Result<Value<'a>> {
    let range = match matcher.captures.get(index) {
        Some(Capture::Text(range)) => range,
        Some(Capture::Position(offset)) => return Ok((offset + 1).into()),
        Some(Capture::Open(_)) => return Err(message_error("unfinished capture")),
        None if index == 0 => &matcher.found,
        None => return Err(message_error("invalid capture index")),
    };
    Ok(Value::String(&matcher.subject[range.clone()]))
}

/// Converts the third argument to an offset. The argument is a 1-based position, which counts from
/// the end if it is negative.
fn start_offset(lua: &Lua, len: usize) -> Result<usize> {
    let position = lua.integer_or(3, 1)?;
    let len = len as i64;
    Ok((if position < 0 { len + position } else { position - 1 }).clamp(0, len) as usize)
}

/// Returns the offset at which to search for the next match.
fn next_search_offset(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn without_anchor(pattern: &[u8]) -> (&[u8], bool) {
    pattern.strip_prefix(b"^").map_or((pattern, false), |rest| (rest, true))
}
