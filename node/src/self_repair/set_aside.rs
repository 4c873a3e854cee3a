//! Deletes the data that a node has set aside, once that data is no longer needed or the disk has
//! no space for it.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{CLUSTER_STATE_FILE, DataDir};
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::{ClusterState, Member, MemberState};
use flin_storage::ids::NodeId;
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use crate::peer::cluster::load_cached;

/// The interval between checks of the cluster state and free space. It grows slowly because each
/// check walks the old data, which may be kept indefinitely.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(15);

/// Deletes the set-aside data in `directory` when it is due, and returns once there is none left.
/// The node must already be a member.
pub(crate) async fn delete_set_aside(
    directory: Arc<DataDir>,
    view: Arc<ClusterView>,
    reserve_bytes: Option<u64>,
) {
    let mut interval = INTERVAL_MIN;
    loop {
        let directory = directory.clone();
        let view = view.clone();
        match spawn_blocking(move || delete_if_due(&directory, &view, reserve_bytes)).await {
            Ok(false) => {
                tokio::time::sleep(interval).await;
                interval = (interval + interval / 100).min(INTERVAL_MAX);
            }
            Ok(true) | Err(_) => return,
        }
    }
}

/// Deletes the set-aside data if it is due for deletion. Returns whether the data is gone.
fn delete_if_due(directory: &DataDir, view: &ClusterView, reserve_bytes: Option<u64>) -> bool {
    if !directory.has_set_aside() {
        return true;
    }
    let Some(state) = view.topology().cluster.clone() else { return false };

    // A snapshot is rejected unless it fits completely, and the group may have grown meanwhile.
    let largest_bytes = state.groups().map(|group| view.leadership(group).bytes).max().unwrap_or(0);
    let extra_bytes = reserve_bytes.unwrap_or(0).saturating_add(largest_bytes);
    let before = load_cached(&directory.set_aside_dir().join(CLUSTER_STATE_FILE));
    let is_spare = before.is_some_and(|before| is_replaced(&state, &before, view.node()));

    let reason = if directory.has_space_for_set_aside(extra_bytes).is_ok_and(|has_space| !has_space)
    {
        "the disk has no space for it"
    } else if view.ready().is_ok() && is_spare {
        "all its replicas have been replaced"
    } else {
        return false;
    };

    info!(reason, "deleting the data that was set aside");
    let deleted = directory.delete_set_aside();
    deleted.inspect_err(|error| warn!(%error, "cannot delete the data that was set aside")).is_ok()
}

/// Returns whether the predecessor of `node` has no replicas left because all of them were rebuilt
/// from other nodes.
fn is_replaced(state: &ClusterState, before: &ClusterState, node: NodeId) -> bool {
    let Some(own) = state.members.get(&node) else { return false };
    let namesakes = state.members.values().filter(|member| member.name == own.name).count();

    // If another member was lost too, a forced recovery may have discarded writes that exist only
    // in the old data.
    let mut others = before.members.iter().filter(|(_, member)| member.name != own.name);
    let is_lost = |(other, member): (&NodeId, &Member)| {
        let current = state.members.get(other);
        member.state == MemberState::Serving
            && current.is_none_or(|member| member.state == MemberState::Replaced)
    };

    namesakes == 1 && !others.any(is_lost)
}

#[cfg(test)]
mod tests {
    use flin_meta::{Genesis, GenesisMember};
    use flin_storage::ids::ClusterId;

    use super::*;

    fn cluster(members: &[(u64, &str)]) -> ClusterState {
        let member = |&(id, name): &(u64, &str)| GenesisMember {
            name: name.into(),
            node_id: NodeId(id),
            peer_address: format!("{name}:1"),
            client_address: format!("{name}:2"),
            zone: String::new(),
        };
        let members = members.iter().map(member).collect();
        let genesis =
            Genesis { cluster_id: ClusterId(7), partitions: 1, replication_factor: 1, members };
        genesis.begin().unwrap()
    }

    #[test]
    fn data_is_kept_if_another_member_has_gone_in_the_meantime() {
        let before = cluster(&[(1, "a"), (2, "b"), (3, "c")]);
        let mut state = cluster(&[(2, "b"), (3, "c"), (4, "a")]);
        assert!(is_replaced(&state, &before, NodeId(4)));

        state.members.get_mut(&NodeId(2)).unwrap().state = MemberState::Replaced;
        assert!(!is_replaced(&state, &before, NodeId(4)));

        state.members.remove(&NodeId(2));
        assert!(!is_replaced(&state, &before, NodeId(4)));
    }
}
