//! Limits how many passes of a controller run at a time, and starts the others in the order in
//! which they became due.
//!
//! The limit of kube-runtime starts waiting passes in the order of a hash table. When more are due
//! than can run, the same objects are reconciled again and again, and the others never.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kube::Resource;
use kube::runtime::controller::Action;
use kube::runtime::reflector::{ObjectRef, Store};
use tokio::sync::Semaphore;

/// Wraps `reconcile` for a controller that has no limit of its own. A pass gets the object as
/// `store` has it when the pass starts.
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
                // Boxed, so that a waiting pass does not take the memory of a running one.
                Some(object) => Box::pin(reconcile(object, context)).await,
                // The controller then notices the deletion.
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

    /// Takes longer than the pause before the next pass, so that all objects are always due.
    async fn slow_pass(_: Arc<ConfigMap>, running: Arc<AtomicU16>) -> Result<Action, Infallible> {
        assert!(running.fetch_add(1, Ordering::Relaxed) < 4);
        tokio::time::sleep(Duration::from_millis(100)).await;
        running.fetch_sub(1, Ordering::Relaxed);
        Ok(Action::requeue(Duration::from_millis(10)))
    }

    #[tokio::test(start_paused = true)]
    async fn overloaded_controller_reconciles_every_object_before_any_again() {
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
