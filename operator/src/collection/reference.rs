//! Identifies the key that a resource manages. If several resources refer to the same key, the
//! oldest resource manages it and the rest wait.

use std::sync::Arc;

use flin_crds::RetainPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::Collection;

/// A reference to a key in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionRef<'a> {
    /// The name of the FlinCluster.
    pub cluster: &'a str,
    /// The key.
    pub key: &'a str,
    /// Whether the key's data is deleted along with the resource.
    pub deletion_policy: RetainPolicy,
}

/// Returns the other resources that refer to the same key and are not being deleted, oldest first.
pub(super) fn with_same_key<K: Collection>(resource: &K, all: &[Arc<K>]) -> Vec<Arc<K>> {
    let own = resource.reference();
    let has_same_key = |other: &K| {
        let CollectionRef { cluster, key, .. } = other.reference();
        other.namespace() == resource.namespace() && cluster == own.cluster && key == own.key
    };
    let others = all.iter().filter(|other| other.uid() != resource.uid() && has_same_key(other));
    let mut others: Vec<_> =
        others.filter(|other| other.meta().deletion_timestamp.is_none()).cloned().collect();
    others.sort_by_key(|other| creation_order_key(&**other));
    others
}

/// Returns a sort key that puts older resources first.
pub(super) fn creation_order_key<K: Collection>(
    resource: &K,
) -> (Option<Timestamp>, Option<String>) {
    (resource.creation_timestamp().map(|time| time.0), resource.uid())
}
