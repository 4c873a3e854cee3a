//! Recovery of groups that lost their quorum for good (ADR-0012).
//!
//! A group without a majority of its voters commits nothing any more. Only people can know that the lost nodes never come
//! back, so nothing here happens by itself. The node that is asked to recover surveys every other node that is left
//! ([`survey`]), judges each group (`flin_meta::judge`), and if data loss is accepted sends each node an [`Order`]:
//! the groups whose only voter its replica becomes ([`coordinator`]). A node writes the order to disk and restarts; the order
//! is carried out before any replica runs ([`force_recover`]).

mod coordinator;
mod force_recover;
mod survey;

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use flin_engine::data_dir::RECOVERY_FILE;
use flin_engine::disk::{if_exists, sync_dir, write_durably};
use flin_meta::ClusterState;
use flin_storage::ids::{ClusterId, GroupId, LogIndex, NodeId, ReplicaId, Term};
use serde::{Deserialize, Serialize};

pub(crate) use coordinator::RecoveryCoordinator;
pub use force_recover::ForceRecoverError;
pub(crate) use force_recover::{force_recover, hosted};

/// The groups that one node has to recover at its next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Order {
    cluster_id: ClusterId,
    node: NodeId,
    /// The groups whose only voter the node's replica becomes.
    #[serde(rename = "alone")]
    replicas: BTreeMap<GroupId, ForcedReplica>,
    /// The newest cluster state that any node has, if this node is to hold the meta group: with its replica in `replicas`, or
    /// else with a new one.
    meta: Option<ClusterState>,
}

/// A replica that becomes the only voter of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ForcedReplica {
    replica: ReplicaId,
    /// The last entry of its log when it was chosen.
    last: LogIndex,
    /// The term that it starts with, above all that were seen.
    term: Term,
}

/// The order in `directory`; `None` when there is none.
fn load(directory: &Path) -> io::Result<Option<Order>> {
    let Some(bytes) = if_exists(fs::read(directory.join(RECOVERY_FILE)))? else { return Ok(None) };
    Ok(Some(serde_json::from_slice(&bytes)?))
}

/// Writes an order to disk. It is durable on return; a crash leaves all of it or none.
fn store(directory: &Path, order: &Order) -> io::Result<()> {
    write_durably(directory, RECOVERY_FILE, &serde_json::to_vec(order)?)
}

/// Removes an order that was carried out.
fn remove(directory: &Path) -> io::Result<()> {
    fs::remove_file(directory.join(RECOVERY_FILE))?;
    sync_dir(directory)
}
