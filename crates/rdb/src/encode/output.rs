//! Writes lengths, strings and listpacks.

use bytes::BufMut;

use crate::format::{LENGTH_32, LENGTH_64, LISTPACK_HEADER_BYTES, PACK_END, back_length_bytes};

pub(super) fn put_length(length: u64, out: &mut Vec<u8>) {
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

/// Writes a length in a form whose size does not depend on it.
pub(super) fn put_wide_length(length: u64, out: &mut Vec<u8>) {
    out.put_u8(LENGTH_64);
    out.put_u64(length);
}

pub(super) fn put_string(string: &[u8], out: &mut Vec<u8>) {
    put_length(string.len() as u64, out);
    out.put_slice(string);
}

#[derive(Default)]
pub(super) struct Listpack {
    entries: Vec<u8>,
    /// The highest value means that readers have to count.
    count: u16,
}

impl Listpack {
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
        let size = header.len() + content.len();
        let groups = back_length_bytes(size);
        for group in (0..groups).rev() {
            let continues = if group + 1 < groups { 0x80 } else { 0 };
            self.entries.push((size >> (7 * group)) as u8 & 0x7F | continues);
        }
        self.count = self.count.saturating_add(1);
    }

    /// Writes it as a string.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let bytes = LISTPACK_HEADER_BYTES + self.entries.len() + 1;
        put_length(bytes as u64, out);
        out.put_u32_le(bytes as u32);
        out.put_u16_le(self.count);
        out.put_slice(&self.entries);
        out.put_u8(PACK_END);
    }
}
