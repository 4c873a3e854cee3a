//! `cjson.encode`.

use mlua::{Error, Lua, LuaString, Result, Table, Value};

use super::{DEPTH_MAX, Settings};
use crate::convert;
use crate::errors::message;
use crate::limits::Buffer;
use crate::stdlib::arguments::type_name;

pub(super) fn encode(lua: &Lua, value: &Value, settings: &Settings) -> Result<LuaString> {
    let mut encoder = Encoder { out: Buffer::new(lua), settings };
    encoder.value(value, 1)?;
    encoder.out.finish()
}

struct Encoder<'a> {
    out: Buffer<'a>,
    settings: &'a Settings,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: i64) -> Result<()> {
        let Value::Table(table) = value else { return self.scalar(value) };
        match self.array_len(table, depth)? {
            0 => self.object(table, depth + 1),
            len => self.array(table, len, depth + 1),
        }
    }

    /// The length of `table` as an array; 0 if it is an object.
    fn array_len(&mut self, table: &Table, depth: i64) -> Result<i64> {
        let Settings { sparse_convert, sparse_ratio, sparse_safe, encode_depth, .. } =
            *self.settings;
        if depth > encode_depth.min(DEPTH_MAX) {
            return Err(message(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let (mut items, mut len) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.out.meter.work(1)?;
            let (Value::Integer(index @ 1..), _) = pair? else { return Ok(0) };
            (items, len) = (items + 1, len.max(index));
        }
        match sparse_ratio > 0 && len > items * sparse_ratio && len > sparse_safe {
            true if sparse_convert => Ok(0),
            true => Err(refused("table", "excessively sparse array")),
            false => Ok(len),
        }
    }

    fn array(&mut self, table: &Table, len: i64, depth: i64) -> Result<()> {
        for index in 1..=len {
            self.out.put(if index == 1 { b"[" } else { b"," })?;
            self.value(&table.raw_get(index)?, depth)?;
        }
        self.out.put(b"]")
    }

    fn object(&mut self, table: &Table, depth: i64) -> Result<()> {
        self.out.put(b"{")?;
        for (index, pair) in table.pairs().enumerate() {
            let (key, value) = pair?;
            self.key(&key, index == 0)?;
            self.value(&value, depth)?;
        }
        self.out.put(b"}")
    }

    fn key(&mut self, key: &Value, first: bool) -> Result<()> {
        self.out.put(if first { b"\"" } else { b",\"" })?;
        match (key, convert::number(key)) {
            (Value::String(text), _) => self.escaped(&text.as_bytes())?,
            (_, Some(number)) => self.number(number)?,
            _ => return Err(refused(type_name(key), "table key must be a number or string")),
        }
        self.out.put(b"\":")
    }

    fn scalar(&mut self, value: &Value) -> Result<()> {
        match (value, convert::number(value)) {
            (_, Some(number)) => self.number(number),
            (Value::String(text), _) => {
                self.out.put(b"\"")?;
                self.escaped(&text.as_bytes())?;
                self.out.put(b"\"")
            }
            (Value::Boolean(truth), _) => self.out.put(if *truth { b"true" } else { b"false" }),
            (Value::Nil | Value::LightUserData(_), _) => self.out.put(b"null"),
            _ => Err(refused(type_name(value), "type not supported")),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        if number.is_finite() {
            self.out.put(significant(number, self.settings.precision).as_bytes())
        } else if self.settings.invalid_numbers_as_null {
            self.out.put(b"null")
        } else if self.settings.encode_invalid_numbers {
            self.out.put(number.to_string().to_lowercase().as_bytes())
        } else {
            Err(refused("number", "must not be NaN or Inf"))
        }
    }

    fn escaped(&mut self, mut text: &[u8]) -> Result<()> {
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

fn refused(kind: &str, reason: &str) -> Error {
    message(format!("Cannot serialise {kind}: {reason}"))
}

/// A finite `number` with at most 14 significant `digits`, like `%g` of C.
fn significant(number: f64, digits: i64) -> String {
    if number.fract() == 0.0 && number.abs() < 10f64.powi(digits as i32) {
        return number.to_string();
    }
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let parse = |text: &str| text.parse::<f64>().expect("it was just formatted");
    match parse(exponent) as i64 {
        exponent if (-4..digits).contains(&exponent) => parse(&scientific).to_string(),
        exponent => format!("{}e{exponent:+03}", parse(mantissa)),
    }
}
