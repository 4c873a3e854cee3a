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
/// A cluster below [`FeatureLevel::OLDEST_SERVED`] is raised to exactly that level, even if its
/// members run different versions. The last release supports that level, so the nodes can still be
/// downgraded afterwards.
///
/// # Errors
/// Returns [`NotUpgraded`] if a member is not responding, or if its version is too old for the
/// level.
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

    let mut level = FeatureLevel::OLDEST_SERVED;
    if state.allows(level) {
        level = builds.iter().map(|(build, _)| build.feature_level).fold(level, Ord::max);
    }
    if let Some((build, name)) = builds.into_iter().find(|(build, _)| build.feature_level < level) {
        return Err(NotUpgraded::Older { name: name.clone(), version: build.version });
    }

    let members = members.map(|(node, _)| *node).collect();
    Ok((level > state.feature_level).then_some(FeatureLevelRaise { level, members }))
}

/// The error for a node whose version is older than the last release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} runs a version before {release}, and a rolling upgrade to this version begins at \
     {release}. Upgrade all nodes to {release} and run `flin cluster finalize` first. Or stop all \
     nodes, and start them all with this version",
    release = FeatureLevel::OLDEST_SERVED.version().unwrap_or_default()
)]
pub struct UnsupportedUpgrade {
    /// The node's name.
    pub name: String,
}

/// Checks that every live member supports [`FeatureLevel::OLDEST_SERVED`].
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
            && build.feature_level < FeatureLevel::OLDEST_SERVED
        {
            return Err(UnsupportedUpgrade { name: member.name.clone() });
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

    fn state(level: u32) -> ClusterState {
        let members = (1..=3).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:1"),
            client_address: format!("n{id}:2"),
            zone: String::new(),
        });
        let cluster_id = ClusterId(7);
        let members = members.collect();
        let genesis = Genesis { cluster_id, partitions: 1, replication_factor: 3, members };
        ClusterState { feature_level: FeatureLevel(level), ..genesis.begin().unwrap() }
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

    fn decide(state: &ClusterState, levels: &[u32]) -> Result<Option<u32>, String> {
        match next_raise(&view_with_levels(levels), state, NOW_MS) {
            Ok(raise) => Ok(raise.map(|raise| raise.level.0)),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn upgrade_that_skips_the_last_release_is_rejected_with_both_remedies() {
        let message = "n3 runs a version before 0.5.0, and a rolling upgrade to this version \
                       begins at 0.5.0. Upgrade all nodes to 0.5.0 and run `flin cluster finalize` \
                       first. Or stop all nodes, and start them all with this version";
        for level in [0, 2, 3, 4] {
            let checked = check_versions(&view_with_levels(&[6, 5, level]), &state(1), NOW_MS);
            assert_eq!(checked.unwrap_err().to_string(), message);
        }
        assert_eq!(check_versions(&view_with_levels(&[6, 5, 5]), &state(3), NOW_MS), Ok(()));
    }

    #[test]
    fn stopped_old_member_does_not_block_the_upgrade() {
        assert_eq!(check_versions(&view_with_levels(&[6, 6, 4]), &state(3), 2 * NOW_MS), Ok(()));
    }

    #[test]
    fn older_cluster_is_raised_to_the_level_of_the_last_release_and_no_further() {
        for level in 1..5 {
            for supported in [[6, 5, 5], [6, 6, 6], [7, 7, 7]] {
                assert_eq!(decide(&state(level), &supported), Ok(Some(5)), "{supported:?}");
            }
        }
    }

    #[test]
    fn level_rises_once_every_member_supports_it() {
        let raise = next_raise(&view_with_levels(&[6, 6, 6]), &state(5), NOW_MS).unwrap();
        let members = [1, 2, 3].map(NodeId).into();
        assert_eq!(raise, Some(FeatureLevelRaise { level: FeatureLevel(6), members }));

        assert_eq!(decide(&state(5), &[5, 5, 5]), Ok(None));
        assert_eq!(decide(&state(6), &[6, 6, 6]), Ok(None));
    }

    #[test]
    fn outdated_or_unresponsive_members_are_reported() {
        let older = |version| {
            Err(format!("n2 runs Flin {version}, which is older than others; upgrade it first"))
        };
        assert_eq!(decide(&state(5), &[6, 5, 6]), older("0.5.0"));
        assert_eq!(decide(&state(3), &[6, 4, 6]), older("0.4.0"));

        let mut state = state(5);
        let silent = "n3 does not respond; bring it back, or remove it from the cluster";
        assert_eq!(decide(&state, &[6, 6]), Err(silent.to_owned()));

        // A replaced member never comes back, so it is ignored.
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Replaced;
        assert_eq!(decide(&state, &[6, 6]), Ok(Some(6)));
    }
}
