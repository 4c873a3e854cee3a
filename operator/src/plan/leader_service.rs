//! Plans where the Service of `spec.service.leader` leads. Every node serves all requests, so a
//! node that no longer leads costs only forwarding. A node that is down would cost all requests.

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
    /// All ready pods, because no leader is known that stays in service.
    AllPods,
}

/// Plans the selection; `None` if the cluster has no such Service. A paused cluster neither gets
/// nor loses it, but its selection is kept up.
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
    // Among equals the selected pod stays.
    let leader = members
        .filter(stays_in_service)
        .filter(|member| member.leaders > 0)
        .max_by_key(|member| (member.leaders, selected == Some(&member.name)));
    Some(leader.map_or(LeaderSelection::AllPods, |it| LeaderSelection::Pod(it.name.clone())))
}
