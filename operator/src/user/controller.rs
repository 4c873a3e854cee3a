//! Runs the passes over FlinUsers. Clusters and Secrets are not watched, so each user is also
//! reconciled periodically.

use std::sync::Arc;

use flin_crds::FlinUser;
use futures::channel::mpsc;
use futures::{StreamExt, TryStreamExt};
use kube::runtime::controller::Controller;
use kube::runtime::{WatchStreamExt, watcher};

use super::orphans::delete_orphans_after;
use super::reconcile::{Context, reconcile};
use crate::controller::ControllerOptions;
use crate::nodes::RemoteNodes;
use crate::reconcile::{Context as OperatorContext, Failures};

/// The maximum number of deleted FlinUsers that wait to be handled. The periodic search for orphans
/// finds the users of any others.
const DELETIONS_MAX: usize = 256;

/// Runs the controller until the future is dropped.
pub async fn run(operator: &OperatorContext, options: ControllerOptions) {
    let uses_finalizer = options.namespace.is_none();
    let context = Arc::new(Context {
        client: operator.client.clone(),
        users: Arc::new(RemoteNodes),
        metrics: Arc::clone(&operator.metrics),
        failures: Failures::default(),
        uses_finalizer,
    });

    let (all, events) = options.watch_events::<FlinUser>(&operator.client);
    let (mut deletions, deleted) = mpsc::channel(DELETIONS_MAX);
    let events = events.inspect_ok(move |event| {
        if !uses_finalizer && let watcher::Event::Delete(user) = event {
            let _ = deletions.try_send(user.clone());
        }
    });
    let revocations = deleted.for_each_concurrent(usize::from(options.concurrency), |user| {
        delete_orphans_after(&operator.client, &RemoteNodes, user)
    });

    let failures = context.failures.clone();
    let controller = Controller::for_stream(events.applied_objects(), all);
    let passes = options.run_passes(controller, reconcile, context, failures).count();
    tokio::join!(passes, revocations);
}
