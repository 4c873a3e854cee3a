//! Copies a source cluster's key families and ties to a standby or a restored cluster.

use std::sync::Arc;
use std::time::Duration;

use flin_data::partitioner::KeyFamilies;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, MemberState, Tie, TiePeriod};
use flin_proto::admin::AdoptTiesRequest;
use flin_storage::ids::PartitionId;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::info;

use super::replica::unavailable;

/// How long one call waits for the members to store new key families. They report every second.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(100);

/// A handle for changing the layout in the cluster state.
pub(super) struct Layout {
    pub(super) router: Router,
    pub(super) cluster_view: Arc<ClusterView>,
    /// Whether this cluster's key families are fixed by the `key_families` setting.
    pub(super) has_fixed_families: bool,
}

impl Layout {
    /// Replaces the key families. The caller must have checked that no partition holds keys or
    /// serves clients.
    pub(super) async fn set_families(&self, families: &KeyFamilies) -> Result<(), Status> {
        let change = Change::SetKeyFamilies { families: families.clone(), is_standby: true };
        self.router.change(change).await.map_err(unavailable)?;
        info!(%families, "this standby is adopting the key families of its source");
        Ok(())
    }

    /// Waits until every member has stored `families`. Otherwise, a member that is down could come
    /// back after a promotion and route keys according to the old families.
    pub(super) async fn confirm_families(&self, families: &KeyFamilies) -> Result<(), Status> {
        let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
        let mut revision = None;

        loop {
            let state = self.cluster_view.topology().cluster.clone();
            let awaited = match state.filter(|state| state.key_families == *families) {
                None => "this node".to_owned(),
                Some(state) if !state.has_unconfirmed_families => return Ok(()),
                Some(state) => {
                    match self.lagging_member(&state, *revision.get_or_insert(state.revision)) {
                        Some(name) => name,
                        None => {
                            let change = Change::ConfirmKeyFamilies { families: families.clone() };
                            self.router.change(change).await.map_err(unavailable)?;
                            "this node".to_owned()
                        }
                    }
                }
            };

            if Instant::now() >= deadline {
                return Err(unavailable(format!(
                    "{awaited} has not stored the key families of the source yet; a standby needs \
                     all its nodes for that"
                )));
            }
            sleep(CONFIRMATION_INTERVAL).await;
        }
    }

    /// Returns the name of a member that may not have stored `revision` of the cluster state.
    fn lagging_member(&self, state: &ClusterState, revision: u64) -> Option<String> {
        let mut members = state.members.iter();
        let behind = members.find(|(node, member)| {
            member.state != MemberState::Replaced
                && self.cluster_view.stored_revision(**node) < revision
        });
        behind.map(|(_, member)| member.name.clone())
    }

    /// Recreates the `source` cluster's ties in this cluster, by tying together the partitions that
    /// hold the same keys.
    pub(super) async fn adopt_ties(
        &self,
        state: &ClusterState,
        source: &AdoptTiesRequest,
        now_s: u64,
    ) -> Result<(), Status> {
        if source.tied_partitions.is_empty() {
            return Ok(());
        }

        // If the layouts differ, those keys could be in any partition, so tie all partitions. An
        // additional family does not count as a difference, because it only moves its own keys, and
        // their few partitions are tied as soon as they are used.
        let families = state.key_families.patterns();
        let is_alike = source.partitions == u32::from(state.partitions)
            && source.key_families.iter().all(|family| families.contains(family));
        let is_tied = |id: &u16| !is_alike || source.tied_partitions.contains(&u32::from(*id));
        let partitions = (0..state.partitions).filter(is_tied).map(PartitionId).collect();

        let tie = Tie { partitions, period: TiePeriod::established(now_s) };
        self.router.change(Change::AddTie { tie }).await.map_err(unavailable)
    }
}
