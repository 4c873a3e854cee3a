//! Builds `status.members`, which lists each node with its state in Kubernetes and in the cluster.

use std::collections::BTreeSet;

use flin_crds::{BootstrapPhase, FlinClusterStatus, MemberStatus, names};
use flin_proto::admin::Member;
use flin_proto::admin::member::State;

use super::defects;
use crate::observe::{Observed, Pod};
use crate::plan::DesiredState;
use crate::units::{replicas, saturating_i32};
use crate::validate::ValidatedCluster;

/// Returns an entry for each desired node and for each member that is being removed.
pub(super) fn members(
    prior: Option<&FlinClusterStatus>,
    cluster: &ValidatedCluster,
    state: &DesiredState,
    observed: &Observed,
) -> Vec<MemberStatus> {
    let report = observed.report.as_ref();
    // A replaced member has the same name as its replacement, so show only the replacement.
    let reported: Vec<&Member> = report
        .iter()
        .flat_map(|report| &report.members)
        .filter(|member| member.state() != State::Replaced)
        .collect();

    let is_forming = state.bootstrap.phase == BootstrapPhase::Forming;
    let recorded_id = |name: &str| {
        let status = prior.and_then(|prior| prior.members.iter().find(|entry| entry.name == name));
        let first = state.bootstrap.members.iter().find(|member| member.name == name);
        status.and_then(|member| member.node_id).or(first.map(|member| member.node_id))
    };

    let mut nodes: BTreeSet<(u32, String)> = (0..state.scale.replicas)
        .map(|ordinal| (ordinal, names::pod(&cluster.name, ordinal)))
        .collect();
    nodes.extend(reported.iter().map(|member| {
        let ordinal = names::pod_ordinal(&cluster.name, &member.name).unwrap_or(u32::MAX);
        (ordinal, member.name.clone())
    }));

    let member_status = |name: String| {
        let pod = observed.pods.iter().find(|pod| pod.name == name);
        let member = reported.iter().copied().find(|member| member.name == name);
        let is_known = report.is_some() && !is_forming;
        let id = member.and_then(|member| i64::try_from(member.node_id).ok());
        MemberStatus {
            node_id: id.or_else(|| recorded_id(&name).filter(|_| !is_known)),
            ready: pod.is_some_and(|pod| pod.ready),
            alive: member.is_some_and(|member| member.alive),
            replicas: member.map_or(0, |member| saturating_i32(member.replicas)),
            leaders: member.map_or(0, |member| saturating_i32(member.leaders)),
            external_address: state.advertisements.addresses.get(&name).cloned(),
            message: message(pod, member),
            name,
        }
    };
    nodes.into_iter().map(|(_, name)| member_status(name)).collect()
}

fn message(pod: Option<&Pod>, member: Option<&Member>) -> Option<String> {
    let Some(pod) = pod else { return Some("its pod does not exist".to_owned()) };
    pod.problem().map(str::to_owned).or_else(|| {
        let member = member?;
        match member.state() {
            State::Draining => {
                Some(format!("it is being drained, {} left", replicas(member.holds.into(), 0)))
            }
            State::Lost => Some("its replicas are being created on other nodes".to_owned()),
            State::Serving | State::Replaced => defects::describe(member.defects.iter()),
        }
    })
}
