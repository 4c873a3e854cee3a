//! Surveys the replicas on a node's disk in preparation for a recovery.

use std::collections::BTreeMap;

use flin_data::Malformed;
use flin_data::keys::GroupState;
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::{ClusterState, Sighting};
use flin_proto::peer::{Sighting as WireSighting, SurveyResponse};
use flin_storage::engine::{Engine, EngineError};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::{GroupRecord, Log, LogError};

use crate::network::encode_state;

/// The reason why a disk could not be surveyed.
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

/// Returns every replica on this node. Replicas without a quorum do not change while the node is
/// running.
///
/// # Errors
/// Fails if the disk cannot currently be read.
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
            // The replica is still waiting for its first snapshot.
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

/// Encodes a survey as a response to a peer.
pub fn encode(seen: BTreeMap<GroupId, Sighting>, state: Option<&ClusterState>) -> SurveyResponse {
    let replicas = seen.into_iter().map(|(group, sighting)| WireSighting {
        group: u32::from(group.0),
        replica: sighting.replica.0,
        state: sighting.state.encode(),
        term: sighting.term.0,
        last: sighting.last.0,
        last_term: sighting.last_term.0,
        leads: sighting.leads,
    });
    SurveyResponse { replicas: replicas.collect(), state: state.map(encode_state) }
}

/// Decodes the survey response from `node`.
pub(super) fn decode(
    node: NodeId,
    answer: SurveyResponse,
) -> Result<(BTreeMap<GroupId, Sighting>, Option<ClusterState>), Malformed> {
    let malformed = |what| Malformed { what, offset: 0 };
    let mut seen = BTreeMap::new();
    for encoded in answer.replicas {
        let group = u16::try_from(encoded.group).map_err(|_| malformed("group"))?;
        let sighting = Sighting {
            node,
            replica: ReplicaId(encoded.replica),
            state: GroupState::decode(encoded.state)?,
            term: Term(encoded.term),
            last: LogIndex(encoded.last),
            last_term: Term(encoded.last_term),
            leads: encoded.leads,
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
        let configuration = Configuration::from_voters([(ReplicaId(4), NodeId(2))]);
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
