//! Partial updates of a cluster's settings, which are safe while other commands update other parts.
//!
//! From feature level 4, a request contains only the part that it changes. An older cluster only
//! accepts the complete list of draining nodes or the complete rebalance settings, so if two
//! commands read the same state, the later write overwrites the earlier one. On such a cluster, a
//! command therefore reads the state again after its write, and reapplies its change if necessary.

use std::time::Duration;

use flin_proto::admin::Cluster;
use tokio::time::sleep;
use tonic::{Response, Status};

use crate::connection::Connection;
use crate::failure::{Failure, Result};

/// The first feature level that supports partial updates.
const FEATURE_LEVEL: u32 = 4;
/// The maximum time that is expected to pass between another command's read and the arrival of that
/// command's write at the connected node.
const RACE_WINDOW: Duration = Duration::from_secs(2);
/// The maximum number of attempts. When commands collide, at least one of them succeeds in each
/// attempt.
const ATTEMPTS_MAX: u32 = 8;

/// Returns whether `cluster` supports partial updates. Callers should send a partial update even if
/// it appears to change nothing, because the node's state may be stale.
pub(super) fn is_supported(cluster: &Cluster) -> bool {
    cluster.feature_level >= FEATURE_LEVEL
}

/// Updates an older `cluster` by repeatedly sending the request that `replacement` builds from the
/// current state, until `replacement` returns `None`.
///
/// # Errors
/// Returns [`Failure::Overwritten`] if the change keeps being overwritten, or a connection error.
pub(super) async fn replace<R, T>(
    connection: &Connection,
    cluster: &Cluster,
    replacement: impl Fn(&Cluster) -> Option<R>,
    send: impl AsyncFn(R) -> Result<Response<T>, Status>,
) -> Result<()> {
    let mut needed = replacement(cluster);
    for _ in 0..ATTEMPTS_MAX {
        let Some(request) = needed else { return Ok(()) };
        connection.answer(send(request).await)?;
        sleep(RACE_WINDOW).await;
        needed = replacement(&connection.cluster().await?);
    }
    needed.map_or(Ok(()), |_| Err(Failure::Overwritten { attempts: ATTEMPTS_MAX }))
}
