//! Runs the passes over FlinUsers. Clusters and Secrets are not watched: each user is reconciled
//! again after a while.

use std::sync::Arc;

use flin_crds::FlinUser;
use futures::StreamExt;
use kube::runtime::controller::{Action, Controller};

use super::reconcile::{Context, reconcile};
use crate::concurrency;
use crate::controller::{ControllerOptions, controller_config, deleted_object};
use crate::nodes::RemoteNodes;
use crate::reconcile::{Context as OperatorContext, Error, Failures, requeue_after_error};

/// Runs the controller until the future is dropped.
pub async fn run(operator: &OperatorContext, options: ControllerOptions) {
    let (all, users) = options.watch::<FlinUser>(&operator.client);
    let context = Arc::new(Context {
        client: operator.client.clone(),
        users: Arc::new(RemoteNodes),
        metrics: Arc::clone(&operator.metrics),
        failures: Failures::default(),
    });
    let reconcile = concurrency::limit(options.concurrency, all.clone(), reconcile);
    Controller::for_stream(users, all)
        .with_config(controller_config())
        .run(reconcile, error_policy, Arc::clone(&context))
        .for_each(|result| {
            if let Some(user) = result.err().and_then(deleted_object) {
                context.failures.forget(&user);
            }
            std::future::ready(())
        })
        .await;
}

fn error_policy(user: Arc<FlinUser>, error: &Error, context: Arc<Context>) -> Action {
    requeue_after_error(&*user, error, &context.failures)
}
