//! Applies membership changes: joins, address updates, drains, lost members and removals.

use std::collections::BTreeSet;

use flin_storage::mutant::{Bug, is_active};

use crate::apply::{Effect, Result, set};
use crate::genesis::is_address;
use crate::{ClusterState, MEMBERS_MAX, Member, MemberState, Rejected, ScaleUp};
use flin_storage::ids::{FeatureLevel, NodeId};

/// The maximum length of a name or zone in bytes. This is the limit for DNS names, since both are
/// DNS names in Kubernetes.
const NAME_BYTES_MAX: usize = 253;

/// The addresses and the zone of a node.
pub(super) struct Description<'a> {
    pub(super) peer_address: &'a str,
    pub(super) client_address: &'a str,
    pub(super) zone: &'a str,
}

impl Description<'_> {
    fn check(&self) -> Result<()> {
        for address in [self.peer_address, self.client_address] {
            if !is_address(address) {
                return Err(Rejected::BadAddress(address.to_owned()));
            }
        }
        if !self.zone.is_empty() && !is_name(self.zone) {
            return Err(Rejected::BadZone(self.zone.to_owned()));
        }
        Ok(())
    }

    fn member(&self, name: &str, nonce: &str, state: MemberState) -> Member {
        Member {
            name: name.to_owned(),
            peer_address: self.peer_address.to_owned(),
            client_address: self.client_address.to_owned(),
            zone: self.zone.to_owned(),
            nonce: nonce.to_owned(),
            state,
        }
    }
}

/// Updates a member's addresses and zone.
///
/// Two members may temporarily have the same address, for example while they swap addresses. This
/// is safe because the handshake between nodes rejects a connection to the wrong node.
pub(super) fn describe(
    cluster: &mut ClusterState,
    node: NodeId,
    described: &Description,
) -> Result {
    let member = cluster.members.get_mut(&node).ok_or(Rejected::UnknownMember(node))?;
    described.check()?;
    let updated = described.member(&member.name, &member.nonce, member.state);
    Ok(set(member, updated))
}

pub(super) fn join(
    cluster: &mut ClusterState,
    nonce: &str,
    name: &str,
    described: &Description,
) -> Result {
    if !cluster.formed {
        return Err(Rejected::NotFormed);
    }
    if !is_uuid(nonce) {
        return Err(Rejected::BadNonce(nonce.to_owned()));
    }
    if cluster.member_by_nonce(nonce).is_some() {
        return Ok(Effect::Nothing);
    }

    if !is_name(name) {
        return Err(Rejected::BadName(name.to_owned()));
    }
    described.check()?;
    check_addresses_free(cluster, name, described)?;
    if cluster.members.len() >= MEMBERS_MAX {
        return Err(Rejected::TooManyMembers);
    }

    let predecessor = cluster.members.iter().find(|(_, member)| member.name == name);
    let predecessor = predecessor.map(|(node, _)| *node);
    if predecessor.is_none() && cluster.feature_level >= FeatureLevel::FIFTH {
        record_scale_up(cluster);
    }

    let predecessor = predecessor.filter(|_| is_active(Bug::ReuseNodeIds));
    for earlier in cluster.members.values_mut().filter(|member| member.name == name) {
        earlier.state = MemberState::Replaced;
    }
    let node = predecessor.unwrap_or(cluster.next_node_id);
    cluster.next_node_id = cluster.next_node_id.max(NodeId(node.0 + 1));
    cluster.members.insert(node, described.member(name, nonce, MemberState::Serving));
    Ok(Effect::Changed)
}

/// Records a summary of the cluster before a node joins, unless the node is part of a scale-up that
/// is already in progress.
fn record_scale_up(cluster: &mut ClusterState) {
    let is_spreading = !cluster.jobs.is_empty()
        || !cluster.handovers.is_empty()
        || cluster.serving().any(|node| cluster.holds(node) == 0);

    if cluster.scale_up.is_none() || !is_spreading {
        cluster.scale_up = Some(ScaleUp {
            nodes: cluster.serving().count(),
            first_new_node: cluster.next_node_id,
            peak: cluster.peak(),
        });
    }
}

/// Checks that no other serving member uses the node's addresses. That would be a configuration
/// error, because the new node would be assigned replicas but could never be reached.
fn check_addresses_free(cluster: &ClusterState, name: &str, described: &Description) -> Result<()> {
    let serve = |member: &Member| member.state == MemberState::Serving && member.name != name;
    for (node, member) in cluster.members.iter().filter(|(_, member)| serve(member)) {
        for address in [described.peer_address, described.client_address] {
            if address == member.peer_address || address == member.client_address {
                return Err(Rejected::AddressTaken { address: address.to_owned(), node: *node });
            }
        }
    }
    Ok(())
}

/// Drains exactly the given `nodes`. Lost and replaced members keep their state, because their
/// replicas are moved anyway. A drain can always be cancelled, but an additional member can only be
/// drained if enough serving members remain.
pub(super) fn set_draining(cluster: &mut ClusterState, nodes: &BTreeSet<NodeId>) -> Result {
    check_members_exist(cluster, nodes)?;

    let present = |state| matches!(state, MemberState::Serving | MemberState::Draining);
    let serving =
        cluster.members.iter().filter(|(node, m)| present(m.state) && !nodes.contains(node));
    let serving = serving.count();
    let needed = cluster.replication_factor;
    let starts_drain = nodes.iter().any(|node| cluster.serves(*node));
    if starts_drain && serving < usize::from(needed) {
        return Err(Rejected::TooFewServing { serving, replication_factor: needed });
    }

    let mut effect = Effect::Nothing;
    for (node, member) in cluster.members.iter_mut().filter(|(_, m)| present(m.state)) {
        let drains = nodes.contains(node);
        let state = if drains { MemberState::Draining } else { MemberState::Serving };
        if set(&mut member.state, state) == Effect::Changed {
            effect = Effect::Changed;
        }
    }
    Ok(effect)
}

/// Starts draining the nodes in `drain`, and stops draining the nodes in `undo`. A node that is in
/// both sets is drained.
pub(super) fn update_draining(
    cluster: &mut ClusterState,
    drain: &BTreeSet<NodeId>,
    undo: &BTreeSet<NodeId>,
) -> Result {
    check_members_exist(cluster, undo)?;
    let nodes = cluster.draining_after(drain, undo);
    set_draining(cluster, &nodes)
}

/// Marks a serving member as lost, or a lost member as serving. Draining and replaced members keep
/// their state.
pub(super) fn set_lost(cluster: &mut ClusterState, node: NodeId, lost: bool) -> Result {
    let member = cluster.members.get_mut(&node).ok_or(Rejected::UnknownMember(node))?;
    Ok(match (member.state, lost) {
        (MemberState::Serving, true) => set(&mut member.state, MemberState::Lost),
        (MemberState::Lost, false) => set(&mut member.state, MemberState::Serving),
        _ => Effect::Nothing,
    })
}

pub(super) fn remove(cluster: &mut ClusterState, node: NodeId) -> Result {
    let Some(member) = cluster.members.get(&node) else { return Ok(Effect::Nothing) };
    let replicas = cluster.holds(node);
    if replicas > 0 {
        return Err(Rejected::HoldsReplicas { node, replicas });
    }
    if member.state == MemberState::Serving {
        return Err(Rejected::StillServing(node));
    }

    if member.state == MemberState::Draining {
        cluster.scale_up = None;
    }
    cluster.members.remove(&node);
    Ok(Effect::Changed)
}

/// Checks that all `nodes` are members.
pub(super) fn check_members_exist(cluster: &ClusterState, nodes: &BTreeSet<NodeId>) -> Result<()> {
    let unknown = nodes.iter().find(|node| !cluster.members.contains_key(node));
    unknown.map_or(Ok(()), |node| Err(Rejected::UnknownMember(*node)))
}

/// Returns whether `text` is a valid name or zone. It must not be empty or too long, and must not
/// contain spaces or control characters.
fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && !text.chars().any(|c| c.is_whitespace() || c.is_control())
}

/// Returns whether `text` is a UUID, with 8-4-4-4-12 hexadecimal digits.
fn is_uuid(text: &str) -> bool {
    let digits = |part: &str| part.chars().all(|c| c.is_ascii_hexdigit());
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.split('-').all(digits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tests::{begun, refused, run};
    use crate::{Change, Move, Position};
    use flin_storage::ids::GroupId;

    const NONCE: &str = "6f9619ff-8b86-d011-b42d-00c04fc964ff";
    const OTHER_NONCE: &str = "00000000-0000-0000-0000-000000000001";

    fn join(nonce: &str, name: &str, peer: &str, client: &str, zone: &str) -> Change {
        Change::Join {
            nonce: nonce.to_owned(),
            name: name.to_owned(),
            peer_address: peer.to_owned(),
            client_address: client.to_owned(),
            zone: zone.to_owned(),
            feature_level: None,
        }
    }

    fn draining(nodes: &[u64]) -> Change {
        Change::SetDraining { nodes: nodes.iter().copied().map(NodeId).collect() }
    }

    fn lost(node: u64, lost: bool) -> Change {
        Change::SetLost { node: NodeId(node), lost }
    }

    fn states(cluster: &ClusterState) -> Vec<MemberState> {
        cluster.members.values().map(|member| member.state).collect()
    }

    fn update(drain: &[u64], undo: &[u64]) -> Change {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        Change::UpdateDraining { drain: nodes(drain), undo: nodes(undo) }
    }

    fn five_members_at(feature_level: FeatureLevel) -> ClusterState {
        ClusterState { feature_level, ..begun(8, 3, 5) }
    }

    #[test]
    fn drain_update_leaves_other_members_unchanged() {
        use MemberState::{Draining, Serving};
        let mut cluster = five_members_at(FeatureLevel::FOURTH);
        assert_eq!(run(&mut cluster, update(&[4], &[])), Ok(true));
        assert_eq!(run(&mut cluster, update(&[5], &[])), Ok(true));
        assert_eq!(run(&mut cluster, update(&[5], &[1])), Ok(false));
        assert_eq!(states(&cluster), [Serving, Serving, Serving, Draining, Draining]);
        assert_eq!(run(&mut cluster, update(&[1], &[4])), Ok(true));
        assert_eq!(states(&cluster), [Draining, Serving, Serving, Serving, Draining]);
    }

    #[test]
    fn drain_update_takes_existing_drains_into_account() {
        let mut cluster = five_members_at(FeatureLevel::FOURTH);
        assert_eq!(run(&mut cluster, update(&[4, 5], &[])), Ok(true));
        assert!(refused(&mut cluster, update(&[3], &[])).starts_with("2 nodes would serve"));
    }

    #[test]
    fn drain_update_needs_known_members_and_level_4() {
        let mut cluster = five_members_at(FeatureLevel::FOURTH);
        for change in [update(&[9], &[]), update(&[], &[9])] {
            assert_eq!(refused(&mut cluster, change), "node 9 is no member");
        }
        let message = refused(&mut five_members_at(FeatureLevel::THIRD), update(&[4], &[]));
        assert!(message.contains("level 4"), "{message}");
    }

    #[test]
    fn a_node_that_joins_twice_is_one_member() {
        let mut cluster = begun(8, 3, 3);
        assert_eq!(run(&mut cluster, join(NONCE, "n4", "n4:1", "n4:2", "west")), Ok(true));
        assert_eq!(run(&mut cluster, join(NONCE, "n4", "elsewhere:1", "n4:2", "")), Ok(false));
        assert_eq!(cluster.member_by_nonce(NONCE), Some(NodeId(4)));
        let member = &cluster.members[&NodeId(4)];
        assert_eq!((member.peer_address.as_str(), member.zone.as_str()), ("n4:1", "west"));
        assert_eq!((cluster.next_node_id, cluster.holds(NodeId(4))), (NodeId(5), 0));
    }

    #[test]
    fn node_with_an_empty_disk_replaces_the_member_with_the_same_name() {
        let mut cluster = begun(8, 3, 3);
        assert_eq!(run(&mut cluster, join(NONCE, "n2", "n2:6383", "n2:6384", "")), Ok(true));
        use MemberState::{Replaced, Serving};
        assert_eq!(states(&cluster), [Serving, Replaced, Serving, Serving]);
        assert_eq!(run(&mut cluster, join(OTHER_NONCE, "n2", "n2:6383", "n2:6384", "")), Ok(true));
        assert_eq!(states(&cluster), [Serving, Replaced, Serving, Replaced, Serving]);
        assert_eq!(run(&mut cluster, lost(2, false)), Ok(false));
        assert_eq!(run(&mut cluster, draining(&[])), Ok(false));
        assert_eq!(run(&mut cluster, Change::RemoveMember { node: NodeId(4) }), Ok(true));
    }

    #[test]
    fn a_bad_join_is_rejected_with_the_reason() {
        let cases = [
            (join("", "n4", "n4:1", "n4:2", ""), "`` is no nonce"),
            (join("6f9619ff8b86d011b42d00c04fc964ff", "n4", "n4:1", "n4:2", ""), "is no nonce"),
            (join("gf9619ff-8b86-d011-b42d-00c04fc964ff", "n4", "n4:1", "n4:2", ""), "is no nonce"),
            (join(NONCE, "", "n4:1", "n4:2", ""), "`` is no name"),
            (join(NONCE, "n 4", "n4:1", "n4:2", ""), "`n 4` is no name"),
            (join(NONCE, &"n".repeat(254), "n4:1", "n4:2", ""), "is no name"),
            (join(NONCE, "n4", "n4", "n4:2", ""), "`n4` is not an address"),
            (join(NONCE, "n4", "n4:1", "n4:0", ""), "`n4:0` is not an address"),
            (join(NONCE, "n4", "n4:1", "n4:2", "a\nb"), "is no zone"),
            (
                join(NONCE, "n4", "n1:6383", "n4:2", ""),
                "`n1:6383` is the address of node 1 already",
            ),
        ];
        for (change, reason) in cases {
            let message = refused(&mut begun(8, 3, 3), change);
            assert!(message.contains(reason), "{message}, not {reason}");
        }
    }

    #[test]
    fn no_node_joins_before_the_cluster_is_formed() {
        let mut cluster = begun(8, 3, 3);
        cluster.formed = false;
        let change = join(NONCE, "n4", "n4:1", "n4:2", "");
        assert!(refused(&mut cluster, change).contains("is not formed yet"));
    }

    #[test]
    fn exactly_the_named_members_drain() {
        let mut cluster = begun(8, 3, 5);
        use MemberState::{Draining, Serving};
        for (nodes, effective, after) in [
            (&[4, 5][..], true, [Serving, Serving, Serving, Draining, Draining]),
            (&[4, 5], false, [Serving, Serving, Serving, Draining, Draining]),
            (&[5], true, [Serving, Serving, Serving, Serving, Draining]),
            (&[1], true, [Draining, Serving, Serving, Serving, Serving]),
            (&[], true, [Serving; 5]),
        ] {
            assert_eq!(run(&mut cluster, draining(nodes)), Ok(effective), "{nodes:?}");
            assert_eq!(states(&cluster), after, "{nodes:?}");
        }
    }

    #[test]
    fn draining_leaves_at_least_as_many_members_as_the_replication_factor() {
        let mut cluster = begun(8, 3, 4);
        let reason = "2 nodes would serve, and replicationFactor 3 needs as many: it takes 1 more";
        assert!(refused(&mut cluster, draining(&[3, 4])).starts_with(reason));
        assert!(refused(&mut cluster, draining(&[9])).contains("node 9 is no member"));
        run(&mut cluster, lost(1, true)).expect("it serves");
        assert!(refused(&mut cluster, draining(&[2])).starts_with(reason));
    }

    #[test]
    fn a_drain_can_be_reversed_while_too_few_serve() {
        let mut cluster = begun(8, 3, 5);
        run(&mut cluster, draining(&[4, 5])).expect("three remain");
        run(&mut cluster, lost(1, true)).expect("it serves");
        assert_eq!(run(&mut cluster, draining(&[5])), Ok(true));
        assert_eq!(run(&mut cluster, draining(&[])), Ok(true));
    }

    #[test]
    fn only_a_serving_member_can_be_marked_lost_and_recovered() {
        let mut cluster = begun(8, 3, 5);
        run(&mut cluster, draining(&[4])).expect("four remain");
        assert_eq!(run(&mut cluster, lost(4, true)), Ok(false));
        assert_eq!(run(&mut cluster, lost(5, true)), Ok(true));
        assert_eq!(run(&mut cluster, lost(5, true)), Ok(false));
        assert_eq!(run(&mut cluster, draining(&[4, 5])), Ok(false));
        use MemberState::{Draining, Lost, Serving};
        assert_eq!(states(&cluster), [Serving, Serving, Serving, Draining, Lost]);
        assert_eq!(run(&mut cluster, lost(5, false)), Ok(true));
        assert_eq!(run(&mut cluster, lost(5, false)), Ok(false));
        assert!(refused(&mut cluster, lost(9, true)).contains("node 9 is no member"));
    }

    #[test]
    fn only_an_empty_non_serving_member_is_removed() {
        let mut cluster = begun(8, 3, 3);
        let remove = |node| Change::RemoveMember { node: NodeId(node) };
        assert!(refused(&mut cluster, remove(1)).contains("node 1 holds 9 replicas: drain it"));

        run(&mut cluster, join(NONCE, "n4", "n4:1", "n4:2", "")).expect("joins");
        assert!(refused(&mut cluster, remove(4)).contains("node 4 serves: drain it"));

        let moves = vec![Move {
            group: GroupId(1),
            add: Some(NodeId(4)),
            remove: Some(cluster.replicas_of(GroupId(1))[0].replica),
        }];
        let based_on = cluster.revision;
        run(&mut cluster, Change::StartMoves { based_on, moves }).expect("a good move");
        run(&mut cluster, draining(&[4])).expect("three remain");
        assert!(refused(&mut cluster, remove(4)).contains("node 4 holds 1 replicas"));

        let finish = Change::FinishMove {
            group: GroupId(1),
            job: 1,
            undone: true,
            bytes: 0,
            as_of: Position::default(),
        };
        run(&mut cluster, finish).expect("no error");
        assert_eq!(run(&mut cluster, remove(4)), Ok(true));
        assert_eq!(run(&mut cluster, remove(4)), Ok(false));
        assert_eq!(cluster.next_node_id, NodeId(5));
    }
}
