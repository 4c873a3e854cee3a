//! The binary encoding of operations, replies and records. Decoding never panics, whatever the
//! input.
//!
//! The `#[wire]` attribute derives a type's encoding from its declaration:
//!
//! ```text
//! #[wire]
//! pub enum ListWrite {
//!     Pop { count: u32, end: End } = 2,
//! }
//! ```
//!
//! A struct is encoded as its fields. An enum is encoded as the variant's number (one byte)
//! followed by its fields. **The variant numbers and the order and types of the fields are
//! persisted.** The code that writes a value also counts its bytes, so sizes are always exact.
//!
//! | type | form |
//! |---|---|
//! | `u8`, `bool` | one byte |
//! | other integers, ids | a LEB128 varint, in zigzag if it is signed |
//! | `Bytes`, `Vec`, sets, maps | the length, then the content |
//! | `Option` | a `bool`, then the value if there is one |
//! | tuples, arrays | the parts |
//!
//! A few released layouts deviate from these rules, and mark that in their declaration:
//!
//! - `#[wire(Form)]` on a field: the field is encoded by the `put` and `take` functions of the type
//!   `Form`.
//! - `#[wire(joined)]` on a field: the encoding of the previous field covers this field too.
//! - `= 1 | 9`: the variant uses the second number if its last field is `true` or `Some`. That
//!   field then has no flag of its own.
//!
//! A type whose values have to be validated implements [`Wire`] by hand.
//!
//! Decoded byte strings share memory with the input. Decoded values never use more memory than a
//! small multiple of the input size.

mod fields;

use bytes::Bytes;
pub(crate) use flin_data_macros::wire;

pub(crate) use fields::{Nested, Nesting, ZeroIsNone};

/// The first byte of a list of writes, reads or replies.
const LIST_VERSION: u8 = 1;

/// An error for bytes that are not a valid encoding or were written by a newer version. In a
/// committed entry, such bytes stop the node. A request from a client or peer that contains them is
/// rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {what} at byte {offset}")]
pub struct Malformed {
    /// A description of what the decoder expected.
    pub what: &'static str,
    /// The byte offset at which it was expected.
    pub offset: usize,
}

/// A type with a binary encoding.
pub(crate) trait Wire: Sized {
    /// Encodes the value into `out`.
    fn put(&self, out: &mut impl Encoder);

    /// Decodes a value that was encoded by [`Wire::put`].
    fn take(input: &mut Decoder) -> Result<Self, Malformed>;

    /// Appends the encoded value to `bytes`.
    fn append_to(&self, bytes: &mut Vec<u8>) {
        self.put(&mut Writer { bytes, depth: 0 });
    }

    /// Returns the length of the encoded value.
    fn encoded_len(&self) -> usize {
        let mut counter = Counter { length: 0, depth: 0 };
        self.put(&mut counter);
        counter.length
    }
}

/// Encodes one value into an allocation of exactly the right size.
pub(crate) fn encode(value: &impl Wire) -> Bytes {
    let mut bytes = Vec::with_capacity(value.encoded_len());
    value.append_to(&mut bytes);
    bytes.into()
}

/// Decodes the output of [`encode`]. Trailing bytes are an error.
pub(crate) fn decode<T: Wire>(bytes: Bytes) -> Result<T, Malformed> {
    Decoder::new(bytes).take_last()
}

/// Encodes a list as a version byte, the number of items, and the items.
pub(crate) fn encode_all<T: Wire>(items: &[T]) -> Bytes {
    let head = (LIST_VERSION, items.len() as u64);
    let item_bytes: usize = items.iter().map(T::encoded_len).sum();

    let mut bytes = Vec::with_capacity(head.encoded_len() + item_bytes);
    head.append_to(&mut bytes);
    items.iter().for_each(|item| item.append_to(&mut bytes));
    bytes.into()
}

/// Decodes the output of [`encode_all`]. Trailing bytes are an error.
pub(crate) fn decode_all<T: Wire>(bytes: Bytes) -> Result<Vec<T>, Malformed> {
    let mut input = Decoder::new(bytes);
    input.version(LIST_VERSION)?;
    input.take_last()
}

/// Decodes consecutive items that are not preceded by a count.
pub(crate) fn decode_to_end<T: Wire>(bytes: Bytes) -> Result<Vec<T>, Malformed> {
    let mut input = Decoder::new(bytes);
    let mut items = Vec::new();
    while !input.is_at_end() {
        items.push(input.take()?);
    }
    Ok(items)
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Splits a byte string that was written by [`put_bytes`] off the front of `rest`. Returns `None`
/// if `rest` does not start with one.
#[inline]
pub(crate) fn split_bytes<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let mut length = 0;
    let last = rest.iter().take(5).zip((0..).step_by(7)).position(|(byte, shift)| {
        length |= usize::from(byte & 0x7F) << shift;
        *byte < 0x80
    })?;
    let (bytes, tail) = rest[last + 1..].split_at_checked(length)?;
    *rest = tail;
    Some(bytes)
}

/// A sink for encoded data, which either writes the bytes or only counts them.
pub(crate) trait Encoder: Sized {
    /// Adds `length` bytes. `write` is called to append them only if the encoder needs the actual
    /// bytes.
    fn append(&mut self, length: usize, write: impl FnOnce(&mut Vec<u8>));

    /// Returns the number of open [`Nested`] lists.
    fn depth(&mut self) -> &mut u8;

    /// Works like [`Encoder::append`], but adds a length prefix. The result decodes as `Bytes`.
    fn byte_string(&mut self, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        (length as u64).put(self);
        self.append(length, write);
    }
}

struct Writer<'a> {
    bytes: &'a mut Vec<u8>,
    depth: u8,
}

impl Encoder for Writer<'_> {
    fn append(&mut self, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(self.bytes);
        debug_assert_eq!(self.bytes.len() - start, length, "the counted size would be wrong");
    }

    fn depth(&mut self) -> &mut u8 {
        &mut self.depth
    }
}

struct Counter {
    length: usize,
    depth: u8,
}

impl Encoder for Counter {
    fn append(&mut self, length: usize, _: impl FnOnce(&mut Vec<u8>)) {
        self.length += length;
    }

    fn depth(&mut self) -> &mut u8 {
        &mut self.depth
    }
}

/// A cursor that decodes values from front to back.
pub(crate) struct Decoder {
    bytes: Bytes,
    offset: usize,
    /// The number of open [`Nested`] lists.
    depth: u8,
}

impl Decoder {
    pub(crate) fn new(bytes: Bytes) -> Self {
        Decoder { bytes, offset: 0, depth: 0 }
    }

    /// Returns an error saying that `what` was expected at the current offset.
    pub(crate) fn expected(&self, what: &'static str) -> Malformed {
        Malformed { what, offset: self.offset }
    }

    /// Reads the next value.
    pub(crate) fn take<T: Wire>(&mut self) -> Result<T, Malformed> {
        T::take(self)
    }

    /// Reads a value that must be the last one in the input.
    pub(crate) fn take_last<T: Wire>(&mut self) -> Result<T, Malformed> {
        let value = self.take()?;
        self.end()?;
        Ok(value)
    }

    /// Reads an optional trailing value that older layouts do not have.
    pub(crate) fn take_unless_at_end<T: Wire>(&mut self) -> Result<Option<T>, Malformed> {
        if self.is_at_end() { Ok(None) } else { self.take().map(Some) }
    }

    /// Reads a `T` and converts it. If `convert` returns `None`, `what` is reported as malformed.
    pub(crate) fn take_as<T: Wire, U>(
        &mut self,
        what: &'static str,
        convert: impl FnOnce(T) -> Option<U>,
    ) -> Result<U, Malformed> {
        let error = self.expected(what);
        convert(self.take()?).ok_or(error)
    }

    /// Skips the next byte if it equals `byte`. Returns whether it was skipped.
    pub(crate) fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.bytes.get(self.offset) == Some(&byte);
        self.offset += usize::from(is_next);
        is_next
    }

    pub(crate) fn version(&mut self, version: u8) -> Result<(), Malformed> {
        if self.skip(version) { Ok(()) } else { Err(self.expected("version")) }
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        let byte = *self.bytes.get(self.offset).ok_or_else(|| self.expected("byte"))?;
        self.offset += 1;
        Ok(byte)
    }

    pub(crate) fn varint(&mut self) -> Result<u64, Malformed> {
        let error = self.expected("number");
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7F);
            if shift == 63 && bits > 1 {
                return Err(error);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(error)
    }

    /// Reads the length of a byte string or a list. Each byte or item occupies at least one byte of
    /// the remaining input, which bounds the length.
    fn length(&mut self) -> Result<usize, Malformed> {
        let error = self.expected("length");
        let length = usize::try_from(self.varint()?).map_err(|_| error)?;
        if length > self.bytes.len() - self.offset { Err(error) } else { Ok(length) }
    }

    /// Returns the remaining input.
    pub(crate) fn rest(self) -> Bytes {
        self.bytes.slice(self.offset..)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.offset == self.bytes.len()
    }

    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if self.is_at_end() { Ok(()) } else { Err(self.expected("end")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundary_numbers_round_trip() {
        for value in (0..64).flat_map(|bit| [(1_u64 << bit) - 1, 1 << bit]).chain([u64::MAX]) {
            assert_eq!(encode(&value).len(), value.encoded_len());
            assert_eq!(decode(encode(&value)), Ok(value));
        }
        for value in [0, -1, 1, 63, -64, i64::MIN, i64::MAX] {
            assert_eq!(decode(encode(&value)), Ok(value));
        }
    }

    #[test]
    fn a_number_of_more_than_64_bits_is_malformed() {
        let eleven = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x02];
        assert!(Decoder::new(Bytes::copy_from_slice(&eleven)).varint().is_err());
        assert!(Decoder::new(Bytes::from_static(&[0x80; 20])).varint().is_err());
    }

    #[test]
    fn a_length_beyond_the_input_is_malformed() {
        let bytes = encode(&(u64::MAX, 1_u8));
        assert!(Decoder::new(bytes.clone()).take::<Bytes>().is_err());
        assert!(Decoder::new(bytes).take::<Vec<Bytes>>().is_err());
    }
}
