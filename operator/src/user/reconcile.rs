//! Reconciles a FlinUser by creating or updating the user in its cluster and then writing its
//! Secret and its status.

use std::sync::Arc;
use std::time::Duration;

use flin_crds::{Access, FlinUser, reason};
use flin_proto::admin::{DeleteUserRequest, PutUserRequest};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::{Client, ResourceExt};
use tracing::debug;

use super::passwords::Passwords;
use super::remote::Users;
use super::{manager, secret};
use crate::annotations;
use crate::collection::{SyncError, has_finalizer, set_finalizer};
use crate::error_chain::error_chain;
use crate::metrics::Metrics;
use crate::nodes::{ClusterEndpoint, NodeError};
use crate::not_ready::NotReady;
use crate::observe::{ClusterAccess, find_cluster};
use crate::reconcile::{
    Error, Failures, Result, guarded_client, replace_status, run_with_deadline,
};
use crate::requests::namespace_of;
use crate::secrets::random_password;
use crate::status::{ConditionState, ConditionStatus};

/// The delay before the next pass over a ready user. That pass propagates a new CA and ends an
/// expired rotation.
const REQUEUE_READY: Duration = Duration::from_secs(30);
/// The delay before the next attempt. It is short because pods are waiting for the Secret.
const REQUEUE_NOT_READY: Duration = Duration::from_secs(3);

/// The state shared by all reconcile passes for FlinUsers.
pub struct Context {
    /// The API server client.
    pub client: Client,
    /// The client for calls to clusters.
    pub users: Arc<dyn Users>,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// The number of consecutive failures for each user.
    pub failures: Failures,
    /// Whether a finalizer keeps a FlinUser until its user is deleted. That requires permissions in
    /// the whole Kubernetes cluster. An operator whose Role is deleted along with the namespace
    /// could not remove the finalizer, and the namespace would never be deleted.
    pub uses_finalizer: bool,
}

/// Reconciles a user within a deadline and returns when to reconcile it next.
///
/// # Errors
/// Returns an [`Error`], for which the error policy schedules the next attempt.
pub async fn reconcile(user: Arc<FlinUser>, context: Arc<Context>) -> Result<Action> {
    run_with_deadline(&*user, &context.metrics, &context.failures, context.pass(&user)).await
}

impl Context {
    async fn pass(&self, user: &FlinUser) -> Result<Action> {
        if user.metadata.deletion_timestamp.is_some() {
            return self.finalize(user).await;
        }
        let user = set_finalizer(&self.client, user, self.uses_finalizer).await?;
        let result = self.sync(&user).await;
        self.write_status(&user, result).await
    }

    async fn sync(&self, user: &FlinUser) -> Result<Passwords, SyncError> {
        let endpoint = self.find_endpoint(user).await?;
        let result = self.apply(user, &endpoint).await;

        // If this resource has never been applied, the cluster may still have the user of an
        // earlier FlinUser with the same name, along with its password. Revoke that user.
        if let Err(SyncError::NotReady(problem)) = &result
            && problem.reason != reason::CLUSTER_NOT_AVAILABLE
            && !was_applied(user)
        {
            self.revoke(user, &endpoint).await?;
        }
        result
    }

    async fn apply(&self, user: &FlinUser, at: &ClusterEndpoint) -> Result<Passwords, SyncError> {
        let mut secret = secret::read(&guarded_client(&self.client, user), user).await?;
        let stored =
            secret.stored().and_then(|found| secret::passwords(user, found, Timestamp::now()));
        let (passwords, mut problem) = next_passwords(user, stored, &self.client).await?;

        // Invalid annotations must not delay a change to a user's permissions or password.
        match annotations::check("spec.secretAnnotations", &user.spec.secret_annotations) {
            Ok(()) => secret = secret.with_annotations(&user.spec.secret_annotations),
            Err(message) if was_applied(user) => {
                problem = Some(NotReady::new(reason::INVALID_SPEC, message));
            }
            Err(message) => return Err(NotReady::new(reason::INVALID_SPEC, message).into()),
        }

        // Update the cluster first, so that a password is valid before it appears in the Secret.
        let put = self.users.put(at, put_request(user, &passwords)).await;
        put.map_err(|error| failed_call(user, &error))?;
        secret.write(secret::data(user, &passwords, &at.credentials), &self.metrics).await?;
        problem.map_or(Ok(passwords), |problem| Err(problem.into()))
    }

    /// Deletes the user from its cluster, and only then removes the finalizer.
    async fn finalize(&self, user: &FlinUser) -> Result<Action> {
        if !has_finalizer(&user.metadata) {
            return Ok(Action::await_change());
        }
        match self.delete(user).await {
            // The user is gone or not ours, or the cluster is gone. If the cluster's data comes
            // back, the user is deleted as an orphan.
            Ok(())
            | Err(SyncError::NotReady(NotReady {
                reason: reason::CLUSTER_NOT_FOUND | reason::REFUSED_BY_NODES,
                ..
            })) => set_finalizer(&self.client, user, false).await.map(|_| Action::await_change()),
            Err(error) => self.write_status(user, Err(error)).await,
        }
    }

    async fn delete(&self, user: &FlinUser) -> Result<(), SyncError> {
        let endpoint = self.find_endpoint(user).await?;
        Ok(self.revoke(user, &endpoint).await?)
    }

    /// Deletes the user with this name from the cluster, if it was created by a FlinUser.
    async fn revoke(&self, user: &FlinUser, endpoint: &ClusterEndpoint) -> Result<(), NotReady> {
        let name = user.name_any();
        let failed = |error| failed_call(user, &error);
        let listed = self.users.list(endpoint).await.map_err(failed)?;
        let managed_by = match listed.into_iter().find(|listed| listed.name == name) {
            Some(listed) if manager::is_managed_by_operator(&listed) => listed.managed_by,
            // The node that responded may not know about the user yet.
            None if was_applied(user) => manager::marker_for(user),
            _ => return Ok(()),
        };
        let request = DeleteUserRequest { name, managed_by, from_backup: false };
        self.users.delete(endpoint, request).await.map_err(failed)
    }

    async fn find_endpoint(&self, user: &FlinUser) -> Result<ClusterEndpoint, SyncError> {
        let cluster = &user.spec.cluster;
        match find_cluster(&self.client, namespace_of(user), cluster).await? {
            ClusterAccess::Available(endpoint) => Ok(endpoint),
            ClusterAccess::Unavailable { .. } => Err(not_available(cluster).into()),
            ClusterAccess::NotFound => Err(NotReady::cluster_not_found(cluster).into()),
        }
    }

    /// Writes the status if it has changed.
    async fn write_status(
        &self,
        user: &FlinUser,
        result: Result<Passwords, SyncError>,
    ) -> Result<Action> {
        let mut status = user.status.clone().unwrap_or_default();
        let delay = if result.is_ok() { REQUEUE_READY } else { REQUEUE_NOT_READY };
        let state = match result {
            Ok(passwords) => {
                status.secret_name = Some(secret::name(user));
                status.password_generation = Some(passwords.generation);
                status.previous_password_expires_at =
                    passwords.previous_expires_at(&user.spec.password).map(Time);
                readiness(user, &passwords)
            }
            Err(SyncError::NotReady(not_ready)) => not_ready.into(),
            Err(SyncError::Failed(error)) => return Err(error),
        };

        status.observed_generation = user.metadata.generation;
        status.conditions =
            state.as_ready(&status.conditions, status.observed_generation, Timestamp::now());

        if user.status.as_ref() != Some(&status) {
            replace_status(&self.client, &self.metrics, user, status).await?;
        }
        Ok(Action::requeue(delay))
    }
}

/// Returns the passwords that should be valid and, if the user-provided password cannot be read,
/// the reason why. In that case the stored password is kept, so that a missing Secret neither locks
/// applications out nor blocks a change to their permissions.
async fn next_passwords(
    user: &FlinUser,
    stored: Option<Passwords>,
    client: &Client,
) -> Result<(Passwords, Option<NotReady>), SyncError> {
    let spec = &user.spec.password;
    let now = Timestamp::now();

    let Some(source) = &spec.secret_key_ref else {
        let new = random_password().map_err(Error::from)?;
        let mut passwords = stored.unwrap_or_else(|| Passwords::new(new.clone(), spec.generation));
        passwords.advance(spec, new, now);
        return Ok((passwords, None));
    };

    let given = secret::given_password(client, namespace_of(user), source).await;
    let (given, problem) = match (given, &stored) {
        (Ok(given), _) => (given, None),
        (Err(SyncError::NotReady(problem)), Some(stored)) if was_applied(user) => {
            (stored.current.clone(), Some(problem))
        }
        (Err(error), _) => return Err(error),
    };

    let mut passwords = stored.unwrap_or_else(|| Passwords::new(given.clone(), spec.generation));
    passwords.follow(spec, given, now);
    Ok((passwords, problem))
}

/// Returns whether this resource has ever created its user in the cluster, according to its status.
fn was_applied(user: &FlinUser) -> bool {
    user.status.as_ref().is_some_and(|status| status.secret_name.is_some())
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
        managed_by: manager::marker_for(user),
        update: false,
        from_backup: false,
    }
}

fn failed_call(user: &FlinUser, error: &NodeError) -> NotReady {
    let cluster = &user.spec.cluster;
    debug!(
        cluster,
        user = user.name_any(),
        error = %error_chain(error),
        "call to the cluster failed"
    );

    let Some(refusal) = error.rejection() else { return not_available(cluster) };
    let message = format!("FlinCluster {cluster} refused: {refusal}");
    NotReady { reason: reason::REFUSED_BY_NODES, message }
}

fn not_available(cluster: &str) -> NotReady {
    let message = format!("FlinCluster {cluster} is not responding: see its conditions");
    NotReady { reason: reason::CLUSTER_NOT_AVAILABLE, message }
}

fn readiness(user: &FlinUser, passwords: &Passwords) -> ConditionState {
    if passwords.generation < user.spec.password.generation {
        let message = "the rotation is waiting for the previous password to expire: wait, or lower \
            spec.password.graceSeconds";
        return ConditionStatus::False.because(reason::ROTATION_WAITING, message);
    }
    ConditionStatus::True.because(reason::SETTLED, "it matches its spec")
}
