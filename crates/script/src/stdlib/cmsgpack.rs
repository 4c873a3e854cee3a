//! The `cmsgpack` library. As in Redis, it implements MessagePack without the binary and extension
//! types.

use crate::errors::{Result, message_error};
use crate::limits::{Buffer, Meter};
use crate::lua::{self, Lua, Native, Table, Value};

/// The maximum nesting depth for packing. Deeper tables are packed as nil, which also breaks
/// cycles.
const PACK_DEPTH_MAX: usize = 16;
const UNPACK_DEPTH_MAX: usize = 200;

pub(super) const FUNCTIONS: &[Native] = &[
    Native("pack", pack),
    Native("unpack", |lua| unpack(lua, 0, 0)),
    Native("unpack_one", |lua| unpack(lua, 1, lua.integer_or(2, 0)?)),
    Native("unpack_limit", |lua| unpack(lua, lua.check_integer(2)?, lua.integer_or(3, 0)?)),
];

pub(super) fn set_constants(lua: &Lua) -> Result<()> {
    lua.set_field("_NAME", "cmsgpack")?;
    lua.set_field("_VERSION", "lua-cmsgpack 0.4.0")
}

fn pack(lua: &Lua) -> Result<()> {
    if lua.argument_count() == 0 {
        return Err(lua.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut encoder = Encoder(Buffer::new(lua.limits()));
    lua.arguments().try_for_each(|value| encoder.value(value, 0))?;
    lua.push(encoder.0.bytes())
}

/// Returns the next offset (or -1 at the end of the input), followed by up to `limit` values. If
/// both `limit` and `offset` are 0, returns all values without an offset.
fn unpack(lua: &Lua, limit: i64, offset: i64) -> Result<()> {
    let input = lua.check_string(1)?;
    let (Ok(max_values), Ok(start)) = (usize::try_from(limit), usize::try_from(offset)) else {
        return Err(message_error(format!(
            "Invalid request to unpack with offset of {offset} and limit of {limit}."
        )));
    };
    let rest = input.get(start..).ok_or_else(|| {
        message_error(format!("Start offset {start} greater than input length {}.", input.len()))
    })?;

    let mut decoder = Decoder { lua, rest, meter: Meter::new(lua.limits()) };
    let all = max_values == 0 && start == 0;
    while !decoder.rest.is_empty() && (all || lua.pushed_count() < max_values) {
        decoder.push_value(0)?;
        lua.check_result_count()?;
    }

    if !all {
        let next =
            if decoder.rest.is_empty() { -1 } else { (input.len() - decoder.rest.len()) as i64 };
        lua.push(next)?;
        lua.move_to_front();
    }
    Ok(())
}

struct Encoder<'a>(Buffer<'a>);

impl Encoder<'_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<()> {
        match value {
            Value::Boolean(truth) => self.0.put(&[0xc2 + u8::from(truth)]),
            // This also matches negative zero.
            Value::Number(0.0) => self.integer(0),
            Value::Number(number) => self.number(number),
            Value::String(text) => self.string(text),
            Value::Table(table) if depth < PACK_DEPTH_MAX => self.table(table, depth + 1),
            _ => self.0.put(&[0xc0]),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match lua::integer(number) {
            Some(integer) => self.integer(integer),
            None if f64::from(number as f32) == number => {
                self.put_with_marker(0xca, (number as f32).to_bits().into(), 4)
            }
            None => self.put_with_marker(0xcb, number.to_bits(), 8),
        }
    }

    fn integer(&mut self, integer: i64) -> Result<()> {
        let (marker, len) = match integer {
            -0x20..0x80 => (integer as u8, 0),
            0x80..0x100 => (0xcc, 1),
            0x100..0x1_0000 => (0xcd, 2),
            0x1_0000..0x1_0000_0000 => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
            -0x80..-0x20 => (0xd0, 1),
            -0x8000..-0x80 => (0xd1, 2),
            -0x8000_0000..-0x8000 => (0xd2, 4),
            _ => (0xd3, 8),
        };
        self.put_with_marker(marker, integer.cast_unsigned(), len)
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        let (marker, len) = match text.len() {
            short @ 0..0x20 => (0xa0 + short as u8, 0),
            0x20..0x100 => (0xd9, 1),
            0x100..0x1_0000 => (0xda, 2),
            _ => (0xdb, 4),
        };
        self.put_with_marker(marker, text.len() as u64, len)?;
        self.0.put(text)
    }

    /// Encodes a table as an array if its keys are exactly 1 to n, and as a map otherwise.
    fn table(&mut self, table: Table, depth: usize) -> Result<()> {
        let mut count = 0;
        let mut last = 0;
        let mut pairs = table.pairs()?;
        while let Some([key, _]) = pairs.advance() {
            count += 1;
            last = last.max(key.as_index().map_or(u64::MAX, i64::cast_unsigned));
            self.0.meter.work(1)?;
        }

        let is_array = count == last;
        if is_array {
            self.header(0x90, 0xdc, count)?;
            for index in 1..=count as usize {
                self.value(table.get(index)?.value(), depth)?;
            }
        } else {
            self.header(0x80, 0xde, count)?;
            while let Some([key, value]) = pairs.advance() {
                self.value(key, depth)?;
                self.value(value, depth)?;
            }
        }
        Ok(())
    }

    fn header(&mut self, short_marker: u8, marker: u8, count: u64) -> Result<()> {
        match count {
            0..0x10 => self.0.put(&[short_marker + count as u8]),
            0x10..0x1_0000 => self.put_with_marker(marker, count, 2),
            _ => self.put_with_marker(marker + 1, count, 4),
        }
    }

    /// Writes `marker`, followed by the low `len` bytes of `bits`.
    fn put_with_marker(&mut self, marker: u8, bits: u64, len: usize) -> Result<()> {
        self.0.put(&[marker])?;
        self.0.put(&bits.to_be_bytes()[8 - len..])
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    meter: Meter<'a>,
}

impl<'a> Decoder<'a> {
    fn push_value(&mut self, depth: usize) -> Result<()> {
        if depth > UNPACK_DEPTH_MAX {
            return Err(message_error("stack overflow (too many nested data structures)"));
        }
        self.meter.work(1)?;
        let marker = self.take(1)?[0];
        let bits = self.operand(marker)?;

        let number = match marker {
            0x80..=0x8f | 0xde | 0xdf => return self.push_map(bits, depth + 1),
            0x90..=0x9f | 0xdc | 0xdd => return self.push_array(bits, depth + 1),
            0xa0..=0xbf | 0xd9..=0xdb => return self.lua.push(self.take(bits as usize)?),
            0xc0 => return self.lua.push(Value::Nil),
            0xc2 | 0xc3 => return self.lua.push(marker == 0xc3),
            0xca => f32::from_bits(bits as u32).into(),
            0xcb => f64::from_bits(bits),
            0x00..=0x7f | 0xcc..=0xcf => bits as f64,
            0xe0..=0xff | 0xd0 => (bits as i8).into(),
            0xd1 => (bits as i16).into(),
            0xd2 => (bits as i32).into(),
            0xd3 => bits.cast_signed() as f64,
            _ => return Err(message_error("Bad data format in input.")),
        };
        self.lua.push(Value::Number(number))
    }

    /// Returns the number or length that is embedded in `marker` or follows it.
    fn operand(&mut self, marker: u8) -> Result<u64> {
        let len = match marker {
            0x80..=0x9f => return Ok((marker & 0x0f).into()),
            0xa0..=0xbf => return Ok((marker & 0x1f).into()),
            0xcc | 0xd0 | 0xd9 => 1,
            0xcd | 0xd1 | 0xda | 0xdc | 0xde => 2,
            0xca | 0xce | 0xd2 | 0xdb | 0xdd | 0xdf => 4,
            0xcb | 0xcf | 0xd3 => 8,
            _ => return Ok(marker.into()),
        };
        Ok(self.take(len)?.iter().fold(0, |bits, byte| (bits << 8) | u64::from(*byte)))
    }

    /// Decodes an array. The table is grown incrementally, as in Redis, because its allocated size
    /// affects the result of `#` and the order of `pairs`.
    fn push_array(&mut self, count: u64, depth: usize) -> Result<()> {
        self.lua.push_table(0, 0)?;
        for index in 1..=count as usize {
            self.push_value(depth)?;
            self.lua.set_item(index)?;
        }
        Ok(())
    }

    fn push_map(&mut self, count: u64, depth: usize) -> Result<()> {
        self.lua.push_table(0, 0)?;
        for _ in 0..count {
            self.push_value(depth)?;
            self.push_value(depth)?;
            self.lua.set_pair()?;
        }
        Ok(())
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..len).ok_or_else(|| message_error("Missing bytes in input."))
    }
}
