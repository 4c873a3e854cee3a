//! Surveys the replicas on a node's disk, for a recovery.

use std::collections::BTreeMap;

use flin_data::Malformed;
use flin_data::keys::GroupState;
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::{ClusterState, Sighting};
use flin_proto::peer::{Sighting as WireSighting, SurveyResponse};
use flin_storage::engine::{Engine, EngineError};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::{GroupRecord, Log, LogError};

use crate::network::wire_state;

/// Why a disk cannot be surveyed.
#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    /// The engine failed.
    #[error("read the state")]
    Engine(#[from] EngineError),
    /// The log failed.
    #[error("read the log")]
    Log(#[from] LogError),
    /// A replica has a log but no state yet.
    #[error("a snapshot of group {0} is being installed; try again in a moment")]
    Installing(GroupId),
}

/// Every replica on this node. Those without a quorum do not change while the node runs.
///
/// # Errors
/// The disk cannot be read now.
pub fn replicas(
    engine: &dyn Engine,
    log: &dyn Log,
    cluster_view: &ClusterView,
) -> Result<BTreeMap<GroupId, Sighting>, SurveyError> {
    let mut seen = BTreeMap::new();
    for (group, record) in log.groups() {
        let GroupRecord::Hosted(replica) = record else { continue };
        let last = log.last_index(group);
        let state = match GroupState::load(engine, group)? {
            Some(state) => state,
            // It waits for its first snapshot.
            None if last == LogIndex(0) => continue,
            None => return Err(SurveyError::Installing(group)),
        };
        let sighting = Sighting {
            node: cluster_view.node(),
            replica,
            state,
            term: log.hard_state(group).term,
            last,
            last_term: log.term(group, last)?,
            leads: cluster_view.leadership(group).leader == Some(cluster_view.node()),
        };
        seen.insert(group, sighting);
    }
    Ok(seen)
}

/// The answer to a peer.
pub fn encode(seen: BTreeMap<GroupId, Sighting>, state: Option<&ClusterState>) -> SurveyResponse {
    let replicas = seen.into_iter().map(|(group, one)| WireSighting {
        group: u32::from(group.0),
        replica: one.replica.0,
        state: one.state.encode(),
        term: one.term.0,
        last: one.last.0,
        last_term: one.last_term.0,
        leads: one.leads,
    });
    SurveyResponse { replicas: replicas.collect(), state: state.map(wire_state) }
}

/// Decodes the answer of `node`.
pub(super) fn decode(
    node: NodeId,
    answer: SurveyResponse,
) -> Result<(BTreeMap<GroupId, Sighting>, Option<ClusterState>), Malformed> {
    let malformed = |what| Malformed { what, offset: 0 };
    let mut seen = BTreeMap::new();
    for one in answer.replicas {
        let group = u16::try_from(one.group).map_err(|_| malformed("group"))?;
        let sighting = Sighting {
            node,
            replica: ReplicaId(one.replica),
            state: GroupState::decode(one.state)?,
            term: Term(one.term),
            last: LogIndex(one.last),
            last_term: Term(one.last_term),
            leads: one.leads,
        };
        seen.insert(GroupId(group), sighting);
    }
    let state = answer.state.map(|state| ClusterState::from_json(&state.json)).transpose();
    Ok((seen, state.map_err(|_| malformed("state of the cluster"))?))
}

#[cfg(test)]
mod tests {
    use flin_storage::membership::Configuration;

    use super::*;

    #[test]
    fn survey_survives_encoding() {
        let configuration = Configuration::of_voters([(ReplicaId(4), NodeId(2))]);
        let sighting = Sighting {
            node: NodeId(2),
            replica: ReplicaId(4),
            state: GroupState::initial(configuration),
            term: Term(9),
            last: LogIndex(70),
            last_term: Term(8),
            leads: true,
        };
        let seen = BTreeMap::from([(GroupId(3), sighting)]);
        let answer = encode(seen.clone(), None);
        assert_eq!(decode(NodeId(2), answer.clone()), Ok((seen, None)));
        let mut broken = answer;
        broken.replicas[0].state = broken.replicas[0].state.slice(1..);
        assert!(decode(NodeId(2), broken).is_err());
    }
}
