//! Reconciles a FlinBackup: one Job, whose result is final.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::{
    FlinBackup, FlinBackupStatus, Retention, TransferPhase, TransferStatus, condition,
};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::runtime::controller::Action;

use super::context::Context;
use super::job;
use super::pod::{owned_by, unique_name};
use crate::observe::read;
use crate::reconcile::Error;
use crate::status::{ConditionState, ConditionStatus};

/// How often the progress is read.
const REQUEUE: Duration = Duration::from_secs(5);

/// One pass over a backup. Returns when to do the next.
///
/// # Errors
/// If the API server fails.
pub async fn reconcile(
    backup: Arc<FlinBackup>,
    context: Arc<Context>,
    now: Timestamp,
) -> Result<Action, Error> {
    if backup.is_finished() {
        return Ok(Action::await_change());
    }
    let transfer = advance(&backup, &context).await?;
    let (ready, reason) = match transfer.phase {
        TransferPhase::Succeeded => (ConditionStatus::True, "Succeeded"),
        TransferPhase::Failed => (ConditionStatus::False, "Failed"),
        TransferPhase::Running => (ConditionStatus::False, "Running"),
        TransferPhase::Pending | TransferPhase::Skipped => (ConditionStatus::False, "Pending"),
    };
    let prior = backup.status.clone().unwrap_or_default();
    let ready = ConditionState::new(ready, reason, &transfer.message);
    let ready =
        ready.condition(condition::READY, &prior.conditions, backup.metadata.generation, now);
    let status = FlinBackupStatus { transfer, conditions: vec![ready] };
    if status != prior {
        context
            .write_status(FlinBackup { status: Some(status), ..FlinBackup::clone(&backup) })
            .await?;
    }
    Ok(Action::requeue(REQUEUE))
}

async fn advance(backup: &FlinBackup, context: &Context) -> Result<TransferStatus, Error> {
    let (client, namespace) = (&context.operator.client, backup.namespace().unwrap_or_default());
    // With the name of an earlier backup in the store, the Job would succeed and copy nothing.
    let name = unique_name(backup, "");
    if let Some(job) = read::<Job>((client, &namespace), "Job", name.clone()).await? {
        return Ok(job::observe(client, &job).await?);
    }
    let pods = match context.find_cluster(&namespace, &backup.spec.cluster).await? {
        Ok(pods) => pods,
        Err(problem) => return Ok(TransferStatus::new(TransferPhase::Pending, problem)),
    };
    let Retention { count, days } = backup.spec.retention.unwrap_or_default();
    let mut arguments = vec!["create".to_owned(), format!("--name={name}")];
    arguments.extend(count.map(|count| format!("--keep={count}")));
    arguments.extend(days.map(|days| format!("--keep-for={days}d")));
    let pod = pods.build(&name, &backup.spec.store, arguments);
    Ok(job::start(context.applier(), owned_by(backup, &name), pod).await?)
}
