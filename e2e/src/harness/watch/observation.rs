//! A single observation of a FlinCluster, which combines its status with measurements.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::harness::flincluster::{condition, summary};
use crate::traffic::results::{ClusterInfo, MemberInfo, ProbeResult};

/// The maximum difference between two nodes' replica counts. A node may hold one replica more or
/// fewer than its share, and the share need not be a whole number.
const REPLICA_SKEW_MAX: u32 = 3;

/// The state of the cluster at one point in time.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observation {
    /// The FlinCluster's generation, spec and status, or null if the object has not been seen yet.
    pub(crate) object: Value,
    /// The number of nodes that the PodDisruptionBudget allows to be disrupted at the same time, or
    /// `None` if there is no budget.
    pub(crate) disruptions: Option<i32>,
    pub(crate) probe: ProbeResult,
}

/// A change of the phases in the status: the new phases, and when they were first seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PhaseChange {
    /// When these phases were first seen, in microseconds since the Unix epoch.
    pub(crate) at_us: u64,
    /// The value of `status.phase`.
    pub(crate) phase: String,
    /// The value of `status.scale.phase`.
    pub(crate) scale: String,
    /// The value of `status.rollout.phase`.
    pub(crate) rollout: String,
}

impl Observation {
    /// Returns the string at a JSON pointer in the object, or an empty string if there is none.
    pub(crate) fn string_at(&self, pointer: &str) -> &str {
        self.object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns `status.scale.phase`.
    pub(crate) fn scale_phase(&self) -> &str {
        self.string_at("/status/scale/phase")
    }

    /// Returns `status.rollout.phase`.
    pub(crate) fn rollout_phase(&self) -> &str {
        self.string_at("/status/rollout/phase")
    }

    /// Returns the message of a condition.
    pub(crate) fn message(&self, kind: &str) -> &str {
        condition(&self.object, kind)["message"].as_str().unwrap_or_default()
    }

    /// Returns whether a condition has this status.
    pub(crate) fn is(&self, kind: &str, status: &str) -> bool {
        condition(&self.object, kind)["status"] == status
    }

    /// Returns whether the status reflects the current generation of the spec.
    pub(crate) fn is_current(&self) -> bool {
        let observed = &self.object["status"]["observedGeneration"];
        observed.is_i64() && *observed == self.object["metadata"]["generation"]
    }

    /// Returns the cluster state as reported by the nodes.
    pub(crate) fn cluster(&self) -> Option<&ClusterInfo> {
        self.probe.cluster.as_ref()
    }

    /// Returns whether any replicas are currently being moved.
    pub(crate) fn is_moving(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.moving > 0)
    }

    /// Returns whether the cluster has reached its desired state: it has `nodes` nodes, all of them
    /// are ready and balanced, nothing is in progress, and the status reflects all this.
    pub(crate) fn is_settled(&self, nodes: u32) -> bool {
        let status = &self.object["status"];
        let is_reported = self.is_current()
            && status["phase"] == "Running"
            && [self.scale_phase(), self.rollout_phase()].iter().all(|p| ["", "Idle"].contains(p))
            && status["replicas"] == nodes
            && status["readyReplicas"] == nodes
            && self.is("Available", "True")
            && self.is("Progressing", "False")
            && self.is("Degraded", "False")
            && self.is("Rebalancing", "False")
            && self.leading_nodes() >= self.raft_groups().min(nodes.into());

        let is_tied = ["KeysUsedTogether", "SplitForSpace"]
            .contains(&self.string_at("/status/raftGroups/unevenReason"));
        is_reported
            && self.cluster().is_some_and(|cluster| {
                cluster.balanced
                    && cluster.moving == 0
                    && cluster.replicas_left == 0
                    && cluster.under_replicated == 0
                    && [&cluster.members, &self.shown_members(cluster)].iter().all(|members| {
                        members.len() == nodes as usize && (is_tied || is_evenly_balanced(members))
                    })
            })
    }

    /// Returns the number of Raft groups in the status, or 0 if the operator is too old to report
    /// it.
    pub(crate) fn raft_groups(&self) -> u64 {
        self.object["status"]["raftGroups"]["count"].as_u64().unwrap_or(0)
    }

    fn leading_nodes(&self) -> u64 {
        let members = self.object["status"]["members"].as_array().into_iter().flatten();
        members.filter(|member| member["leaders"].as_u64() > Some(0)).count() as u64
    }

    /// Returns the members and replica counts from the status, combined with the zones reported in
    /// `cluster`. The result is empty if any member is missing from `cluster`.
    fn shown_members(&self, cluster: &ClusterInfo) -> Vec<MemberInfo> {
        let member = |shown: &Value| {
            let reported = cluster.members.iter().find(|member| shown["name"] == member.name)?;
            let replicas = u32::try_from(shown["replicas"].as_u64()?).ok()?;
            Some(MemberInfo { replicas, ..reported.clone() })
        };
        let shown = self.object["status"]["members"].as_array().into_iter().flatten();
        shown.map(member).collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns whether any replicas are being moved or still have to be moved.
    pub(super) fn has_pending_moves(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.moving > 0 || cluster.replicas_left > 0)
    }

    /// Returns the members in the status that should be healthy but are not in `ready`. A member
    /// should be healthy if its ordinal is below the requested node count and it has finished
    /// joining.
    pub(super) fn missed(&self, ready: &BTreeSet<&str>) -> Vec<&str> {
        let names = |pointer: &str| self.object.pointer(pointer).and_then(Value::as_array);
        let joining: Vec<_> = names("/status/scale/joining").into_iter().flatten().collect();
        let members = names("/status/members").into_iter().flatten();
        let wanted = self.object["spec"]["replicas"].as_u64().unwrap_or_default();
        let should_be = |name: &&str| {
            let ordinal = name.rsplit('-').next().and_then(|ordinal| ordinal.parse::<u64>().ok());
            ordinal.is_some_and(|ordinal| ordinal < wanted)
                && joining.iter().all(|newcomer| **newcomer != **name)
                && !ready.contains(*name)
        };
        members.filter_map(|member| member["name"].as_str()).filter(should_be).collect()
    }

    /// Summarizes the observation in a few lines.
    pub(crate) fn summary(&self) -> String {
        format!(
            "{}; {}; scale {}, rollout {}\n  measured: {}",
            summary(&self.object),
            self.disruptions
                .map_or("no budget".to_owned(), |max| format!("{max} may be disrupted")),
            self.object["status"]["scale"],
            self.object["status"]["rollout"],
            self.probe.summary()
        )
    }
}

/// Returns whether nodes in equally sized zones hold about the same number of replicas. A node in a
/// smaller zone may hold more.
fn is_evenly_balanced(members: &[MemberInfo]) -> bool {
    let zone_size =
        |one: &MemberInfo| members.iter().filter(|member| member.zone == one.zone).count();
    let is_fair = |one: &MemberInfo, other: &MemberInfo| {
        one.replicas <= other.replicas + REPLICA_SKEW_MAX || zone_size(one) < zone_size(other)
    };
    members.iter().all(|one| members.iter().all(|other| is_fair(one, other)))
}

impl PhaseChange {
    /// Extracts the phases from an object.
    pub(super) fn of(at_us: u64, object: &Value) -> Self {
        let word = |pointer: &str| {
            object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        Self {
            at_us,
            phase: word("/status/phase"),
            scale: word("/status/scale/phase"),
            rollout: word("/status/rollout/phase"),
        }
    }

    /// Returns whether both values have the same phases.
    pub(super) fn has_same_phases(&self, other: &Self) -> bool {
        (&self.phase, &self.scale, &self.rollout) == (&other.phase, &other.scale, &other.rollout)
    }

    /// Returns whether `all` contains these scale phases in this order.
    pub(crate) fn has_scale_phases(all: &[Self], phases: &[&str]) -> bool {
        let mut changes = all.iter();
        phases.iter().all(|phase| changes.any(|change| change.scale == *phase))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn phases(scale: &[&str]) -> Vec<PhaseChange> {
        let of = |phase: &&str| PhaseChange::of(0, &json!({"status": {"scale": {"phase": phase}}}));
        scale.iter().map(of).collect()
    }

    #[test]
    fn scaling_phases_are_found_in_order() {
        let all = phases(&["Idle", "Joining", "Rebalancing", "Idle"]);
        assert!(PhaseChange::has_scale_phases(&all, &["Joining", "Rebalancing"]));
        assert!(!PhaseChange::has_scale_phases(&all, &["Rebalancing", "Joining"]));
        assert!(!PhaseChange::has_scale_phases(&all, &["Draining"]));
    }

    #[test]
    fn only_nodes_in_smaller_zones_may_hold_more_replicas() {
        let are_even = |replicas: [u32; 3]| {
            let member = |(zone, replicas): (&str, u32)| MemberInfo {
                zone: zone.to_owned(),
                replicas,
                ..MemberInfo::default()
            };
            is_evenly_balanced(
                &["a", "a", "b"].into_iter().zip(replicas).map(member).collect::<Vec<_>>(),
            )
        };
        assert_eq!([[31, 33, 64], [20, 44, 64], [48, 48, 32]].map(are_even), [true, false, false]);
    }

    fn settled() -> Observation {
        let condition = |kind, status| json!({"type": kind, "status": status});
        let member = |leaders| json!({"name": "a", "replicas": 8, "leaders": leaders});
        let object = json!({
            "metadata": {"generation": 2},
            "status": {
                "observedGeneration": 2, "phase": "Running", "replicas": 3, "readyReplicas": 3,
                "scale": {"phase": "Idle"}, "raftGroups": {"count": 3},
                "conditions": [
                    condition("Available", "True"), condition("Progressing", "False"),
                    condition("Degraded", "False"), condition("Rebalancing", "False"),
                ],
                "members": [member(3), member(3), member(2)],
            },
        });
        let members = vec![MemberInfo { name: "a".to_owned(), ..MemberInfo::default() }; 3];
        let cluster = ClusterInfo { balanced: true, members, ..ClusterInfo::default() };
        let probe = ProbeResult { cluster: Some(cluster), ..ProbeResult::default() };
        Observation { object, probe, ..Observation::default() }
    }

    #[test]
    fn cluster_is_settled_when_status_and_measurements_agree() {
        assert!(settled().is_settled(3));
        assert!(!settled().is_settled(4));
        for (pointer, value) in [
            ("/metadata/generation", json!(3)),
            ("/status/phase", json!("Scaling")),
            ("/status/scale/phase", json!("Removing")),
            ("/status/members/2/leaders", json!(0)),
            ("/status/members/2/replicas", json!(12)),
            ("/status/conditions/1/status", json!("True")),
            ("/status/conditions/3/status", json!("True")),
        ] {
            let mut observation = settled();
            *observation.object.pointer_mut(pointer).expect("it is there") = value;
            assert!(!observation.is_settled(3), "{pointer}");
        }
        let mut observation = settled();
        observation.probe.cluster.as_mut().expect("it is there").replicas_left = 1;
        assert!(!observation.is_settled(3));
    }
}
