//! Deletes a cluster's managed users that have no FlinUser.
//!
//! A FlinUser without a finalizer disappears before its user is deleted. A restore or a recovery
//! can also bring a user back. Each cluster's users are therefore compared with its FlinUsers as
//! soon as it has a ready node, after such a FlinUser is deleted, and periodically.
//!
//! The users are listed first, and only then are the FlinUsers read from the API server. A FlinUser
//! always exists before its user does, so a new user is never mistaken for an orphan.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use flin_crds::{FlinCluster, FlinUser};
use flin_proto::admin::DeleteUserRequest;
use futures::{StreamExt, stream};
use kube::runtime::reflector::Store;
use kube::{Client, ResourceExt};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::manager;
use super::remote::Users;
use crate::error_chain::error_chain;
use crate::nodes::NodeError;
use crate::observe::{self, ClusterAccess, find_cluster};

/// The interval between two comparisons for the same cluster.
const INTERVAL: Duration = Duration::from_secs(30);
/// The delay before a failed comparison is retried.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often to check which of the watched clusters are due for a comparison.
const TICK: Duration = Duration::from_secs(1);
/// The timeout for a comparison.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(30);

/// An error while comparing a cluster's users or deleting an orphan.
#[derive(Debug, thiserror::Error)]
pub enum OrphanError {
    /// The cluster is currently unreachable.
    #[error("the cluster is not available")]
    Unavailable,
    /// Reading from the API server failed.
    #[error(transparent)]
    Observe(#[from] observe::Error),
    /// A call to the cluster failed.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Deletes the cluster's users that were created by a FlinUser but that none of the cluster's
/// current FlinUsers asks for.
///
/// # Errors
/// Returns an [`OrphanError`]. If one deletion fails, the remaining orphans are still deleted.
pub async fn delete_orphans(
    client: &Client,
    users: &dyn Users,
    namespace: &str,
    cluster: &str,
) -> Result<(), OrphanError> {
    let ClusterAccess::Available(endpoint) = find_cluster(client, namespace, cluster).await? else {
        return Err(OrphanError::Unavailable);
    };
    let mut orphans = users.list(&endpoint).await?;
    orphans.retain(manager::is_managed_by_operator);
    if orphans.is_empty() {
        return Ok(());
    }

    let mut wanted = observe::list::<FlinUser>((client, namespace), "FlinUser", None).await?;
    wanted.retain(|resource| {
        resource.spec.cluster == cluster && resource.metadata.deletion_timestamp.is_none()
    });
    orphans.retain(|user| {
        !wanted.iter().any(|resource| resource.metadata.name.as_ref() == Some(&user.name))
    });

    let mut result = Ok(());
    for user in orphans {
        let request = DeleteUserRequest {
            name: user.name.clone(),
            managed_by: user.managed_by,
            from_backup: false,
        };
        match users.delete(&endpoint, request).await {
            Ok(()) => {
                info!(namespace, cluster, user = user.name, "deleted a user without a FlinUser")
            }
            Err(error) => result = Err(error.into()),
        }
    }
    result
}

/// Keeps deleting the orphans of all `clusters`, handling up to `concurrency` clusters at a time,
/// until the future is dropped. The cached clusters only determine when to check.
pub async fn keep_deleting_orphans(
    client: &Client,
    users: &dyn Users,
    clusters: Store<FlinCluster>,
    concurrency: u16,
) -> Infallible {
    let mut next_times = HashMap::new();
    loop {
        let mut earlier = std::mem::take(&mut next_times);
        let mut due = Vec::new();
        for cluster in
            clusters.state().into_iter().filter(|cluster| should_check_for_orphans(cluster))
        {
            match earlier.remove_entry(&cluster.uid()) {
                Some((uid, time)) if time > Instant::now() => next_times.extend([(uid, time)]),
                _ => due.push(compare(client, users, cluster)),
            }
        }

        let compared = stream::iter(due).buffer_unordered(concurrency.into());
        next_times.extend(compared.collect::<Vec<_>>().await);
        sleep(TICK).await;
    }
}

fn should_check_for_orphans(cluster: &FlinCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.ready_replicas > 0)
        && cluster.metadata.deletion_timestamp.is_none()
        && !cluster.is_restoring()
}

/// Deletes the orphans in the cluster of a FlinUser that has just been deleted. If that fails,
/// [`keep_deleting_orphans`] deletes them later.
pub(super) async fn delete_orphans_after(client: &Client, users: &dyn Users, deleted: FlinUser) {
    let namespace = deleted.namespace().unwrap_or_default();
    try_delete_orphans(client, users, &namespace, &deleted.spec.cluster).await;
}

/// Deletes one cluster's orphans. Returns the cluster's UID and the time of its next comparison.
async fn compare(
    client: &Client,
    users: &dyn Users,
    cluster: Arc<FlinCluster>,
) -> (Option<String>, Instant) {
    let namespace = cluster.namespace().unwrap_or_default();
    let has_succeeded = try_delete_orphans(client, users, &namespace, &cluster.name_any()).await;
    (cluster.uid(), Instant::now() + if has_succeeded { INTERVAL } else { RETRY_DELAY })
}

/// Runs [`delete_orphans`] with a timeout, and logs any error. Returns whether it succeeded.
async fn try_delete_orphans(
    client: &Client,
    users: &dyn Users,
    namespace: &str,
    name: &str,
) -> bool {
    let result = timeout(COMPARISON_TIMEOUT, delete_orphans(client, users, namespace, name)).await;
    let result = result.unwrap_or(Err(OrphanError::Unavailable));

    match &result {
        Ok(()) => {}
        Err(OrphanError::Observe(error)) => {
            warn!(
                namespace,
                cluster = name,
                error = %error_chain(error),
                "cannot compare the users"
            );
        }
        // The cluster's conditions already report these errors.
        Err(error) => {
            debug!(
                namespace,
                cluster = name,
                error = %error_chain(error),
                "cannot compare the users"
            );
        }
    }

    result.is_ok()
}
