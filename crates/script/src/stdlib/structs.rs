//! The `struct` library, which converts values to and from C binary layouts, assuming a 64-bit
//! little-endian platform.

use crate::errors::{Result, message_error};
use crate::limits::Buffer;
use crate::lua::{self, Lua, Native};

const INTEGER_BYTES_MAX: usize = 32;

pub(super) const FUNCTIONS: &[Native] =
    &[Native("pack", pack), Native("unpack", unpack), Native("size", size)];

fn pack(lua: &Lua) -> Result<()> {
    let text = lua.check_string(1)?;
    let mut format = Format::new(&text, lua);
    let mut out = Buffer::new(lua.limits());
    let mut position = 1;

    while let Some(field) = format.next_field()? {
        out.put(&[0; INTEGER_BYTES_MAX][..format.padding(field, out.bytes().len())])?;
        position += usize::from(field != Field::Padding);
        match field {
            Field::Padding => out.put(&[0])?,
            Field::Number(kind, len) => {
                out.put(&format.ordered(&kind.encode(lua.check_number(position)?)[..len]))?
            }
            Field::Chars(0) => out.put(&lua.check_string(position)?)?,
            Field::Chars(len) => {
                let text = lua.check_string(position)?;
                let too_short = || lua.bad_argument(position, "string too short");
                out.put(text.get(..len).ok_or_else(too_short)?)?;
            }
            Field::Terminated => {
                out.put(&lua.check_string(position)?)?;
                out.put(&[0])?;
            }
        }
    }

    lua.push(out.bytes())
}

fn unpack(lua: &Lua) -> Result<()> {
    let text = lua.check_string(1)?;
    let data = lua.check_string(2)?;
    let mut at = usize::try_from(lua.integer_or(3, 1)?.saturating_sub(1))
        .map_err(|_| lua.bad_argument(3, "offset must be 1 or greater"))?;
    let mut format = Format::new(&text, lua);
    let too_short = || lua.bad_argument(2, "data string too short");

    while let Some(field) = format.next_field()? {
        at += format.padding(field, at);
        let rest = data.get(at..).ok_or_else(too_short)?;
        let len = match field {
            Field::Padding => 1,
            Field::Chars(0) => {
                let len = match lua.pushed_count() {
                    0 => None,
                    _ => lua.coerce_number(lua.hold().value())?,
                };
                let len = len.ok_or_else(|| message_error("format 'c0' needs a previous size"))?;
                usize::try_from(lua::truncate(len)).map_err(|_| too_short())?
            }
            Field::Number(_, len) | Field::Chars(len) => len,
            Field::Terminated => {
                memchr::memchr(0, rest).ok_or_else(|| message_error("unfinished string in data"))?
            }
        };

        let bytes = rest.get(..len).ok_or_else(too_short)?;
        at += len + usize::from(field == Field::Terminated);
        match field {
            Field::Padding => {}
            Field::Number(kind, _) => lua.push(kind.decode(&format.ordered(bytes)))?,
            Field::Chars(_) | Field::Terminated => lua.push(bytes)?,
        }
        lua.check_result_count()?;
    }

    lua.push(at + 1)
}

fn size(lua: &Lua) -> Result<()> {
    let text = lua.check_string(1)?;
    let mut format = Format::new(&text, lua);
    let mut size = 0;
    while let Some(field) = format.next_field()? {
        size += format.padding(field, size);
        size += match field {
            Field::Terminated => return Err(lua.bad_argument(1, "option 's' has no fixed size")),
            Field::Chars(0) => return Err(lua.bad_argument(1, "option 'c0' has no fixed size")),
            Field::Number(_, len) | Field::Chars(len) => len,
            Field::Padding => 1,
        };
    }
    lua.push(size)
}

/// One field of a layout, with its size in bytes.
#[derive(Clone, Copy, PartialEq)]
enum Field {
    Padding,
    Number(NumberKind, usize),
    /// A fixed-length string. A length of 0 stands for a whole string whose length is given by the
    /// preceding field.
    Chars(usize),
    Terminated,
}

#[derive(Clone, Copy, PartialEq)]
enum NumberKind {
    Signed,
    Unsigned,
    Float,
    Double,
}

impl NumberKind {
    /// Encodes `number` in little-endian byte order.
    fn encode(self, number: f64) -> [u8; INTEGER_BYTES_MAX] {
        let bits = match self {
            NumberKind::Float => (number as f32).to_bits().into(),
            NumberKind::Double => number.to_bits(),
            NumberKind::Signed | NumberKind::Unsigned => number as i128 as u64,
        };
        let mut bytes = [0; INTEGER_BYTES_MAX];
        bytes[..8].copy_from_slice(&bits.to_le_bytes());
        bytes
    }

    fn decode(self, bytes: &[u8]) -> f64 {
        let bits = bytes.iter().rev().fold(0, |bits, byte| (bits << 8) | u64::from(*byte));
        let unused = 64 - 8 * bytes.len().clamp(1, 8);
        match self {
            NumberKind::Signed => ((bits << unused).cast_signed() >> unused) as f64,
            NumberKind::Unsigned => bits as f64,
            NumberKind::Float => f32::from_bits(bits as u32).into(),
            NumberKind::Double => f64::from_bits(bits),
        }
    }
}

/// A parser for format strings such as `>!4i2c0`.
struct Format<'a> {
    rest: &'a [u8],
    lua: &'a Lua,
    big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8], lua: &'a Lua) -> Self {
        Format { rest: text, lua, big_endian: false, alignment: 1 }
    }

    fn next_field(&mut self) -> Result<Option<Field>> {
        while let Some(&option) = self.rest.split_off_first() {
            match option {
                b' ' => {}
                b'<' | b'>' => self.big_endian = option == b'>',
                b'!' => match self.count(8)? {
                    alignment if alignment.is_power_of_two() => self.alignment = alignment,
                    other => {
                        return Err(message_error(format!(
                            "alignment {other} is not a power of 2"
                        )));
                    }
                },
                _ => return self.field(option).map(Some),
            }
        }
        Ok(None)
    }

    fn field(&mut self, option: u8) -> Result<Field> {
        let integer =
            if option.is_ascii_lowercase() { NumberKind::Signed } else { NumberKind::Unsigned };
        Ok(match option {
            b'b' | b'B' => Field::Number(integer, 1),
            b'h' | b'H' => Field::Number(integer, 2),
            b'l' | b'L' | b'T' => Field::Number(integer, 8),
            b'i' | b'I' => match self.count(4)? {
                len @ ..=INTEGER_BYTES_MAX => Field::Number(integer, len),
                len => {
                    return Err(message_error(format!(
                        "integral size {len} is larger than limit of {INTEGER_BYTES_MAX}"
                    )));
                }
            },
            b'f' => Field::Number(NumberKind::Float, 4),
            b'd' => Field::Number(NumberKind::Double, 8),
            b'x' => Field::Padding,
            b'c' => Field::Chars(self.count(1)?),
            b's' => Field::Terminated,
            _ => {
                let reason = format!("invalid format option '{}'", char::from(option));
                return Err(self.lua.bad_argument(1, &reason));
            }
        })
    }

    /// Parses the number that follows an option, or returns `default` if there is none.
    fn count(&mut self, default: usize) -> Result<usize> {
        let len = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(digits @ [_, ..]) = self.rest.split_off(..len) else { return Ok(default) };
        let count = String::from_utf8_lossy(digits).parse::<i32>();
        Ok(count.map_err(|_| message_error("integral size overflow"))? as usize)
    }

    /// Returns the number of padding bytes needed to align `field` at `offset`.
    fn padding(&self, field: Field, offset: usize) -> usize {
        let Field::Number(_, len @ 1..) = field else { return 0 };
        offset.next_multiple_of(len.min(self.alignment)) - offset
    }

    /// Converts between little endian and the format's byte order.
    fn ordered(&self, bytes: &[u8]) -> Vec<u8> {
        if self.big_endian { bytes.iter().rev().copied().collect() } else { bytes.to_vec() }
    }
}
