//! Attaches a guard, such as a memory reservation, to bytes that are passed on to other code.

use bytes::Bytes;

/// Returns the same `bytes`, but keeps `guard` alive until the last reference to them is dropped.
pub fn attach_guard(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(GuardedBytes { bytes, _guard: guard })
}

struct GuardedBytes<G> {
    bytes: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for GuardedBytes<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
