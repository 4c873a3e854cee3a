//! Reconciles a FlinUser: puts the user into its cluster, then writes its Secret and its status.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::{Access, FlinUser, condition, reason};
use flin_proto::admin::{DeleteUserRequest, PutUserRequest};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::{Client, ResourceExt};
use tonic::Code;
use tracing::debug;

use super::passwords::Passwords;
use super::remote::Users;
use super::secret;
use crate::collection::{NotReady, SyncError, has_finalizer, set_finalizer};
use crate::error_chain::error_chain;
use crate::metrics::Metrics;
use crate::nodes::NodeError;
use crate::observe::{ClusterAccess, ClusterEndpoint, find_cluster};
use crate::reconcile::{Error, Failures, replace_status, run_with_deadline};
use crate::secrets::{ManagedSecret, random_password};
use crate::status::{ConditionState, ConditionStatus};

/// The time until the next pass, which passes a new CA on and ends a rotation.
const REQUEUE_READY: Duration = Duration::from_secs(30);
/// The time until the next attempt. It is short, because pods wait for the Secret.
const REQUEUE_NOT_READY: Duration = Duration::from_secs(3);

/// What all passes over FlinUsers share.
pub struct Context {
    /// The client of the API server.
    pub client: Client,
    /// The calls to clusters.
    pub users: Arc<dyn Users>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// The consecutive failures of each user.
    pub failures: Failures,
}

/// Reconciles a user within a deadline. Returns when to do it again.
///
/// # Errors
/// [`Error`]; the error policy schedules the next attempt.
pub async fn reconcile(user: Arc<FlinUser>, context: Arc<Context>) -> Result<Action, Error> {
    run_with_deadline(&*user, &context.metrics, &context.failures, pass(&user, &context)).await
}

async fn pass(user: &FlinUser, context: &Context) -> Result<Action, Error> {
    if user.metadata.deletion_timestamp.is_some() {
        return finalize(user, context).await;
    }
    let user = set_finalizer(&context.client, user, true).await?;
    let result = sync(&user, context).await;
    write_status(&user, result, context).await
}

async fn sync(user: &FlinUser, context: &Context) -> Result<Passwords, SyncError> {
    let endpoint = find_endpoint(user, context).await?;
    let secret = ManagedSecret::read(&context.client, secret::metadata(user)).await?;
    let (rotation, now) = (user.spec.password, Timestamp::now());
    let new = random_password().map_err(Error::from)?;
    let stored =
        secret.stored().and_then(|stored| secret::passwords(stored, rotation.generation, now));
    let mut passwords = stored.unwrap_or_else(|| Passwords::new(new.clone(), rotation.generation));
    passwords.advance(rotation, new, now);
    let put = context.users.put(&endpoint, put_request(user, &passwords)).await;
    put.map_err(|error| failed_call(user, &error))?;
    secret.write(secret::data(user, &passwords, &endpoint.credentials), &context.metrics).await?;
    Ok(passwords)
}

/// Deletes the user from its cluster, and only then lets the resource go.
async fn finalize(user: &FlinUser, context: &Context) -> Result<Action, Error> {
    if !has_finalizer(&user.metadata) {
        return Ok(Action::await_change());
    }
    match delete(user, context).await {
        // The cluster is gone, has no users, or has a user of this name that is not ours.
        Ok(())
        | Err(SyncError::NotReady(NotReady {
            reason: reason::CLUSTER_NOT_FOUND | reason::REFUSED_BY_NODES,
            ..
        })) => set_finalizer(&context.client, user, false).await.map(|_| Action::await_change()),
        Err(error) => write_status(user, Err(error), context).await,
    }
}

async fn delete(user: &FlinUser, context: &Context) -> Result<(), SyncError> {
    let endpoint = find_endpoint(user, context).await?;
    let request = DeleteUserRequest { name: user.name_any(), managed_by: manager(user) };
    let deleted = context.users.delete(&endpoint, request).await;
    Ok(deleted.map_err(|error| failed_call(user, &error))?)
}

async fn find_endpoint(user: &FlinUser, context: &Context) -> Result<ClusterEndpoint, SyncError> {
    let (namespace, cluster) = (user.namespace().unwrap_or_default(), &user.spec.cluster);
    match find_cluster(&context.client, &namespace, cluster).await? {
        ClusterAccess::Available(endpoint) => Ok(endpoint),
        ClusterAccess::Unavailable { .. } => Err(not_available(cluster).into()),
        ClusterAccess::NotFound => Err(NotReady::cluster_not_found(cluster).into()),
    }
}

fn put_request(user: &FlinUser, passwords: &Passwords) -> PutUserRequest {
    let role = match user.spec.access {
        None => "",
        Some(Access::Read) => "read",
        Some(Access::Write) => "write",
        Some(Access::Admin) => "admin",
    };
    PutUserRequest {
        name: user.name_any(),
        role: role.to_owned(),
        keys: user.spec.keys.clone(),
        channels: user.spec.channels.clone(),
        passwords: passwords.valid(),
        rules: user.spec.rules.clone(),
        managed_by: manager(user),
        update: false,
    }
}

fn manager(user: &FlinUser) -> String {
    format!("FlinUser {}/{}", user.namespace().unwrap_or_default(), user.name_any())
}

fn failed_call(user: &FlinUser, error: &NodeError) -> NotReady {
    let cluster = &user.spec.cluster;
    debug!(cluster, user = user.name_any(), error = %error_chain(error), "call to the cluster failed");
    let refusal = match error {
        NodeError::Call { status, .. } if status.code() == Code::Unimplemented => {
            Some("its version has no users; upgrade it to 0.2.0 or newer")
        }
        _ => error.rejection(),
    };
    let Some(refusal) = refusal else { return not_available(cluster) };
    let message = format!("FlinCluster {cluster} refused: {refusal}");
    NotReady { reason: reason::REFUSED_BY_NODES, message }
}

fn not_available(cluster: &str) -> NotReady {
    let message = format!("FlinCluster {cluster} does not respond: see its conditions");
    NotReady { reason: reason::CLUSTER_NOT_AVAILABLE, message }
}

/// Writes the status if it has changed.
async fn write_status(
    user: &FlinUser,
    result: Result<Passwords, SyncError>,
    context: &Context,
) -> Result<Action, Error> {
    let mut status = user.status.clone().unwrap_or_default();
    let delay = if result.is_ok() { REQUEUE_READY } else { REQUEUE_NOT_READY };
    let state = match result {
        Ok(passwords) => {
            status.secret_name = Some(secret::name(user));
            status.password_generation = Some(passwords.generation);
            status.previous_password_expires_at =
                passwords.previous_expires_at(user.spec.password).map(Time);
            readiness(user, &passwords)
        }
        Err(SyncError::NotReady(NotReady { reason, message })) => {
            ConditionState::new(ConditionStatus::False, reason, message)
        }
        Err(SyncError::Failed(error)) => return Err(error),
    };
    let (generation, now) = (user.metadata.generation, Timestamp::now());
    status.conditions =
        vec![state.condition(condition::READY, &status.conditions, generation, now)];
    status.observed_generation = generation;
    if user.status.as_ref() != Some(&status) {
        replace_status(&context.client, FlinUser { status: Some(status), ..user.clone() }).await?;
        context.metrics.count_write("FlinUser");
    }
    Ok(Action::requeue(delay))
}

fn readiness(user: &FlinUser, passwords: &Passwords) -> ConditionState {
    if passwords.generation < user.spec.password.generation {
        let message = "the rotation waits until the previous password has expired: wait, or lower \
                       spec.password.graceSeconds";
        return ConditionState::new(ConditionStatus::False, reason::ROTATION_WAITING, message);
    }
    ConditionState::new(ConditionStatus::True, reason::SETTLED, "it is as its spec says")
}
