//! The controllers for FlinBackups and FlinBackupSchedules.

use std::sync::Arc;

use flin_crds::{FlinBackup, FlinBackupSchedule};
use futures::StreamExt;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::{Action, Controller};

use super::context::Context;
use super::{schedule, single};
use crate::controller::{ControllerOptions, watch_managed};
use crate::reconcile::{self, Result, run_with_deadline};
use crate::requests::Namespaced;

/// Runs the FlinBackup controller until the future is dropped.
pub async fn run_backups(operator: &Arc<reconcile::Context>, options: ControllerOptions) {
    let (store, backups) = options.watch::<FlinBackup>(&operator.client);
    operator.metrics.backups.backups.insert(options.namespace.clone(), store.clone());
    let jobs = watch_managed::<Job>(&operator.client, options.namespace.as_deref());
    let controller = Controller::for_stream(backups, store).owns_stream(jobs);
    run(controller, &options, operator, single::reconcile).await;
}

/// Runs the FlinBackupSchedule controller until the future is dropped.
pub async fn run_schedules(operator: &Arc<reconcile::Context>, options: ControllerOptions) {
    let (store, schedules) = options.watch::<FlinBackupSchedule>(&operator.client);
    operator.metrics.backups.schedules.insert(options.namespace.clone(), store.clone());
    let backups = watch_managed::<FlinBackup>(&operator.client, options.namespace.as_deref());
    let controller = Controller::for_stream(schedules, store).owns_stream(backups);
    run(controller, &options, operator, schedule::reconcile).await;
}

async fn run<K, F>(
    controller: Controller<K>,
    options: &ControllerOptions,
    operator: &Arc<reconcile::Context>,
    pass: fn(Arc<K>, Arc<Context>, Timestamp) -> F,
) where
    K: Namespaced + Send + Sync + 'static,
    F: Future<Output = Result<Action>> + Send + 'static,
{
    let context = Context::new(operator);
    let reconcile = move |object: Arc<K>, context: Arc<Context>| async move {
        if object.meta().deletion_timestamp.is_some() {
            return Ok(Action::await_change());
        }
        let pass = pass(Arc::clone(&object), Arc::clone(&context), Timestamp::now());
        run_with_deadline(&*object, &context.operator.metrics, &context.failures, pass).await
    };

    let failures = context.failures.clone();
    options.run_passes(controller, reconcile, context, failures).count().await;
}
