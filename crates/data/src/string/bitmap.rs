//! Treats strings as bitmaps. Bit 0 is the most significant bit of the first byte, and bits past
//! the end of the string are 0.

use std::ops::{ControlFlow, Range};

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::collection::continue_if;
use crate::string::chunks::StringValue;
use flin_storage::engine;

/// Returns the number of leading `bytes` that equal `value`.
pub(super) fn run_length(bytes: &[u8], value: u8) -> usize {
    let words = bytes.as_chunks::<8>().0.iter();
    let length = 8 * words.take_while(|word| **word == [value; 8]).count();
    length + bytes[length..].iter().take_while(|byte| **byte == value).count()
}

/// An integer in a bitmap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BitField {
    offset: u32,
    bits: u8,
    signed: bool,
}

/// An action to perform on a [`BitField`].
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitFieldAction {
    /// Returns the field's value.
    Get = 1,
    /// Sets the field and returns its old value.
    Set(i64, Overflow) = 2,
    /// Adds to the field and returns its new value.
    Increment(i64, Overflow) = 3,
}

/// The way to handle a number that does not fit in its field. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// The number's low bits are stored.
    Wrap = 0,
    /// The nearest number that fits is stored.
    Saturate = 1,
    /// Nothing is stored or returned.
    Fail = 2,
}

/// A range within a bitmap. Negative positions count from the end.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BitRange {
    /// The first position.
    pub start: i64,
    /// The last position, or `None` to include the zeros past the end of the string.
    pub end: Option<i64>,
    /// Whether positions are bits instead of bytes.
    pub in_bits: bool,
}

impl BitField {
    /// Creates a field at offset 0. Returns `None` unless it has 1 to 63 bits, or up to 64 if it is
    /// signed.
    pub fn new(bits: u8, signed: bool) -> Option<Self> {
        (1..=63 + u8::from(signed)).contains(&bits).then_some(BitField { offset: 0, bits, signed })
    }

    /// Creates a field for the single bit at `offset`.
    pub fn bit(offset: u32) -> Self {
        BitField { offset, bits: 1, signed: false }
    }

    /// Returns a field of the same integer type that starts at the bit `offset`.
    pub fn at(self, offset: u32) -> Self {
        BitField { offset, ..self }
    }

    /// Returns the field's width in bits.
    pub fn bits(self) -> u8 {
        self.bits
    }

    /// Returns the range of bytes that contain the field.
    pub(super) fn bytes(self) -> Range<usize> {
        bytes_of(&self.positions())
    }

    /// Returns the same field, positioned relative to a string that contains only [its
    /// bytes](BitField::bytes).
    pub(super) fn relative_to_own_bytes(self) -> Self {
        self.at(self.offset % 8)
    }

    pub(super) fn get(self, bitmap: &[u8]) -> i64 {
        self.wrap(self.positions().fold(0, |high, at| (high << 1) | i128::from(is_set(bitmap, at))))
    }

    /// Performs `action`. If the action is a write, `bitmap` must be long enough to contain the
    /// field.
    pub(super) fn apply(self, action: BitFieldAction, bitmap: &mut [u8]) -> Option<i64> {
        let old = self.get(bitmap);
        let new = match action {
            BitFieldAction::Get => return Some(old),
            BitFieldAction::Set(new, overflow) if self.signed => self.fit(new.into(), overflow)?,
            // For an unsigned field, Redis interprets a negative number as a very large positive
            // one.
            BitFieldAction::Set(new, overflow) => self.fit((new as u64).into(), overflow)?,
            BitFieldAction::Increment(by, overflow) => {
                self.fit(i128::from(old) + i128::from(by), overflow)?
            }
        };

        for (shift, at) in self.positions().rev().enumerate() {
            if is_set(bitmap, at) != ((new >> shift) & 1 == 1) {
                bitmap[at / 8] ^= 0x80 >> (at % 8);
            }
        }
        Some(if let BitFieldAction::Set(..) = action { old } else { new })
    }

    fn positions(self) -> Range<usize> {
        self.offset as usize..self.offset as usize + usize::from(self.bits)
    }

    fn value_range(self) -> Range<i128> {
        let least = if self.signed { -(1 << (self.bits - 1)) } else { 0 };
        least..least + (1 << self.bits)
    }

    fn wrap(self, number: i128) -> i64 {
        let Range { start, end } = self.value_range();
        (start + (number - start).rem_euclid(end - start)) as i64
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let values = self.value_range();
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(number.clamp(values.start, values.end - 1) as i64),
            Overflow::Fail => values.contains(&number).then_some(number as i64),
        }
    }
}

impl Wire for BitField {
    fn put(&self, out: &mut impl Encoder) {
        (self.bits, self.signed, self.offset).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let field = input.take_as("bit field", |(bits, signed)| BitField::new(bits, signed))?;
        Ok(field.at(input.take()?))
    }
}

impl BitRange {
    /// Counts the set bits in the range.
    pub(super) fn count(self, bitmap: &StringValue<'_>) -> engine::Result<usize> {
        let positions = self.positions(bitmap);
        let mut ones = 0;
        if positions.is_empty() || (self.start < 0 && self.end.is_some_and(|end| end < self.start))
        {
            return Ok(0);
        }

        bitmap.visit(bytes_of(&positions), &mut |offset, part| {
            let outside =
                (offset * 8..positions.start).chain(positions.end..(offset + part.len()) * 8);
            ones += count_ones(part);
            ones -= outside.filter(|at| is_set(part, at - offset * 8)).count();
            ControlFlow::Continue(())
        })?;
        Ok(ones)
    }

    /// Returns the position of the first bit in the range that equals `bit`.
    pub(super) fn find(self, bitmap: &StringValue<'_>, bit: bool) -> engine::Result<Option<usize>> {
        let positions = self.positions(bitmap);
        if positions.is_empty() {
            return Ok(None);
        }

        let skipped = if bit { 0 } else { u8::MAX };
        // `next` is the first position that has not been searched. Unless a stored part starts
        // there, the bit at that position is zero.
        let mut next = positions.start;
        let mut found = None;
        bitmap.visit(bytes_of(&positions), &mut |offset, part| {
            if !bit && offset * 8 > next {
                return ControlFlow::Break(());
            }
            let start = run_length(part, skipped);
            found = (offset + start..)
                .zip(&part[start..])
                .filter(|(_, byte)| **byte != skipped)
                .flat_map(|(byte, _)| byte * 8..byte * 8 + 8)
                .find(|at| positions.contains(at) && is_set(part, at - offset * 8) == bit);
            next = positions.end.min((offset + part.len()) * 8);
            continue_if(found.is_none())
        })?;

        Ok(found.or((!bit && (next < positions.end || self.end.is_none())).then_some(next)))
    }

    fn positions(self, bitmap: &StringValue<'_>) -> Range<usize> {
        let unit = if self.in_bits { 1 } else { 8 };
        let length = (bitmap.length() * 8 / unit) as i64;
        let from_front = |at: i64| if at < 0 { (at + length).max(0) } else { at.min(length) };
        let end = (from_front(self.end.unwrap_or(-1)) + 1).min(length);
        from_front(self.start) as usize * unit..end as usize * unit
    }
}

fn count_ones(bytes: &[u8]) -> usize {
    let (words, rest) = bytes.as_chunks();
    let in_words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones() as usize);
    in_words.sum::<usize>() + rest.iter().map(|byte| byte.count_ones() as usize).sum::<usize>()
}

fn bytes_of(positions: &Range<usize>) -> Range<usize> {
    positions.start / 8..positions.end.div_ceil(8)
}

fn is_set(bitmap: &[u8], position: usize) -> bool {
    bitmap.get(position / 8).is_some_and(|byte| byte & (0x80 >> (position % 8)) != 0)
}
