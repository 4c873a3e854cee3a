//! Limits how many passes of a controller run concurrently, and starts waiting passes in the order
//! in which they became due.
//!
//! The built-in limit of kube-runtime starts waiting passes in hash table order. When more passes
//! are due than can run, it reconciles the same objects over and over and starves the rest.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kube::Resource;
use kube::runtime::controller::Action;
use kube::runtime::reflector::{ObjectRef, Store};
use tokio::sync::Semaphore;

/// Wraps `reconcile` in a concurrency limit, for a controller that has no limit of its own. Each
/// pass receives the version of the object that is in `store` when the pass starts.
pub(crate) fn limit<K, C, E, F>(
    passes_max: u16,
    store: Store<K>,
    reconcile: impl Fn(Arc<K>, Arc<C>) -> F + Copy + Send + 'static,
) -> impl Fn(Arc<K>, Arc<C>) -> BoxFuture<'static, Result<Action, E>>
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
    C: Send + Sync + 'static,
    F: Future<Output = Result<Action, E>> + Send,
{
    let permits = Arc::new(Semaphore::new(passes_max.into()));
    move |object, context| {
        let permits = Arc::clone(&permits);
        let store = store.clone();
        let name = ObjectRef::from_obj(&*object);
        Box::pin(async move {
            let _permit = permits.acquire().await;
            match store.get(&name) {
                // Box the future so that a waiting pass does not use as much memory as a running
                // one.
                Some(object) => Box::pin(reconcile(object, context)).await,
                // The object is gone. Requeue it so that the controller notices the deletion.
                None => Ok(Action::requeue(Duration::ZERO)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicU16, Ordering};

    use futures::{StreamExt, stream};
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::runtime::{Controller, WatchStreamExt, reflector, watcher};

    use super::*;

    /// Simulates a pass that takes longer than the requeue delay, so that all objects are always
    /// due.
    async fn slow_pass(_: Arc<ConfigMap>, running: Arc<AtomicU16>) -> Result<Action, Infallible> {
        assert!(running.fetch_add(1, Ordering::Relaxed) < 4);
        tokio::time::sleep(Duration::from_millis(100)).await;
        running.fetch_sub(1, Ordering::Relaxed);
        Ok(Action::requeue(Duration::from_millis(10)))
    }

    #[tokio::test(start_paused = true)]
    async fn overloaded_controller_reconciles_every_object_before_repeating_any() {
        let objects = (0..200).map(|number| {
            let mut object = ConfigMap::default();
            object.metadata.name = Some(format!("c{number}"));
            watcher::Event::InitApply(object)
        });
        let events = [watcher::Event::Init].into_iter().chain(objects);
        let events = stream::iter(events.chain([watcher::Event::InitDone]).map(Ok));
        let (store, writer) = reflector::store();
        let watch = events.chain(stream::pending()).reflect(writer).applied_objects();
        let passes = Controller::for_stream(watch, store.clone()).run(
            limit(4, store, slow_pass),
            |_, _, _| Action::await_change(),
            Arc::default(),
        );
        let names = passes.take(200).map(|pass| pass.expect("no pass fails").0.name);
        assert_eq!(names.collect::<BTreeSet<_>>().await.len(), 200);
    }
}
