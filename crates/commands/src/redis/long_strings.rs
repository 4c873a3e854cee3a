//! Reads and writes whole strings of any length, for `BITOP`, `DUMP` and `RESTORE`. A single
//! operation can only transfer part of a long string.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{
    BitField, BitFieldAction, Overflow, Read, Refusal, Reply, STRING_BYTES_MAX, StringWrite,
    TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX, Write,
};
use flin_data::transaction::Abort;
use flin_rdb::SparseString;

use crate::{Result, Tx};

/// The number of bytes that are read at a time.
const WINDOW_BYTES: usize = 1 << 20;
/// The number of string bytes that take about as much work as one element of a collection.
pub(super) const ELEMENT_BYTES: usize = 256;

impl Tx<'_, '_> {
    /// Returns the length of the string at `key`, or 0 if the key does not exist.
    pub(super) fn string_length(&mut self, key: &Bytes) -> Result<usize> {
        Ok(self.read(Read::Length { key: key.clone() })?.to_integer().unwrap_or(0) as usize)
    }

    /// Returns a `range` of the string at `key`. The range must not be empty. The result is shorter
    /// than the range if the string ends first.
    pub(super) fn string_part(&mut self, key: &Bytes, range: &Range<usize>) -> Result<Bytes> {
        let start = range.start as i64;
        let end = range.end as i64 - 1;
        let reply = self.read(Read::GetRange { key: key.clone(), start, end })?;
        Ok(if let Reply::Bytes(part) = reply { part } else { Bytes::new() })
    }

    /// Builds a string of the given `length`, calling `part` to produce each range of it.
    pub(super) fn build_string<P: AsRef<[u8]>>(
        &mut self,
        length: usize,
        mut part: impl FnMut(&mut Self, Range<usize>) -> Result<P>,
    ) -> Result<SparseString> {
        self.expect_elements(length / ELEMENT_BYTES)?;

        let mut string = SparseString::default();
        for start in (0..length).step_by(WINDOW_BYTES) {
            let stored_bytes = string.stored_bytes();
            let range = start..length.min(start + WINDOW_BYTES);
            string.push(self.transiently(|tx| part(tx, range))?.as_ref());
            self.hold(string.stored_bytes() - stored_bytes)?;
            if string.stored_bytes() > TRANSACTION_BYTES_MAX {
                return Err(Abort::TooLarge.into());
            }
        }
        Ok(string)
    }

    /// Stores `string` at `key`, replacing any existing value, and releases its memory.
    pub(super) fn store_string(&mut self, key: &Bytes, string: SparseString) -> Result<()> {
        if string.length() <= VALUE_BYTES_MAX {
            self.release(string.stored_bytes())?;
            return self.write(Write::set(key.clone(), string.into_bytes())).map(drop);
        }

        // As in Redis, `BITFIELD` can grow a string a few bytes beyond this limit.
        if string.length() > STRING_BYTES_MAX {
            return Err(Refusal::StringTooLong.into());
        }

        // Write the last bit first to give the string its full length.
        let last_bit = BitField::bit((string.length() * 8 - 1) as u32);
        let write =
            StringWrite::BitFields(vec![(last_bit, BitFieldAction::Set(0, Overflow::Wrap))]);
        self.write(Write::Delete { keys: vec![key.clone()] })?;
        self.write_or_roll_back(Write::String { key: key.clone(), write })?;

        for (offset, value) in string.into_parts() {
            self.release(value.len())?;
            let offset = offset as i64;
            self.write_or_roll_back(Write::SetRange { key: key.clone(), offset, value })?;
        }
        Ok(())
    }
}
