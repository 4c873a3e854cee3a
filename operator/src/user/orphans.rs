//! Deletes the managed users of a cluster that have no FlinUser.
//!
//! The finalizer misses a FlinUser that is deleted while its cluster is away, or whose finalizer is
//! removed. A restore or a recovery can also bring a user back. So each cluster is compared as soon
//! as it has a ready node, and then periodically.
//!
//! The users are listed first, and then the FlinUsers are read from the API server: a FlinUser
//! exists before its user, so a new user is never taken for an orphan.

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

/// The time between two comparisons of a cluster.
const INTERVAL: Duration = Duration::from_secs(30);
/// The time until a comparison that has failed is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often the watched clusters are searched for those that are due.
const TICK: Duration = Duration::from_secs(1);
/// The deadline of a comparison.
const TIME_MAX: Duration = Duration::from_secs(30);

/// Why the users of a cluster were not compared, or an orphan was not deleted.
#[derive(Debug, thiserror::Error)]
pub enum OrphanError {
    /// The cluster cannot be called now.
    #[error("the cluster is not available")]
    Unavailable,
    /// The API server could not be read.
    #[error(transparent)]
    Observe(#[from] observe::Error),
    /// A call to the cluster failed.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Deletes the users of a cluster that a FlinUser has created, and that no FlinUser of this cluster
/// asks for now.
///
/// # Errors
/// [`OrphanError`]. A failed deletion does not keep the other orphans from being deleted.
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
    orphans.retain(manager::is_operator);
    if orphans.is_empty() {
        return Ok(());
    }

    let mut wanted = observe::list::<FlinUser>((client, namespace), "FlinUser", None).await?;
    wanted.retain(|it| it.spec.cluster == cluster && it.metadata.deletion_timestamp.is_none());
    orphans.retain(|user| !wanted.iter().any(|it| it.metadata.name.as_ref() == Some(&user.name)));

    let mut result = Ok(());
    for user in orphans {
        let request = DeleteUserRequest { name: user.name.clone(), managed_by: user.managed_by };
        match users.delete(&endpoint, request).await {
            Ok(()) => {
                info!(namespace, cluster, user = user.name, "deleted a user without a FlinUser")
            }
            Err(error) => result = Err(error.into()),
        }
    }
    result
}

/// Deletes the orphans of all `clusters`, so many at a time, until the future is dropped. The
/// cached clusters decide only when to look.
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
        for cluster in clusters.state().into_iter().filter(|cluster| may_respond(cluster)) {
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

fn may_respond(cluster: &FlinCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.ready_replicas > 0)
        && cluster.metadata.deletion_timestamp.is_none()
        && !cluster.is_restoring()
}

/// Returns the uid of the cluster, and when to compare it again.
async fn compare(
    client: &Client,
    users: &dyn Users,
    cluster: Arc<FlinCluster>,
) -> (Option<String>, Instant) {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    let result = timeout(TIME_MAX, delete_orphans(client, users, &namespace, &name)).await;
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
        // The conditions of the cluster report this.
        Err(error) => {
            debug!(
                namespace,
                cluster = name,
                error = %error_chain(error),
                "cannot compare the users"
            );
        }
    }
    (cluster.uid(), Instant::now() + if result.is_ok() { INTERVAL } else { RETRY_DELAY })
}
