//! Writes lengths, strings and listpacks.

use bytes::BufMut;

use crate::format::{BackLength, CHECKSUM, LENGTH_32, LENGTH_64, LISTPACK_HEADER_BYTES, PACK_END};

pub(crate) fn put_length(length: u64, out: &mut Vec<u8>) {
    match length {
        0..0x40 => out.put_u8(length as u8),
        0x40..0x4000 => out.put_u16(0x4000 | length as u16),
        0x4000..=0xFFFF_FFFF => {
            out.put_u8(LENGTH_32);
            out.put_u32(length as u32);
        }
        _ => put_wide_length(length, out),
    }
}

/// Writes a length in a fixed-size encoding.
pub(super) fn put_wide_length(length: u64, out: &mut Vec<u8>) {
    out.put_u8(LENGTH_64);
    out.put_u64(length);
}

pub(super) fn put_string(string: &[u8], out: &mut Vec<u8>) {
    put_length(string.len() as u64, out);
    out.put_slice(string);
}

/// Appends the version and checksum that terminate the payload in `out`.
pub(crate) fn put_trailer(version: u16, out: &mut Vec<u8>) {
    out.put_u16_le(version);
    out.put_u64_le(crc_fast::checksum(CHECKSUM, out));
}

pub(super) struct Listpack {
    back_length: BackLength,
    entries: Vec<u8>,
    /// The number of entries. The maximum value means that readers have to count the entries
    /// themselves.
    count: u16,
}

impl Listpack {
    pub(super) fn new(back_length: BackLength) -> Self {
        Self { back_length, entries: Vec::new(), count: 0 }
    }

    /// Returns whether the entry for `string` depends on the back-length encoding. Strings of these
    /// lengths have only one possible header, so the ambiguity cannot be avoided by encoding them
    /// differently.
    pub(super) fn is_ambiguous(string: &[u8]) -> bool {
        const LONG_HEADER_BYTES: usize = 5;
        BackLength::is_ambiguous(LONG_HEADER_BYTES + string.len())
    }

    pub(super) fn integer(&mut self, number: i64) {
        match number {
            0..0x80 => self.entry(&[number as u8], &[]),
            -0x8000..0x8000 => self.entry(&[0xF1], &(number as i16).to_le_bytes()),
            _ => self.entry(&[0xF4], &number.to_le_bytes()),
        }
    }

    pub(super) fn string(&mut self, string: &[u8]) {
        let [a, b, c, d] = (string.len() as u32).to_le_bytes();
        match string.len() {
            0..0x40 => self.entry(&[0x80 | a], string),
            0x40..0x1000 => self.entry(&[0xE0 | b, a], string),
            _ => self.entry(&[0xF0, a, b, c, d], string),
        }
    }

    fn entry(&mut self, header: &[u8], content: &[u8]) {
        self.entries.put_slice(header);
        self.entries.put_slice(content);
        self.entries.extend(self.back_length.encode(header.len() + content.len()));
        self.count = self.count.saturating_add(1);
    }

    /// Writes the listpack as a string.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let bytes = LISTPACK_HEADER_BYTES + self.entries.len() + 1;
        put_length(bytes as u64, out);
        out.put_u32_le(bytes as u32);
        out.put_u16_le(self.count);
        out.put_slice(&self.entries);
        out.put_u8(PACK_END);
    }
}
