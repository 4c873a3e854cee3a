//! The controller for queues and topics. A change to the spec triggers a pass. Clusters are not
//! watched, so each resource is also reconciled periodically.

use std::sync::Arc;

use futures::{Stream, StreamExt};
use kube::runtime::controller::Controller;
use kube::runtime::{WatchStreamExt, predicates, watcher};

use super::{Collection, Collections, Context, reconcile};
use crate::controller::ControllerOptions;
use crate::nodes::RemoteNodes;
use crate::reconcile::{Context as OperatorContext, Failures};

/// Runs the controller for one kind until the future is dropped.
pub async fn run<K: Collection>(operator: &OperatorContext, options: ControllerOptions)
where
    RemoteNodes: Collections<K>,
{
    let client = operator.client.clone();
    let (all, resources) = options.watch::<K>(&client);
    K::report_metrics(options.namespace.clone(), &all, &operator.metrics);

    let context = Arc::new(Context {
        client,
        collections: Arc::new(RemoteNodes),
        all: all.clone(),
        metrics: Arc::clone(&operator.metrics),
        failures: Failures::default(),
    });

    let controller = Controller::for_stream(spec_changes(resources), all);
    let failures = context.failures.clone();
    options.run_passes(controller, reconcile::<K>, context, failures).count().await;
}

/// Filters out changes that only affect the status. Every pass over a busy queue writes new counts
/// to the status, which would otherwise trigger another pass.
fn spec_changes<K: Collection>(
    resources: impl Stream<Item = Result<K, watcher::Error>>,
) -> impl Stream<Item = Result<K, watcher::Error>> {
    resources.predicate_filter(predicates::generation, Default::default())
}

#[cfg(test)]
mod tests {
    use flin_crds::{FlinQueue, FlinQueueSpec, MessagesStatus};
    use futures::{TryStreamExt, stream};
    use serde_json::json;

    use super::*;

    fn queue(generation: i64, ready: i64) -> FlinQueue {
        let spec = json!({"cluster": "demo"});
        let spec: FlinQueueSpec = serde_json::from_value(spec).expect("it is a spec");
        let mut queue = FlinQueue::new("mails", spec);
        queue.metadata.generation = Some(generation);
        queue.status.get_or_insert_default().messages =
            Some(MessagesStatus { ready, ..MessagesStatus::default() });
        queue
    }

    #[tokio::test]
    async fn status_change_does_not_trigger_a_pass() {
        let seen = [queue(1, 0), queue(1, 7), queue(1, 8), queue(2, 8)];
        let spec_changes: Vec<_> = spec_changes(stream::iter(seen.map(Ok)))
            .try_collect()
            .await
            .expect("nothing fails here");
        let generations: Vec<_> =
            spec_changes.iter().map(|queue| queue.metadata.generation).collect();
        assert_eq!(generations, [Some(1), Some(2)]);
    }
}
