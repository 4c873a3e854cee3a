//! A hash map of user keys that behaves identically on every replica.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use bytes::Bytes;
use indexmap::IndexMap;

/// A map that iterates in insertion order, so that nothing depends on the seed of its hash
/// function.
pub(crate) type KeyMap<V> = IndexMap<Bytes, V, SecretSeed>;

/// A hasher with a secret seed. Clients choose the keys, so they must not know the seed. All maps
/// share one seed, because a single request creates several maps.
#[derive(Clone, Copy, Default)]
pub(crate) struct SecretSeed;

impl BuildHasher for SecretSeed {
    type Hasher = ahash::AHasher;

    fn build_hasher(&self) -> Self::Hasher {
        static SEED: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);
        SEED.build_hasher()
    }
}
