//! Implements `cjson.encode`.

use super::{DEPTH_MAX, Setting};
use crate::errors::{Error, Result, message_error};
use crate::limits::Buffer;
use crate::lua::{self, Lua, Table, Value};

/// The maximum number of `__index` tables that are searched for the mark of an array.
const INHERITANCE_DEPTH_MAX: usize = 8;

/// Encodes `value` as JSON and pushes the resulting string.
pub(super) fn encode(lua: &Lua, value: Value) -> Result<()> {
    let mut encoder = Encoder {
        lua,
        out: Buffer::new(lua.limits()),
        depth_max: Setting::EncodeDepth.get(lua)?.min(DEPTH_MAX),
        precision: Setting::Precision.get(lua)?,
    };
    encoder.value(value, 1)?;
    lua.push(encoder.out.bytes())
}

struct Encoder<'a> {
    lua: &'a Lua,
    out: Buffer<'a>,
    depth_max: i64,
    precision: i64,
}

impl Encoder<'_> {
    fn value(&mut self, value: Value, depth: i64) -> Result<()> {
        let Value::Table(table) = value else { return self.scalar(value) };
        match self.array_len(table, depth)? {
            None => self.object(table, depth + 1),
            Some(len) => self.array(table, len, depth + 1),
        }
    }

    /// Returns the length of `table` as an array, or `None` if it should be encoded as an object.
    fn array_len(&mut self, table: Table, depth: i64) -> Result<Option<i64>> {
        if depth > self.depth_max {
            return Err(message_error(format!("Cannot serialise, excessive nesting ({depth})")));
        }

        if let Some(held) = table.metatable()?
            && let Value::Table(metatable) = held.value()
            && marks_array(metatable, 0)?
        {
            return Ok(Some(table.len().into()));
        }

        let mut items = 0;
        let mut len = 0;
        let mut pairs = table.pairs()?;
        while let Some([key, _]) = pairs.advance() {
            self.out.meter.work(1)?;
            let Some(index) = key.as_index() else { return Ok(None) };
            items += 1;
            len = len.max(index);
        }
        if len == items {
            return Ok((len > 0).then_some(len));
        }

        let ratio = Setting::SparseRatio.get(self.lua)?;
        match ratio > 0 && len > items * ratio && len > Setting::SparseSafe.get(self.lua)? {
            true if Setting::SparseConvert.is_on(self.lua)? => Ok(None),
            true => Err(serialize_error("table", "excessively sparse array")),
            false => Ok(Some(len)),
        }
    }

    fn array(&mut self, table: Table, len: i64, depth: i64) -> Result<()> {
        self.out.put(b"[")?;
        for index in 1..=len {
            if index > 1 {
                self.out.put(b",")?;
            }
            self.value(table.get(index)?.value(), depth)?;
        }
        self.out.put(b"]")
    }

    fn object(&mut self, table: Table, depth: i64) -> Result<()> {
        self.out.put(b"{")?;
        let mut pairs = table.pairs()?;
        let mut first = true;
        while let Some([key, value]) = pairs.advance() {
            self.key(key, first)?;
            self.value(value, depth)?;
            first = false;
        }
        self.out.put(b"}")
    }

    fn key(&mut self, key: Value, first: bool) -> Result<()> {
        self.out.put(if first { b"\"" } else { b",\"" })?;
        match key {
            Value::String(text) => self.put_escaped(text)?,
            Value::Number(number) => self.number(number)?,
            _ => {
                return Err(serialize_error(
                    key.type_name(),
                    "table key must be a number or string",
                ));
            }
        }
        self.out.put(b"\":")
    }

    fn scalar(&mut self, value: Value) -> Result<()> {
        match value {
            Value::Number(number) => self.number(number),
            Value::String(text) => {
                self.out.put(b"\"")?;
                self.put_escaped(text)?;
                self.out.put(b"\"")
            }
            Value::Boolean(truth) => self.out.put(if truth { b"true" } else { b"false" }),
            Value::Nil | Value::Null => self.out.put(b"null"),
            _ => Err(serialize_error(value.type_name(), "type not supported")),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        if let Some(integer) = lua::integer(number)
            && integer.unsigned_abs() < 10u64.pow(self.precision as u32)
        {
            self.out.put(itoa::Buffer::new().format(integer).as_bytes())
        } else if number.is_finite() {
            self.out.put(format_significant_digits(number, self.precision).as_bytes())
        } else if Setting::InvalidNumbersAsNull.is_on(self.lua)? {
            self.out.put(b"null")
        } else if Setting::EncodeInvalidNumbers.is_on(self.lua)? {
            self.out.put(number.to_string().to_lowercase().as_bytes())
        } else {
            Err(serialize_error("number", "must not be NaN or Inf"))
        }
    }

    fn put_escaped(&mut self, mut text: &[u8]) -> Result<()> {
        while let Some(at) =
            text.iter().position(|byte| matches!(byte, ..0x20 | 0x7f | b'"' | b'\\' | b'/'))
        {
            self.out.put(&text[..at])?;
            match text[at] {
                byte @ (b'"' | b'\\' | b'/') => self.out.put(&[b'\\', byte]),
                0x08 => self.out.put(b"\\b"),
                0x0c => self.out.put(b"\\f"),
                b'\t' => self.out.put(b"\\t"),
                b'\n' => self.out.put(b"\\n"),
                b'\r' => self.out.put(b"\\r"),
                byte => self.out.put(format!("\\u{byte:04x}").as_bytes()),
            }?;
            text = &text[at + 1..];
        }
        self.out.put(text)
    }
}

/// Returns whether `metatable` has or inherits a true `__is_cjson_array` field. An `__index`
/// function is not called, because no Lua code may run during a traversal.
fn marks_array(metatable: Table, depth: usize) -> Result<bool> {
    match metatable.get("__is_cjson_array")?.value() {
        Value::Nil if depth < INHERITANCE_DEPTH_MAX => {}
        mark => return Ok(mark.is_truthy()),
    }

    if let Some(held) = metatable.metatable()?
        && let Value::Table(outer) = held.value()
        && let Value::Table(parent) = outer.get("__index")?.value()
    {
        return marks_array(parent, depth + 1);
    }
    Ok(false)
}

fn serialize_error(kind: &str, reason: &str) -> Error {
    message_error(format!("Cannot serialise {kind}: {reason}"))
}

/// Formats a finite `number` like C's `%g`, with the given number of significant `digits` (at most
/// 14).
fn format_significant_digits(number: f64, digits: i64) -> String {
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let parse = |text: &str| text.parse::<f64>().expect("it was just formatted");
    match parse(exponent) as i64 {
        exponent if (-4..digits).contains(&exponent) => parse(&scientific).to_string(),
        exponent => format!("{}e{exponent:+03}", parse(mantissa)),
    }
}
