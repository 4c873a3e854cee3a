//! The watched resources of one kind in all namespaces, for metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kube::Resource;
use kube::runtime::reflector::Store;

type ByNamespace<K> = BTreeMap<Option<String>, Store<K>>;

/// The stores of a kind's controllers, one for each watched namespace. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Stores<K: Resource<DynamicType = ()> + 'static>(Arc<Mutex<ByNamespace<K>>>);

impl<K: Resource<DynamicType = ()>> Default for Stores<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Resource<DynamicType = ()> + Clone> Stores<K> {
    /// Adds the store of a controller, in place of that of its predecessor.
    pub(crate) fn insert(&self, namespace: Option<String>, store: Store<K>) {
        self.lock().insert(namespace, store);
    }

    pub(crate) fn all(&self) -> Vec<Arc<K>> {
        self.lock().values().flat_map(Store::state).collect()
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, ByNamespace<K>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
