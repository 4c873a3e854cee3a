//! Plans which pod the Service for `spec.service.leader` selects. Every node serves all requests,
//! so selecting a node that has stopped leading only costs a forwarding hop, whereas selecting a
//! node that is down would fail all requests.

use flin_crds::names;
use flin_proto::admin::Member;
use flin_proto::admin::member::State;

use super::input::PlanInput;
use super::maintenance::Maintenance;
use super::rollout::Rollout;

/// The pods that the Service selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderSelection {
    /// The pod with this name.
    Pod(String),
    /// All ready pods, because there is no known leader that will stay in service.
    AllPods,
}

/// Plans the selection, or returns `None` if the cluster has no leader Service. A paused cluster
/// neither gains nor loses the Service, but its selection is still kept up to date.
pub(super) fn plan(
    input: PlanInput<'_>,
    rollout: &Rollout,
    maintenance: &Maintenance,
) -> Option<LeaderSelection> {
    let PlanInput { cluster, observed, .. } = input;
    let service = observed.leader_service.as_ref();
    let is_desired =
        if cluster.spec.paused { service.is_some() } else { cluster.spec.service.leader };
    if !is_desired {
        return None;
    }

    let selected = service
        .and_then(|service| service.spec.as_ref()?.selector.as_ref()?.get(names::LABEL_POD_NAME));
    let stays_in_service = |member: &&Member| {
        let name = Some(member.name.as_str());
        let pod = observed.pods.iter().find(|pod| pod.name == member.name);
        member.alive
            && member.state() == State::Serving
            && pod.is_some_and(|pod| pod.ready && !pod.terminating)
            && rollout.status.current.as_deref() != name
            && maintenance.node.as_deref() != name
    };

    let members = observed.report.iter().flat_map(|report| &report.members);
    // Break ties in favor of the pod that is already selected.
    let leader = members
        .filter(stays_in_service)
        .filter(|member| member.leaders > 0)
        .max_by_key(|member| (member.leaders, selected == Some(&member.name)));
    Some(
        leader.map_or(LeaderSelection::AllPods, |member| LeaderSelection::Pod(member.name.clone())),
    )
}
