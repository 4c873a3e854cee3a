//! Changes a part of the settings of a cluster, while other commands may change other parts.
//!
//! From feature level 4 on a request names only its part. An older cluster takes only a whole list
//! of drained nodes, or all settings for moves, so of two commands that have read the same state
//! the later one undoes the earlier one. There a command looks again after its write, and repeats
//! it on what it finds.

use std::time::Duration;

use flin_proto::admin::Cluster;
use tokio::time::sleep;
use tonic::{Response, Status};

use crate::connection::Connection;
use crate::failure::{Failure, Result};

/// The feature level from which a cluster takes the update of a part.
const FEATURE_LEVEL: u32 = 4;
/// How long another command may take from its read until its write has reached the node that is
/// asked.
const OVERLAP_MAX: Duration = Duration::from_secs(2);
/// Of commands that collide, at least one succeeds in each attempt.
const ATTEMPTS_MAX: u32 = 8;

/// Whether `cluster` takes a request that names only what it changes. Send such a request also if
/// it seems to change nothing, because the node's state may be old.
pub(super) fn is_supported(cluster: &Cluster) -> bool {
    cluster.feature_level >= FEATURE_LEVEL
}

/// Sends an older `cluster` the request that `replacement` returns for its state, until that is
/// `None`.
///
/// # Errors
/// [`Failure::Overwritten`], and those of the connection.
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
        sleep(OVERLAP_MAX).await;
        needed = replacement(&connection.cluster().await?);
    }
    needed.map_or(Ok(()), |_| Err(Failure::Overwritten { attempts: ATTEMPTS_MAX }))
}
