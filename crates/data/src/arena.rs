//! Copies many short byte strings into shared allocations.

use bytes::{Bytes, BytesMut};

/// The maximum size of a shared allocation. A single copy keeps its whole allocation alive.
const CHUNK_BYTES_MAX: usize = 16 << 10;
/// The minimum number of strings that must fit in a new chunk. Longer strings are allocated
/// individually, so that little space is wasted at the end of a chunk.
const CHUNK_STRINGS_MIN: usize = 8;

/// An allocator for the elements of one reply. A chunk is as large as all earlier copies together,
/// so a short reply allocates nothing in advance.
#[derive(Default)]
pub(crate) struct Arena {
    chunk: BytesMut,
    copied_bytes: usize,
}

impl Arena {
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.is_empty() {
            return Bytes::new();
        }
        self.copied_bytes += bytes.len();

        if self.chunk.capacity() < bytes.len() {
            let chunk_bytes = self.copied_bytes.min(CHUNK_BYTES_MAX);
            if chunk_bytes < CHUNK_STRINGS_MIN * bytes.len() {
                return Bytes::copy_from_slice(bytes);
            }
            self.chunk = BytesMut::with_capacity(chunk_bytes);
        }

        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_keep_their_contents_and_mostly_share_allocations() {
        let length = |number: usize| if number.is_multiple_of(500) { 20_000 } else { number % 40 };
        let strings: Vec<_> = (0..5_000).map(|number| vec![number as u8; length(number)]).collect();

        let mut arena = Arena::default();
        let mut copies: Vec<_> = strings.iter().map(|string| arena.copy(string)).collect();
        assert_eq!(copies, strings);

        copies.retain(|copy| !copy.is_empty());
        let is_apart = |pair: &&[Bytes]| pair[0].as_ptr_range().end != pair[1].as_ptr();
        assert!(copies.windows(2).filter(is_apart).count() < 50);
    }
}
