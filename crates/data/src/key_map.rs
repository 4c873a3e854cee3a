//! A hash map of user keys that is the same on every replica.

use bytes::Bytes;
use indexmap::IndexMap;

/// Its order is that of insertion, so nothing depends on the seed of its hash function. Clients choose the keys, and must not
/// know the seed.
pub(crate) type KeyMap<V> = IndexMap<Bytes, V, ahash::RandomState>;
