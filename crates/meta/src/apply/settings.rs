//! Applies changes to the settings of a running cluster.

use std::collections::BTreeSet;

use crate::apply::{Effect, Result, set};
use crate::genesis::REPLICATION_FACTORS;
use crate::{ClusterState, MOVES_MAX, MemberState, RebalanceSettings, Rejected, legacy};
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{FeatureLevel, NodeId};

pub(super) fn set_replication_factor(cluster: &mut ClusterState, replication_factor: u8) -> Result {
    if !REPLICATION_FACTORS.contains(&replication_factor) {
        return Err(Rejected::BadReplicationFactor(replication_factor));
    }
    if cluster.replication_factor == replication_factor {
        return Ok(Effect::Nothing);
    }
    let serving = cluster.serving().count();
    if serving < usize::from(replication_factor) {
        return Err(Rejected::TooFewServing { serving, replication_factor });
    }
    Ok(set(&mut cluster.replication_factor, replication_factor))
}

pub(super) fn set_rebalance(cluster: &mut ClusterState, settings: RebalanceSettings) -> Result {
    if !(1..=MOVES_MAX).contains(&settings.max_moves) {
        return Err(Rejected::BadMaxMoves(settings.max_moves));
    }
    Ok(set(&mut cluster.rebalance, settings))
}

/// Checks that a node which supports feature level `known` can read the formats that the cluster
/// uses.
pub(super) fn check_feature_level(cluster: &ClusterState, known: FeatureLevel) -> Result<()> {
    let needed = cluster.feature_level;
    if known < needed { Err(Rejected::TooOld { known, needed }) } else { Ok(()) }
}

pub(super) fn set_feature_level(
    cluster: &mut ClusterState,
    level: FeatureLevel,
    prepared: &BTreeSet<NodeId>,
) -> Result {
    let mut members = cluster.members.iter().filter(|(_, m)| m.state != MemberState::Replaced);
    if let Some((node, _)) = members.find(|(node, _)| !prepared.contains(node)) {
        return Err(Rejected::NotPrepared { node: *node, level });
    }

    // The level never decreases, because data written at the higher level would become unreadable.
    let raised = level.max(cluster.feature_level);
    let reaches_third =
        cluster.feature_level < FeatureLevel::THIRD && raised >= FeatureLevel::THIRD;
    if reaches_third && !cluster.formed {
        legacy::replace_groups(cluster);
    }
    Ok(set(&mut cluster.feature_level, raised))
}

pub(super) fn set_raft_groups(cluster: &mut ClusterState, count: Option<u16>) -> Result {
    let partitions = cluster.partitions;
    if let Some(count) = count.filter(|count| !(1..=partitions).contains(count)) {
        return Err(Rejected::BadRaftGroups { count, partitions });
    }
    Ok(set(&mut cluster.raft_groups, count))
}

pub(super) fn set_key_families(
    cluster: &mut ClusterState,
    families: &KeyFamilies,
    is_standby: bool,
) -> Result {
    if cluster.key_families == *families {
        return Ok(Effect::Nothing);
    }
    if cluster.formed && !is_standby {
        return Err(Rejected::FixedKeyFamilies(cluster.key_families.clone()));
    }

    // A forming cluster needs no confirmation. No node serves until it knows that the cluster has
    // formed, and by then it knows these families too.
    cluster.has_unconfirmed_families = cluster.formed;
    Ok(set(&mut cluster.key_families, families.clone()))
}

pub(super) fn confirm_key_families(cluster: &mut ClusterState, families: &KeyFamilies) -> Effect {
    if cluster.key_families != *families {
        return Effect::Nothing;
    }
    set(&mut cluster.has_unconfirmed_families, false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use crate::apply::tests::{begun, refused, run};

    #[test]
    fn key_families_change_only_while_forming_or_in_a_standby() {
        let mut cluster =
            ClusterState { formed: false, feature_level: FeatureLevel::FIFTH, ..begun(8, 1, 1) };
        let set = |text: &str, is_standby| Change::SetKeyFamilies {
            families: text.parse().unwrap(),
            is_standby,
        };
        let confirm = |text: &str| Change::ConfirmKeyFamilies { families: text.parse().unwrap() };

        assert_eq!(run(&mut cluster, set("bull:*:", false)), Ok(true));
        assert!(!cluster.has_unconfirmed_families);

        cluster.formed = true;
        assert_eq!(run(&mut cluster, set("bull:*:", false)), Ok(false));
        let fixed = Rejected::FixedKeyFamilies("bull:*:".parse().unwrap());
        assert_eq!(run(&mut cluster, set("none", false)), Err(fixed));

        assert_eq!(run(&mut cluster, set("none", true)), Ok(true));
        assert_eq!(run(&mut cluster, confirm("bull:*:")), Ok(false));
        assert!(cluster.has_unconfirmed_families);
        assert_eq!(run(&mut cluster, confirm("none")), Ok(true));
        assert!(!cluster.has_unconfirmed_families);
    }

    #[test]
    fn replication_factor_is_1_3_or_5_and_at_most_the_number_of_serving_nodes() {
        let mut cluster = begun(8, 1, 4);
        let set = |replication_factor| Change::SetReplicationFactor { replication_factor };
        assert_eq!(run(&mut cluster, set(3)), Ok(true));
        assert_eq!(run(&mut cluster, set(3)), Ok(false));
        for factor in [0, 2, 4, 7] {
            assert!(refused(&mut cluster, set(factor)).contains("must be 1, 3 or 5"));
        }
        let reason = "4 nodes would serve, and replicationFactor 5 needs as many: it takes 1 more";
        assert!(refused(&mut cluster, set(5)).starts_with(reason));
        assert_eq!(run(&mut cluster, set(1)), Ok(true));
    }

    #[test]
    fn the_feature_level_rises_when_every_member_is_prepared_and_never_falls() {
        let mut cluster = begun(8, 3, 3);
        let raise = |level, prepared: &[u64]| Change::SetFeatureLevel {
            level: FeatureLevel(level),
            prepared: prepared.iter().copied().map(NodeId).collect(),
        };
        let reason = "node 2 is not prepared for feature level 2: try again";
        assert_eq!(refused(&mut cluster, raise(2, &[1, 3])), reason);
        assert_eq!(run(&mut cluster, raise(2, &[1, 2, 3])), Ok(true));
        assert_eq!(run(&mut cluster, raise(2, &[1, 2, 3])), Ok(false));
        assert_eq!(run(&mut cluster, raise(1, &[1, 2, 3])), Ok(false));
        assert_eq!(cluster.feature_level, FeatureLevel(2));
    }

    #[test]
    fn group_count_is_between_1_and_the_partition_count_and_needs_level_3() {
        let mut cluster = begun(8, 3, 3);
        let set = |count| Change::SetRaftGroups { count };
        assert!(refused(&mut cluster, set(Some(2))).contains("finalize the upgrade first"));
        cluster.feature_level = FeatureLevel::THIRD;
        for count in [0, 9] {
            assert!(refused(&mut cluster, set(Some(count))).contains("from 1 to the 8 partitions"));
        }
        assert_eq!(run(&mut cluster, set(Some(8))), Ok(true));
        assert_eq!(run(&mut cluster, set(Some(8))), Ok(false));
        assert_eq!(run(&mut cluster, set(None)), Ok(true));
    }

    #[test]
    fn rebalance_settings_update_leaves_other_settings_unchanged() {
        let mut cluster = ClusterState { feature_level: FeatureLevel::FOURTH, ..begun(8, 1, 1) };
        let update = |paused, max_moves| Change::UpdateRebalance {
            update: crate::RebalanceUpdate { paused, max_moves, ..Default::default() },
        };
        assert_eq!(run(&mut cluster, update(Some(true), None)), Ok(true));
        assert_eq!(run(&mut cluster, update(None, Some(9))), Ok(true));
        assert_eq!(run(&mut cluster, update(None, None)), Ok(false));
        assert!(refused(&mut cluster, update(Some(false), Some(0))).contains("from 1 to 64"));
        let expected = RebalanceSettings { paused: true, max_moves: 9, ..Default::default() };
        assert_eq!(cluster.rebalance, expected);
    }

    #[test]
    fn concurrent_move_limit_is_between_1_and_64() {
        let mut cluster = begun(8, 1, 1);
        let set = |max_moves| Change::SetRebalance {
            settings: RebalanceSettings { max_moves, ..RebalanceSettings::default() },
        };
        assert_eq!(run(&mut cluster, set(4)), Ok(false));
        assert_eq!(run(&mut cluster, set(64)), Ok(true));
        assert_eq!(run(&mut cluster, set(1)), Ok(true));
        for moves in [0, 65] {
            let reason = format!("the moves at a time must be from 1 to 64, not {moves}");
            assert_eq!(refused(&mut cluster, set(moves)), reason);
        }
    }
}
