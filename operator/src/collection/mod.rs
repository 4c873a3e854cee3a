//! The controllers for FlinQueue and FlinTopic. Each resource manages a collection, which is a
//! single key in a FlinCluster. [`queue`] and [`topic`] contain the pure functions that compare a
//! collection with its spec. All other code is shared.
//!
//! Data is deleted only if the resource's deletion policy asks for it, only in the cluster where
//! the data was created, and only if no other resource refers to the same key.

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
    /// A change to the collection.
    type Change: Debug + Send + Sync;

    /// Returns the key that the resource manages, and its cluster.
    fn reference(&self) -> CollectionRef<'_>;

    /// Compares the collection with the spec. `observed` is `None` if the collection does not
    /// exist.
    ///
    /// # Errors
    /// Returns [`NotReady`] if the key holds something that cannot be changed to match the spec.
    fn plan(&self, observed: Option<Self::Observed>) -> Result<Plan<Self>, NotReady>;

    /// Adds what later passes must know to the status, which is stored before the collection is
    /// changed. The spec that caused a change may be gone by the time the pass ends.
    fn record_intent(&self, _status: &mut Self::Status) {}

    /// Writes the state of a collection that matches its spec to the status.
    fn set_observed(status: &mut Self::Status, observed: &Self::Observed);

    /// Returns the part of the status that queues and topics have in common.
    fn common_status(status: &mut Self::Status) -> &mut CollectionStatus;

    /// Exports the counts of all resources of this kind as metrics, if the kind has metrics.
    fn report_metrics(_namespace: Option<String>, _all: &Store<Self>, _metrics: &Metrics) {}
}

/// The action that a pass takes on a collection.
#[derive(Debug)]
pub enum Plan<K: Collection> {
    /// Leaves the collection alone, because it matches the spec.
    Keep(K::Observed),
    /// Applies this change to the collection.
    Change(K::Change),
}

/// The calls to a cluster that manage one kind of collection. All calls are idempotent. Tests
/// substitute a fake implementation.
#[tonic::async_trait]
pub trait Collections<K: Collection>: Send + Sync {
    /// Fetches the collection, or returns `None` if it does not exist.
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

/// Converts a duration in a spec from seconds to the milliseconds that the cluster expects.
fn milliseconds(seconds: i32) -> u64 {
    to_unsigned(seconds.into()) * 1_000
}

/// Converts a number in a spec to the unsigned type that the cluster expects. The schema does not
/// allow negative values.
fn to_unsigned(written: i64) -> u64 {
    written.max(0).unsigned_abs()
}
