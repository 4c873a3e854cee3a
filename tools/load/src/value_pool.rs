//! The values that loads write.

use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng as _, RngCore as _, SeedableRng as _};

/// How much longer than a value the pool is.
const POOL_BYTES: usize = 1 << 20;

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

    /// The first bytes of `endless`, which must not run out.
    pub fn of(endless: impl Iterator<Item = u8>, value_bytes: usize) -> ValuePool {
        ValuePool { bytes: endless.take(POOL_BYTES + value_bytes).collect(), value_bytes }
    }

    /// A random value.
    pub fn value(&self, rng: &mut SmallRng) -> &[u8] {
        let at = rng.random_range(0..POOL_BYTES);
        &self.bytes[at..at + self.value_bytes]
    }
}
