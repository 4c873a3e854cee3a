//! Remembers how the API server normalizes the objects that it stores, for example by turning
//! `1000m` into `1`. Without this cache, a normalized object would never match its desired state
//! and would be rewritten in every pass.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

use super::drift::DesiredJson;

/// Identifies an object.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) kind: &'static str,
    pub(super) namespace: String,
    pub(super) name: String,
}

/// The objects that the API server stored differently from how they were applied. The cache is
/// empty when the operator starts, which costs at most one extra write for each such object. Clones
/// share the same cache.
#[derive(Clone, Debug, Default)]
pub struct NormalizationCache {
    entries: Arc<Mutex<HashMap<Key, Normalized>>>,
}

#[derive(Debug)]
struct Normalized {
    /// The hash of the desired object.
    hash: String,
    /// The desired object's fields, as the API server stored them.
    stored: Value,
}

impl NormalizationCache {
    /// Returns whether `observed` is what the API server stored for the desired object with this
    /// hash.
    pub(super) fn is_known(&self, key: &Key, hash: &str, observed: &Value) -> bool {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.get(key).is_some_and(|entry| entry.hash == hash && entry.stored == *observed)
    }

    /// Records what the API server stored for `desired`.
    pub(super) fn record(&self, key: Key, desired: &DesiredJson, stored: Value) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if stored == desired.json {
            entries.remove(&key);
        } else {
            entries.insert(key, Normalized { hash: desired.hash.clone(), stored });
        }
    }

    /// Removes the entries for a deleted cluster's objects.
    pub fn forget(&self, namespace: &str, cluster: &str) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|key, _| {
            let of_cluster = key.name == cluster
                || key.name.strip_prefix(cluster).is_some_and(|rest| rest.starts_with('-'));
            key.namespace != namespace || !of_cluster
        });
    }
}
