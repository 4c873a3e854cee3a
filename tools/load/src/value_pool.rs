//! The values that benchmarks write.

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng as _, RngCore as _, SeedableRng as _};

/// The pool size, in addition to the length of one value.
const POOL_BYTES: usize = 1 << 20;

/// A pool of bytes from which fixed-length values are sliced. Clones share the same bytes.
#[derive(Debug, Clone)]
pub struct ValuePool {
    bytes: Arc<[u8]>,
    value_bytes: usize,
}

impl ValuePool {
    /// Creates a pool of random bytes, so that values are incompressible both individually and
    /// together.
    pub fn new(value_bytes: usize) -> ValuePool {
        let mut bytes = vec![0_u8; POOL_BYTES + value_bytes];
        SmallRng::from_os_rng().fill_bytes(&mut bytes);
        ValuePool { bytes: bytes.into(), value_bytes }
    }

    /// Creates a pool from the first bytes of `source`, which must yield enough of them.
    pub fn from_bytes(source: impl Iterator<Item = u8>, value_bytes: usize) -> ValuePool {
        ValuePool { bytes: source.take(POOL_BYTES + value_bytes).collect(), value_bytes }
    }

    /// Returns a value from a random offset in the pool.
    pub fn value(&self, rng: &mut SmallRng) -> &[u8] {
        let at = rng.random_range(0..POOL_BYTES);
        &self.bytes[at..at + self.value_bytes]
    }
}
