//! Splits input into chunks, the way a connection might deliver it.

/// Splits `bytes` into chunks whose lengths depend on `seed`. A seed of 0 yields a single chunk.
pub fn chunks(bytes: &[u8], seed: u8) -> Vec<&[u8]> {
    // A decoder may rescan its whole buffer for every chunk, so avoid splitting long inputs into
    // tiny chunks.
    let least = bytes.len() / 512;
    let most = match seed {
        0 => return vec![bytes],
        seed => usize::from(seed % 64) + 1,
    };

    let mut chunks = Vec::new();
    let mut rest = bytes;
    let mut state = u32::from(seed) | 0x9E37_79B9 << 8;
    while !rest.is_empty() {
        // Xorshift; any deterministic sequence would do.
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        let length = (least + 1 + state as usize % most).min(rest.len());
        let (chunk, after) = rest.split_at(length);
        chunks.push(chunk);
        rest = after;
    }
    chunks
}
