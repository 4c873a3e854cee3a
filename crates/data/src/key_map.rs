//! A hash map of user keys that is the same on every replica.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use bytes::Bytes;
use indexmap::IndexMap;

/// Its order is that of insertion, so nothing depends on the seed of its hash function.
pub(crate) type KeyMap<V> = IndexMap<Bytes, V, SecretSeed>;

/// Clients choose the keys, and must not know the seed. All maps share one, because a request makes
/// several maps.
#[derive(Clone, Copy, Default)]
pub(crate) struct SecretSeed;

impl BuildHasher for SecretSeed {
    type Hasher = ahash::AHasher;

    fn build_hasher(&self) -> Self::Hasher {
        static SEED: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);
        SEED.build_hasher()
    }
}
