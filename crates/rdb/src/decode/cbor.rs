//! Converts the CBOR (RFC 8949) in which Redis 8.8 saves a JSON document into JSON text.
//!
//! Redis saves an array of numbers as a little-endian typed array (RFC 8746), and writes the length
//! of every item. The conversion builds no tree, so it needs only the memory for the text.

use bytes::Bytes;
use ciborium_ll::{Decoder, Header, simple};
use half::{bf16, f16};
use serde_json::Value;

use crate::error::Error;

/// The limit on the text, which is twice the size of the largest document that Flin stores.
const TEXT_BYTES_MAX: usize = 32 << 20;
/// The limit on nesting, which is twice the limit of Redis.
const DEPTH_MAX: usize = 256;

const MALFORMED: Error = Error::Malformed("a JSON document");

pub(super) fn to_json(cbor: &[u8]) -> Result<Bytes, Error> {
    let mut converter = Converter { cbor, text: Vec::new() };
    converter.item(0)?;
    if !converter.cbor.is_empty() {
        return Err(MALFORMED);
    }
    Ok(converter.text.into())
}

struct Converter<'a> {
    /// The input that has not been read yet.
    cbor: &'a [u8],
    text: Vec<u8>,
}

impl<'a> Converter<'a> {
    fn item(&mut self, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(MALFORMED);
        }

        match self.header()? {
            Header::Positive(number) => self.scalar(number),
            Header::Negative(inverted) => {
                self.scalar(!i64::try_from(inverted).map_err(|_| MALFORMED)?)
            }
            Header::Float(number) => self.scalar(number),
            Header::Simple(simple::FALSE) => self.scalar(false),
            Header::Simple(simple::TRUE) => self.scalar(true),
            Header::Simple(simple::NULL) => self.scalar(Value::Null),
            Header::Text(Some(length)) => self.string(length),
            Header::Array(Some(length)) => {
                self.sequence(*b"[]", length, |converter, _| converter.item(depth + 1))
            }
            Header::Map(Some(length)) => {
                self.sequence(*b"{}", length, |converter, _| converter.member(depth + 1))
            }
            Header::Tag(tag) => self.typed_array(tag),
            _ => Err(MALFORMED),
        }
    }

    fn member(&mut self, depth: usize) -> Result<(), Error> {
        let Header::Text(Some(length)) = self.header()? else { return Err(MALFORMED) };
        self.string(length)?;
        self.text.push(b':');
        self.item(depth)
    }

    fn typed_array(&mut self, tag: u64) -> Result<(), Error> {
        match tag {
            64 => self.numbers(u8::from_le_bytes),
            69 => self.numbers(u16::from_le_bytes),
            70 => self.numbers(u32::from_le_bytes),
            71 => self.numbers(u64::from_le_bytes),
            72 => self.numbers(i8::from_le_bytes),
            77 => self.numbers(i16::from_le_bytes),
            78 => self.numbers(i32::from_le_bytes),
            79 => self.numbers(i64::from_le_bytes),
            // Redis widens all floats to 64 bits before it prints them.
            84 => self.numbers(|bytes| f16::from_le_bytes(bytes).to_f64()),
            85 => self.numbers(|bytes| f64::from(f32::from_le_bytes(bytes))),
            86 => self.numbers(f64::from_le_bytes),
            // The RFC has no tag for bfloat16, so Redis uses a private one.
            65_536 => self.numbers(|bytes| bf16::from_le_bytes(bytes).to_f64()),
            _ => Err(MALFORMED),
        }
    }

    fn numbers<const N: usize, T: Into<Value>>(
        &mut self,
        decode: impl Fn([u8; N]) -> T,
    ) -> Result<(), Error> {
        let Header::Bytes(Some(length)) = self.header()? else { return Err(MALFORMED) };
        let (numbers, []) = self.bytes(length)?.as_chunks::<N>() else { return Err(MALFORMED) };
        self.sequence(*b"[]", numbers.len(), |converter, at| converter.scalar(decode(numbers[at])))
    }

    /// Writes `length` items between two `brackets`.
    fn sequence(
        &mut self,
        brackets: [u8; 2],
        length: usize,
        mut write_item: impl FnMut(&mut Self, usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.text.push(brackets[0]);
        for position in 0..length {
            if position > 0 {
                self.text.push(b',');
            }
            write_item(self, position)?;
            if self.text.len() > TEXT_BYTES_MAX {
                return Err(Error::TooLarge);
            }
        }
        self.text.push(brackets[1]);
        Ok(())
    }

    fn string(&mut self, length: usize) -> Result<(), Error> {
        let string = str::from_utf8(self.bytes(length)?).map_err(|_| MALFORMED)?;
        if length > TEXT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        serde_json::to_writer(&mut self.text, string).map_err(|_| MALFORMED)
    }

    fn scalar(&mut self, value: impl Into<Value>) -> Result<(), Error> {
        serde_json::to_writer(&mut self.text, &value.into()).map_err(|_| MALFORMED)
    }

    fn header(&mut self) -> Result<Header, Error> {
        let mut decoder = Decoder::from(self.cbor);
        let header = decoder.pull().map_err(|_| MALFORMED)?;
        self.bytes(decoder.offset())?;
        Ok(header)
    }

    fn bytes(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.cbor.split_off(..length).ok_or(MALFORMED)
    }
}
