//! Holds a string of up to 512 MiB in memory without storing its runs of zeros. This pays off
//! because long strings are nearly always bitmaps.

use bytes::{BufMut, Bytes};

use crate::encode::output::{put_length, put_trailer};
use crate::format::{COMPRESSED_STRING, VERSION_REDIS_5, tag};

/// The block size. Blocks that contain only zeros are not stored.
const BLOCK_BYTES: usize = 4 << 10;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The longest literal run in LZF, and the shortest and longest back-reference in the long form.
const LITERALS_MAX: usize = 32;
const BACK_REFERENCE_MIN: usize = 9;
const BACK_REFERENCE_MAX: usize = BACK_REFERENCE_MIN + 255;

/// A sparse string, which is built by appending to it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SparseString {
    length: usize,
    /// The stored parts and their offsets. No part crosses a block boundary.
    parts: Vec<(usize, Bytes)>,
    stored_bytes: usize,
}

impl SparseString {
    /// Appends `bytes`.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let part;
            (part, bytes) =
                bytes.split_at(bytes.len().min(BLOCK_BYTES - self.length % BLOCK_BYTES));
            if *part != ZEROS[..part.len()] {
                self.parts.push((self.length, Bytes::copy_from_slice(part)));
                self.stored_bytes += part.len();
            }
            self.length += part.len();
        }
    }

    /// Returns the length of the string, including zeros.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns the total size of the stored parts.
    pub fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// Returns the parts between the runs of zeros, each with its offset.
    pub fn into_parts(self) -> Vec<(usize, Bytes)> {
        self.parts
    }

    /// Returns the entire string, including zeros.
    pub fn into_bytes(self) -> Bytes {
        let mut whole = vec![0; self.length];
        for (offset, part) in self.parts {
            whole[offset..][..part.len()].copy_from_slice(&part);
        }
        whole.into()
    }

    /// Encodes the string as a `RESTORE` payload. Runs of zeros are compressed with LZF to 12 KiB
    /// per MiB.
    pub fn into_payload(self) -> Bytes {
        let mut compressed = Vec::new();
        let mut end = 0;
        for (offset, part) in self.parts.into_iter().chain([(self.length, Bytes::new())]) {
            put_zeros(offset - end, &mut compressed);
            put_literals(&part, &mut compressed);
            end = offset + part.len();
        }

        let mut out = vec![tag::STRING, COMPRESSED_STRING];
        put_length(compressed.len() as u64, &mut out);
        put_length(self.length as u64, &mut out);
        out.append(&mut compressed);
        put_trailer(VERSION_REDIS_5, &mut out);
        out.into()
    }
}

fn put_literals(bytes: &[u8], out: &mut Vec<u8>) {
    for run in bytes.chunks(LITERALS_MAX) {
        out.put_u8(run.len() as u8 - 1);
        out.put_slice(run);
    }
}

/// Writes `count` zeros as one literal zero followed by back-references to the previous byte.
fn put_zeros(count: usize, out: &mut Vec<u8>) {
    put_literals(&ZEROS[..count.min(1)], out);
    let mut rest = count.saturating_sub(1);
    while rest >= BACK_REFERENCE_MIN {
        let repeated = rest.min(BACK_REFERENCE_MAX);
        out.put_slice(&[0xE0, (repeated - BACK_REFERENCE_MIN) as u8, 0]);
        rest -= repeated;
    }
    put_literals(&ZEROS[..rest], out);
}
