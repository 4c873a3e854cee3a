//! Runs the passes over FlinUsers. Clusters and Secrets are not watched, so each user is also
//! reconciled periodically.

use std::sync::Arc;

use flin_crds::FlinUser;
use futures::StreamExt;
use kube::runtime::controller::Controller;

use super::reconcile::{Context, reconcile};
use crate::controller::ControllerOptions;
use crate::nodes::RemoteNodes;
use crate::reconcile::{Context as OperatorContext, Failures};

/// Runs the controller until the future is dropped.
pub async fn run(operator: &OperatorContext, options: ControllerOptions) {
    let (all, users) = options.watch::<FlinUser>(&operator.client);
    let context = Arc::new(Context {
        client: operator.client.clone(),
        users: Arc::new(RemoteNodes),
        metrics: Arc::clone(&operator.metrics),
        failures: Failures::default(),
    });
    let failures = context.failures.clone();
    let controller = Controller::for_stream(users, all);
    options.run_passes(controller, reconcile, context, failures).count().await;
}
