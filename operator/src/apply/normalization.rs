//! Remembers what the API server changes in objects that it stores: `1000m` becomes `1`, for
//! example. Without it such an object would differ from the desired one for ever, and would be
//! written again in every pass.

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

/// The objects that the API server stored differently from what was applied. It is empty when the
/// operator starts, which costs at most one write for each such object. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct NormalizationCache {
    entries: Arc<Mutex<HashMap<Key, Normalized>>>,
}

#[derive(Debug)]
struct Normalized {
    /// The hash of the desired object.
    hash: String,
    /// Its fields as they were stored.
    stored: Value,
}

impl NormalizationCache {
    /// Whether `observed` is what the API server stored for the desired object with this hash.
    pub(super) fn is_known(&self, key: &Key, hash: &str, observed: &Value) -> bool {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.get(key).is_some_and(|entry| entry.hash == hash && entry.stored == *observed)
    }

    /// Remembers what the API server stored for `desired`.
    pub(super) fn record(&self, key: Key, desired: &DesiredJson, stored: Value) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if stored == desired.json {
            entries.remove(&key);
        } else {
            entries.insert(key, Normalized { hash: desired.hash.clone(), stored });
        }
    }

    /// Forgets the objects of a deleted cluster.
    pub fn forget(&self, namespace: &str, cluster: &str) {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|key, _| {
            let of_cluster = key.name == cluster
                || key.name.strip_prefix(cluster).is_some_and(|rest| rest.starts_with('-'));
            key.namespace != namespace || !of_cluster
        });
    }
}
