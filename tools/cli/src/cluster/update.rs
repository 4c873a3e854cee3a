//! Changes a part of the settings of a cluster, while other commands may change other parts.
//!
//! From feature level 4 on a request names only its part. An older cluster takes only a whole list of drained nodes, or all
//! settings for moves, so of two commands that have read the same state the later one undoes the earlier one. There a command
//! looks again after its write, and repeats it on what it finds.

use std::time::Duration;

use flin_proto::admin::{
    Cluster, ConfigureRequest, SetDrainingRequest, UpdateDrainingRequest, UpdateRebalanceRequest,
};
use tokio::time::sleep;

use crate::connection::Connection;
use crate::failure::Failure;

/// The feature level from which a cluster takes the update of a part.
const FEATURE_LEVEL: u32 = 4;
/// How long another command may take from its read until its write has reached the node that is asked.
const OVERLAP_MAX: Duration = Duration::from_secs(2);
/// Of commands that collide, at least one succeeds in each attempt.
const ATTEMPTS_MAX: u32 = 8;

/// A request that names only what it changes.
pub(super) enum Update {
    Draining(UpdateDrainingRequest),
    Rebalance(UpdateRebalanceRequest),
}

/// A request that replaces all settings of its kind.
pub(super) enum Replacement {
    Draining(SetDrainingRequest),
    Rebalance(ConfigureRequest),
}

/// Commits `update`. A `cluster` that is too old for it gets what `replacement` returns for its state, until that is `None`.
///
/// # Errors
/// [`Failure::Overwritten`], and those of the connection.
pub(super) async fn commit(
    connection: &Connection,
    cluster: &Cluster,
    update: Update,
    replacement: impl Fn(&Cluster) -> Option<Replacement>,
) -> Result<(), Failure> {
    let mut admin = connection.admin();
    if cluster.feature_level >= FEATURE_LEVEL {
        // It is sent also if it seems to change nothing, because the node's state may be old.
        return match update {
            Update::Draining(request) => {
                connection.answer(admin.update_draining(request).await).map(drop)
            }
            Update::Rebalance(request) => {
                connection.answer(admin.update_rebalance(request).await).map(drop)
            }
        };
    }

    let mut needed = replacement(cluster);
    for _ in 0..ATTEMPTS_MAX {
        match needed {
            None => return Ok(()),
            Some(Replacement::Draining(request)) => {
                connection.answer(admin.set_draining(request).await)?;
            }
            Some(Replacement::Rebalance(request)) => {
                connection.answer(admin.configure(request).await)?;
            }
        }
        sleep(OVERLAP_MAX).await;
        needed = replacement(&connection.cluster().await?);
    }
    needed.map_or(Ok(()), |_| Err(Failure::Overwritten { attempts: ATTEMPTS_MAX }))
}
