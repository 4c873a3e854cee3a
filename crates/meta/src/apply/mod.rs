//! Applies changes to the cluster state.

pub(crate) mod groups;
mod handovers;
mod invariants;
mod loss;
mod members;
mod moves;
mod settings;
mod users;
mod workload;

use flin_storage::mutant::{Bug, is_active};

use crate::apply::members::Description;
use crate::{Change, ClusterState, Rejected};
use flin_data::command::{Committed, Content};
use flin_data::keys::GroupState;
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::{ClusterId, FeatureLevel, GroupId};

/// Applies a sequence of committed meta group entries to `state` and `cluster`, and adds the edits
/// that persist both atomically to `out`. Returns one result per entry, which is `Ok` for entries
/// that contain no change.
///
/// The entries must follow [`GroupState::applied`] without a gap.
pub fn apply_cluster(
    state: &mut GroupState,
    cluster: &mut Option<ClusterState>,
    entries: &[Committed<Change>],
    out: &mut WriteBatch,
) -> Vec<Result<()>> {
    let revision = cluster.as_ref().map(|cluster| cluster.revision);
    let apply = |entry: &Committed<Change>| {
        state.applied = entry.index;
        state.applied_term = entry.term;
        match &entry.content {
            Content::Nothing => {}
            Content::Command(change) => apply_change(cluster, change)?,
            Content::Configuration(configuration) => state.configuration.clone_from(configuration),
        }
        Ok(())
    };
    let results = entries.iter().map(apply).collect();

    state.save(GroupId::META, out);
    if let Some(cluster) = cluster.as_ref().filter(|updated| Some(updated.revision) != revision) {
        let mut json = cluster.to_json();
        if is_active(Bug::StoreFieldEarly) {
            json.splice(1..1, *br#""early":true,"#);
        }
        out.edits.push(Edit::Put { key: ClusterState::key(), value: json.into() });
    }
    results
}

/// Applies one change in full, or rejects it without any effect.
pub(super) fn apply_change(cluster: &mut Option<ClusterState>, change: &Change) -> Result<()> {
    if let Change::Form { genesis, feature_level, founding_nonce } = change {
        let begun = genesis.begin_at(feature_level.unwrap_or(FeatureLevel::FIRST))?;
        return form(cluster, ClusterState { founding_nonce: *founding_nonce, ..begun });
    }
    let cluster = cluster.as_mut().ok_or(Rejected::NotBegun)?;
    let before = cfg!(debug_assertions).then(|| cluster.clone());

    let result = apply_to(cluster, change);
    if result == Ok(Effect::Changed) {
        cluster.revision += 1;
    }

    if let Some(before) = before {
        invariants::assert_kept(&before, change, cluster);
    }
    result.map(drop)
}

/// The result of a change or of one of its checks.
type Result<T = Effect> = std::result::Result<T, Rejected>;

/// The effect of an accepted change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// The state is unchanged, for example because the change was a repeat.
    Nothing,
    /// The state has changed.
    Changed,
}

/// Stores `value` in `place`, and returns whether that changed anything.
fn set<T: PartialEq>(place: &mut T, value: T) -> Effect {
    if *place == value {
        return Effect::Nothing;
    }
    *place = value;
    Effect::Changed
}

/// Applies a change to an existing cluster. Every change is validated before it modifies anything.
fn apply_to(cluster: &mut ClusterState, change: &Change) -> Result {
    // Changes of feature level 2 are exempt from this check, because one of them is the change that
    // raises the level, and logs of level 1 contain them.
    let needed = change.feature_level();
    let actual = cluster.feature_level;
    if needed >= FeatureLevel::THIRD && actual < needed {
        return Err(Rejected::LevelTooLow { needed, actual });
    }

    match change {
        Change::Form { genesis, .. } => Err(Rejected::BegunOtherwise(genesis.cluster_id)),
        Change::ConfirmFormed { cluster_id } => confirm_formed(cluster, *cluster_id),
        Change::DescribeMember { node, peer_address, client_address, zone } => {
            members::describe(cluster, *node, &Description { peer_address, client_address, zone })
        }
        Change::Join { nonce, name, peer_address, client_address, zone, feature_level } => {
            let described = Description { peer_address, client_address, zone };
            settings::check_feature_level(cluster, feature_level.unwrap_or(FeatureLevel::FIRST))?;
            members::join(cluster, nonce, name, &described)
        }
        Change::SetDraining { nodes } => members::set_draining(cluster, nodes),
        Change::UpdateDraining { drain, undo } => members::update_draining(cluster, drain, undo),
        Change::SetLost { node, lost } => members::set_lost(cluster, *node, *lost),
        Change::AcceptLoss { gone, empty } => loss::accept(cluster, gone, empty),
        Change::RemoveMember { node } => members::remove(cluster, *node),
        Change::StartMoves { based_on, moves } => moves::start(cluster, *based_on, moves),
        Change::UndoMove { group, job } => Ok(moves::undo(cluster, *group, *job)),
        Change::FinishMove { group, job, undone, bytes, as_of } => {
            Ok(moves::finish(cluster, *group, *job, *undone, *bytes, *as_of))
        }
        Change::AdoptVoters { group, voters, as_of } => {
            moves::adopt_voters(cluster, *group, voters, *as_of)
        }
        Change::PreferLeaders { based_on, leaders } => {
            moves::prefer_leaders(cluster, *based_on, leaders)
        }
        Change::SetReplicationFactor { replication_factor } => {
            settings::set_replication_factor(cluster, *replication_factor)
        }
        Change::SetRebalance { settings } => settings::set_rebalance(cluster, *settings),
        Change::UpdateRebalance { update } => {
            settings::set_rebalance(cluster, update.applied_to(cluster.rebalance))
        }
        Change::SetUser { name, expected, user } => {
            users::set(cluster, name, expected.as_ref(), user.as_ref())
        }
        Change::SetFeatureLevel { level, prepared } => {
            settings::set_feature_level(cluster, *level, prepared)
        }
        Change::StartHandovers { based_on, handovers } => {
            handovers::start(cluster, *based_on, handovers)
        }
        Change::FinishHandover { id, taken } => Ok(handovers::finish(cluster, *id, *taken)),
        Change::SetRaftGroups { count } => settings::set_raft_groups(cluster, *count),
        Change::SetBackupId { id } => Ok(set(&mut cluster.backup_id, Some(*id))),
        Change::SetKeyFamilies { families, is_standby } => {
            settings::set_key_families(cluster, families, *is_standby)
        }
        Change::ConfirmKeyFamilies { families } => {
            Ok(settings::confirm_key_families(cluster, families))
        }
        Change::SetWorkload { based_on, workload } => {
            workload::replace(cluster, *based_on, workload)
        }
        Change::AddTie { tie } => workload::add_tie(cluster, tie),
    }
}

fn form(cluster: &mut Option<ClusterState>, begun: ClusterState) -> Result<()> {
    match cluster {
        Some(existing) if evolved_from(existing, &begun) => Ok(()),
        Some(existing) => Err(Rejected::BegunOtherwise(existing.cluster_id)),
        None => {
            *cluster = Some(begun);
            Ok(())
        }
    }
}

fn confirm_formed(cluster: &mut ClusterState, meant: ClusterId) -> Result {
    if cluster.cluster_id != meant {
        return Err(Rejected::OtherCluster { expected: meant, actual: cluster.cluster_id });
    }
    Ok(set(&mut cluster.formed, true))
}

/// Returns whether the `existing` state could have evolved from `begun`. Repeating a `Form` change
/// is not an error, even if addresses have changed since.
fn evolved_from(existing: &ClusterState, begun: &ClusterState) -> bool {
    existing.cluster_id == begun.cluster_id
        && existing.partitions == begun.partitions
        && begun.members.iter().all(|(node, member)| {
            existing.members.get(node).is_none_or(|current| current.name == member.name)
        })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::genesis::tests::genesis;
    use flin_storage::ids::{LogIndex, NodeId, Term};
    use flin_storage::membership::Configuration;

    /// Returns a formed cluster with the given number of members, at revision 1 and feature level
    /// 1. Each partition has a group of its own.
    pub fn begun(partitions: u16, replication_factor: u8, members: usize) -> ClusterState {
        let genesis = genesis(partitions, replication_factor, &vec![""; members]);
        ClusterState { formed: true, ..genesis.begin_at(FeatureLevel::FIRST).expect("valid") }
    }

    /// Applies `change` and returns whether it had an effect. Checks that the revision increases by
    /// one if it did, and stays the same otherwise.
    pub fn run(cluster: &mut ClusterState, change: Change) -> Result<bool> {
        let before = cluster.clone();
        let mut after = Some(before.clone());
        let result = apply_change(&mut after, &change);
        *cluster = after.expect("begun");

        let effective = *cluster != before;
        assert_eq!(cluster.revision, before.revision + u64::from(effective), "{change:?}");
        assert_eq!(ClusterState::from_json(&cluster.to_json()).expect("parses"), *cluster);
        assert_eq!(Change::decode(&change.encode()), Ok(change));
        assert!(result.is_ok() || !effective);
        result.map(|()| effective)
    }

    /// Returns the message with which `change` is rejected.
    pub fn refused(cluster: &mut ClusterState, change: Change) -> String {
        run(cluster, change).expect_err("refused").to_string()
    }

    fn apply_as_entry(cluster: &mut Option<ClusterState>, change: Change) -> Result<()> {
        let mut state = GroupState::initial(Configuration::default());
        let entry =
            Committed { index: LogIndex(6), term: Term(6), content: Content::Command(change) };
        let mut results = apply_cluster(&mut state, cluster, &[entry], &mut WriteBatch::default());
        assert_eq!(state.applied, LogIndex(6));
        results.remove(0)
    }

    fn form() -> Change {
        form_with_nonce(1)
    }

    fn form_with_nonce(founding_nonce: u64) -> Change {
        let feature_level = Some(FeatureLevel::NEWEST);
        Change::Form { genesis: genesis(8, 3, &[""; 3]), feature_level, founding_nonce }
    }

    #[test]
    fn first_founding_nonce_stays_if_another_leader_repeats_the_founding() {
        let mut cluster = None;
        assert_eq!(apply_as_entry(&mut cluster, form_with_nonce(5)), Ok(()));
        assert_eq!(apply_as_entry(&mut cluster, form_with_nonce(6)), Ok(()));
        assert_eq!(cluster.unwrap().founding_nonce, 5);
    }

    #[test]
    fn repeated_identical_form_is_a_no_op_and_a_different_one_is_rejected() {
        let mut cluster = None;
        assert_eq!(apply_as_entry(&mut cluster, form()), Ok(()));
        let first = cluster.clone();
        assert_eq!(apply_as_entry(&mut cluster, form()), Ok(()));
        assert_eq!(cluster, first);

        let mut other = genesis(8, 3, &[""; 3]);
        other.cluster_id = ClusterId(7);
        let existing = ClusterId(0xC0FFEE);
        let rejected = Err(Rejected::BegunOtherwise(existing));
        let other = Change::Form { genesis: other, feature_level: None, founding_nonce: 0 };
        assert_eq!(apply_as_entry(&mut cluster, other), rejected);
        assert_eq!(cluster, first);
    }

    #[test]
    fn entry_that_names_no_level_founds_the_cluster_at_level_1() {
        let genesis = serde_json::to_string(&genesis(8, 3, &[""; 3])).unwrap();
        let entry = format!("\x01{{\"form\":{{\"genesis\":{genesis}}}}}");
        let mut cluster = None;
        apply_as_entry(&mut cluster, Change::decode(entry.as_bytes()).unwrap()).unwrap();

        let cluster = cluster.unwrap();
        assert_eq!(cluster.feature_level, FeatureLevel::FIRST);
        assert_eq!(cluster.data_groups().count(), 8);
    }

    #[test]
    fn confirmation_needs_the_right_cluster_id_and_is_idempotent() {
        let mut cluster = None;
        let confirm = |id| Change::ConfirmFormed { cluster_id: ClusterId(id) };
        assert_eq!(apply_as_entry(&mut cluster, confirm(0xC0FFEE)), Err(Rejected::NotBegun));
        apply_as_entry(&mut cluster, form()).expect("forms");
        assert!(matches!(
            apply_as_entry(&mut cluster, confirm(7)),
            Err(Rejected::OtherCluster { .. })
        ));
        apply_as_entry(&mut cluster, confirm(0xC0FFEE)).expect("confirms");
        apply_as_entry(&mut cluster, confirm(0xC0FFEE)).expect("confirms again");
        let cluster = cluster.expect("begun");
        assert!(cluster.formed);
        assert_eq!(cluster.revision, 2);
    }

    #[test]
    fn describe_member_updates_only_known_members() {
        let mut cluster = begun(8, 3, 3);
        let change = |node, address: &str, zone: &str| Change::DescribeMember {
            node: NodeId(node),
            peer_address: address.to_owned(),
            client_address: "c:1".to_owned(),
            zone: zone.to_owned(),
        };
        let unknown = run(&mut cluster, change(9, "a:1", "west"));
        assert_eq!(unknown, Err(Rejected::UnknownMember(NodeId(9))));
        let bad = run(&mut cluster, change(2, "a", "west"));
        assert_eq!(bad, Err(Rejected::BadAddress("a".to_owned())));
        let bad = run(&mut cluster, change(2, "a:1", "far west"));
        assert_eq!(bad, Err(Rejected::BadZone("far west".to_owned())));
        assert_eq!(run(&mut cluster, change(2, "a:1", "west")), Ok(true));
        assert_eq!(run(&mut cluster, change(2, "a:1", "west")), Ok(false));
        let member = &cluster.members[&NodeId(2)];
        assert_eq!((member.peer_address.as_str(), member.zone.as_str()), ("a:1", "west"));
    }

    #[test]
    fn nothing_changes_before_the_cluster_exists() {
        let drain = Change::SetDraining { nodes: [].into() };
        assert_eq!(apply_as_entry(&mut None, drain), Err(Rejected::NotBegun));
    }

    #[test]
    fn the_batch_carries_the_state_only_when_it_changed() {
        let mut state = GroupState::initial(Configuration::default());
        let mut cluster = None;
        let entry = |change| Committed { index: LogIndex(6), term: Term(6), content: change };
        let mut out = WriteBatch::default();
        apply_cluster(&mut state, &mut cluster, &[entry(Content::Command(form()))], &mut out);
        assert_eq!(out.edits.len(), 2);
        let mut out = WriteBatch::default();
        apply_cluster(&mut state, &mut cluster, &[entry(Content::Nothing)], &mut out);
        assert_eq!(out.edits.len(), 1);
    }

    #[test]
    fn changes_and_states_round_trip() {
        let change = form();
        assert_eq!(Change::decode(&change.encode()), Ok(change));
        let state = genesis(8, 3, &["a", "b", "c"]).begin().expect("valid");
        assert_eq!(ClusterState::from_json(&state.to_json()).expect("parses"), state);
    }

    #[test]
    fn an_unknown_change_is_malformed() {
        let unknown = br#"{"explode":{"node":1}}"#;
        let with_version = |version| [&[version][..], unknown].concat();
        assert!(Change::decode(&with_version(1)).is_err());
        assert!(Change::decode(&with_version(2)).is_err());
        assert!(Change::decode(b"").is_err());
    }
}
