//! The values that loads write.

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng as _, RngCore as _, SeedableRng as _};

/// How much longer than a value the pool is.
const POOL_BYTES: usize = 1 << 20;

/// How many words there are in texts. That lets LZ4 make about half of them.
const WORDS: usize = 256;

/// Bytes from which values of one length are cut. Clones share the bytes.
#[derive(Debug, Clone)]
pub struct ValuePool {
    bytes: Arc<[u8]>,
    value_bytes: usize,
}

impl ValuePool {
    /// Random bytes: neither a value nor several together can be compressed.
    pub fn new(value_bytes: usize) -> ValuePool {
        let mut bytes = vec![0_u8; POOL_BYTES + value_bytes];
        SmallRng::from_os_rng().fill_bytes(&mut bytes);
        ValuePool { bytes: bytes.into(), value_bytes }
    }

    /// Words, which can be compressed.
    pub fn of_text(value_bytes: usize) -> ValuePool {
        let mut rng = SmallRng::from_os_rng();
        let mut word = |_| -> Vec<u8> {
            let length = rng.random_range(3..10);
            (0..length).map(|_| rng.random_range(b'a'..=b'z')).chain([b' ']).collect()
        };
        let words: Vec<_> = (0..WORDS).map(&mut word).collect();
        let bytes = std::iter::repeat_with(|| &words[rng.random_range(0..WORDS)]).flatten();
        let bytes: Vec<u8> = bytes.copied().take(POOL_BYTES + value_bytes).collect();
        ValuePool { bytes: bytes.into(), value_bytes }
    }

    /// A random value.
    pub fn value(&self, rng: &mut SmallRng) -> &[u8] {
        let at = rng.random_range(0..POOL_BYTES);
        &self.bytes[at..at + self.value_bytes]
    }
}
