//! The controllers of FlinQueue and FlinTopic. Each resource manages a collection, which is one key
//! of a FlinCluster. [`queue`] and [`topic`] compare it with the spec, as pure functions; the rest
//! is shared.
//!
//! Data is deleted only if the deletion policy of the resource says so, only in the cluster in
//! which it was created, and only if no other resource has the same key.

mod context;
mod controller;
mod finalizer;
mod not_ready;
mod queue;
mod reconcile;
mod reference;
mod remote;
mod topic;

pub use context::Context;
pub(crate) use context::SyncError;
pub use controller::run;
pub(crate) use finalizer::{has_finalizer, set_finalizer};
pub use queue::Queue;
pub use reconcile::reconcile;
pub use reference::CollectionRef;
pub use topic::{Topic, TopicChange};

use std::fmt::Debug;

use flin_crds::CollectionStatus;
use kube::core::object::HasStatus;
use kube::runtime::reflector::Store;

use crate::metrics::Metrics;
use crate::nodes::{ClusterEndpoint, Result};
use crate::not_ready::NotReady;
use crate::requests::Namespaced;

/// A resource that manages a collection.
pub trait Collection:
    Namespaced + HasStatus<Status: Clone + Default + PartialEq + Send + Sync> + Send + Sync + 'static
{
    /// The state of the collection in its cluster.
    type Observed: Send + Sync;
    /// A change of the collection.
    type Change: Debug + Send + Sync;

    /// The key that the resource manages, and its cluster.
    fn reference(&self) -> CollectionRef<'_>;

    /// Compares the collection with the spec; `observed` is `None` if it does not exist.
    ///
    /// # Errors
    /// [`NotReady`] if the key has something that cannot be changed to what the spec says.
    fn plan(&self, observed: Option<Self::Observed>) -> Result<Plan<Self>, NotReady>;

    /// Writes the numbers of the collection to the status.
    fn set_counts(status: &mut Self::Status, observed: &Self::Observed);

    /// The part of the status that queues and topics have in common.
    fn common_status(status: &mut Self::Status) -> &mut CollectionStatus;

    /// Reports the numbers of all resources of the kind as metrics, if it has any.
    fn report_metrics(_namespace: Option<String>, _all: &Store<Self>, _metrics: &Metrics) {}
}

/// What a pass does with a collection.
#[derive(Debug)]
pub enum Plan<K: Collection> {
    /// Nothing, because it is as the spec says.
    Keep(K::Observed),
    /// Change it.
    Change(K::Change),
}

/// The calls to clusters for one kind of collection. All are idempotent. Tests replace them.
#[tonic::async_trait]
pub trait Collections<K: Collection>: Send + Sync {
    /// Gets the collection; `None` if it does not exist.
    async fn get(&self, at: &ClusterEndpoint, key: &str) -> Result<Option<K::Observed>>;

    /// Creates or changes the collection, and returns its new state.
    async fn change(
        &self,
        at: &ClusterEndpoint,
        key: &str,
        change: &K::Change,
    ) -> Result<K::Observed>;

    /// Deletes the collection with all its data.
    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<()>;
}

/// Converts a time of a spec for a cluster.
fn milliseconds(seconds: i32) -> u64 {
    number(seconds.into()) * 1_000
}

/// Converts a number of a spec for a cluster. The schema does not allow negative ones.
fn number(written: i64) -> u64 {
    written.max(0).unsigned_abs()
}
