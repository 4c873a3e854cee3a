//! Decides when the cluster's feature level can be raised, which finalizes an upgrade.
//!
//! Raising the level takes three steps, each of which is safe to repeat. First, [`next_raise`]
//! finds the level that all members support. Next, every member marks its data directory with that
//! level, so that older versions can no longer start on it. Finally, the
//! [change](flin_meta::Change::SetFeatureLevel) is proposed. It is rejected if another node has
//! joined in the meantime.

use std::collections::BTreeSet;

use flin_meta::{ClusterState, MemberState};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;

use crate::routing::cluster_view::ClusterView;

/// A higher feature level that every member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureLevelRaise {
    /// The new feature level.
    pub level: FeatureLevel,
    /// The members, all of which must mark their data directories first.
    pub members: BTreeSet<NodeId>,
}

/// The reason why the feature level cannot be raised yet. The message names the node responsible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotUpgraded {
    /// A member is not responding, so its version is unknown.
    #[error("{0} does not respond; bring it back, or remove it from the cluster")]
    NoResponse(String),
    /// A member runs an older version than some other members.
    #[error("{name} runs Flin {version}, which is older than others; upgrade it first")]
    Older {
        /// The member's name.
        name: String,
        /// The member's version.
        version: String,
    },
}

/// Returns the feature level to which the cluster can be raised, or `None` if it is already at the
/// newest level that its nodes support.
///
/// # Errors
/// Returns [`NotUpgraded`] if the members do not all run the same version, or if a member is not
/// responding.
pub fn next_raise(
    cluster_view: &ClusterView,
    state: &ClusterState,
    now_ms: u64,
) -> Result<Option<FeatureLevelRaise>, NotUpgraded> {
    let members = state.members.iter().filter(|(_, m)| m.state != MemberState::Replaced);
    let mut builds = Vec::new();
    for (node, member) in members.clone() {
        let build = cluster_view.build(*node).filter(|_| cluster_view.is_alive(*node, now_ms));
        let build = build.ok_or_else(|| NotUpgraded::NoResponse(member.name.clone()))?;
        builds.push((build, &member.name));
    }

    let oldest = builds.iter().min_by_key(|(build, _)| build.feature_level);
    let Some((oldest, name)) = oldest else { return Ok(None) };
    let level = oldest.feature_level;
    if builds.iter().any(|(build, _)| build.feature_level > level) {
        let name = (*name).clone();
        let version = oldest.version.clone();
        return Err(NotUpgraded::Older { name, version });
    }

    let members = members.map(|(node, _)| *node).collect();
    Ok((level > state.feature_level).then_some(FeatureLevelRaise { level, members }))
}

/// The error for a member whose version is too old to run in the same cluster as this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} runs Flin {version}, and a rolling upgrade to this version begins at 0.4.0. Start the \
     earlier version here again, and {}",
    upgrade_advice(*level)
)]
pub struct UnsupportedUpgrade {
    /// The member's name.
    pub name: String,
    /// The member's version.
    pub version: String,
    /// The feature level of the cluster.
    pub level: FeatureLevel,
}

/// Returns instructions for upgrading a cluster at `level` whose nodes are too old for a rolling
/// upgrade.
pub fn upgrade_advice(level: FeatureLevel) -> String {
    let steps = if level < FeatureLevel::THIRD {
        "upgrade all nodes to 0.3.0, run `flin cluster finalize`, and then upgrade to 0.4.0"
    } else {
        "upgrade all nodes to 0.4.0 first"
    };
    format!("{steps}. Or stop all nodes, and start them all with this version")
}

/// Checks that every live member supports [`FeatureLevel::OLDEST_PEER`]. An older member cannot run
/// the requests that this node forwards.
///
/// # Errors
/// Returns the first member that is too old.
pub fn check_versions(
    cluster_view: &ClusterView,
    state: &ClusterState,
    now_ms: u64,
) -> Result<(), UnsupportedUpgrade> {
    let members = state.members.iter().filter(|(_, m)| m.state != MemberState::Replaced);
    for (node, member) in members.filter(|(node, _)| cluster_view.is_alive(**node, now_ms)) {
        if let Some(build) = cluster_view.build(*node)
            && build.feature_level < FeatureLevel::OLDEST_PEER
        {
            let name = member.name.clone();
            let level = state.feature_level;
            return Err(UnsupportedUpgrade { name, version: build.version, level });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flin_meta::{Genesis, GenesisMember};
    use flin_proto::peer::LeaderReport;
    use flin_storage::ids::ClusterId;

    use super::*;

    const NOW_MS: u64 = 100_000;

    fn state() -> ClusterState {
        let members = (1..=3).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:1"),
            client_address: format!("n{id}:2"),
            zone: String::new(),
        });
        let cluster_id = ClusterId(7);
        let members = members.collect();
        Genesis { cluster_id, partitions: 1, replication_factor: 3, members }.begin().unwrap()
    }

    /// Returns node 1's view after the nodes have reported these levels. The first release reports
    /// level 0.
    fn view_with_levels(levels: &[u32]) -> Arc<ClusterView> {
        let cluster_view = ClusterView::new(NodeId(1));
        for (node_id, &feature_level) in (1..).zip(levels) {
            let version = FeatureLevel(feature_level).version().unwrap_or_default().to_owned();
            let report = LeaderReport { node_id, version, feature_level, ..Default::default() };
            cluster_view.apply_report(&report, NOW_MS);
        }
        cluster_view
    }

    fn decide(state: &ClusterState, levels: &[u32]) -> Result<Option<FeatureLevelRaise>, String> {
        next_raise(&view_with_levels(levels), state, NOW_MS).map_err(|error| error.to_string())
    }

    /// Checks the versions of nodes that support `levels`, in a cluster at `level`.
    fn check(level: u32, levels: &[u32], now_ms: u64) -> Result<(), String> {
        let mut state = state();
        state.feature_level = FeatureLevel(level);
        check_versions(&view_with_levels(levels), &state, now_ms).map_err(|error| error.to_string())
    }

    #[test]
    fn upgrade_that_skips_0_4_0_is_rejected_with_both_remedies() {
        let message = "n3 runs Flin 0.3.0, and a rolling upgrade to this version begins at 0.4.0. \
                       Start the earlier version here again, and upgrade all nodes to 0.4.0 first. \
                       Or stop all nodes, and start them all with this version";
        assert_eq!(check(3, &[4, 4, 3], NOW_MS), Err(message.to_owned()));
    }

    #[test]
    fn cluster_below_level_3_is_told_to_finalize_0_3_0_first() {
        let message = check(2, &[4, 2, 2], NOW_MS).unwrap_err();
        let steps = "to 0.3.0, run `flin cluster finalize`, and then upgrade to 0.4.0";
        assert!(message.starts_with("n2 runs Flin 0.2.0") && message.contains(steps), "{message}");
    }

    #[test]
    fn upgrade_to_0_4_0_need_not_be_finalized() {
        assert_eq!(check(3, &[4, 4, 4], NOW_MS), Ok(()));
    }

    #[test]
    fn stopped_old_member_does_not_block_the_upgrade() {
        assert_eq!(check(3, &[4, 4, 3], 2 * NOW_MS), Ok(()));
    }

    #[test]
    fn level_rises_once_every_member_supports_it() {
        let mut state = state();
        let members = [1, 2, 3].map(NodeId).into();
        let raise = FeatureLevelRaise { level: FeatureLevel(2), members };
        assert_eq!(decide(&state, &[2, 2, 2]), Ok(Some(raise)));
        assert_eq!(decide(&state, &[0, 0, 0]), Ok(None));
        state.feature_level = FeatureLevel(2);
        assert_eq!(decide(&state, &[2, 2, 2]), Ok(None));
    }

    #[test]
    fn outdated_or_unresponsive_members_are_reported() {
        let mut state = state();
        let older = "n2 runs Flin 0.1.0, which is older than others; upgrade it first";
        assert_eq!(decide(&state, &[2, 0, 2]), Err(older.to_owned()));
        let silent = "n3 does not respond; bring it back, or remove it from the cluster";
        assert_eq!(decide(&state, &[2, 2]), Err(silent.to_owned()));

        // A replaced member never comes back, so it is ignored.
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Replaced;
        assert!(decide(&state, &[2, 2]).unwrap().is_some());
    }
}
