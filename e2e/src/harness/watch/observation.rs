//! One observation of a FlinCluster: its status, and measurements.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::harness::flincluster::{condition, summary};
use crate::traffic::results::{ClusterInfo, MemberInfo, ProbeResult};

/// A node may hold one replica more or fewer than its share, which need not be a whole number.
const REPLICAS_APART_MAX: u32 = 3;

/// The state at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observation {
    /// The FlinCluster: its generation, spec and status. Null before it was seen.
    pub(crate) object: Value,
    /// How many nodes its PodDisruptionBudget lets go at a time; none while there is no budget.
    pub(crate) disruptions: Option<i32>,
    pub(crate) probe: ProbeResult,
}

/// The phases of a status from some moment on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PhaseChange {
    /// When they were first seen, microseconds since 1970.
    pub(crate) at_us: u64,
    /// `status.phase`.
    pub(crate) phase: String,
    /// `status.scale.phase`.
    pub(crate) scale: String,
    /// `status.rollout.phase`.
    pub(crate) rollout: String,
}

impl Observation {
    /// A word of the object, by its pointer; empty when it is not there.
    pub(crate) fn word(&self, pointer: &str) -> &str {
        self.object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// `status.scale.phase`.
    pub(crate) fn scale_phase(&self) -> &str {
        self.word("/status/scale/phase")
    }

    /// `status.rollout.phase`.
    pub(crate) fn rollout_phase(&self) -> &str {
        self.word("/status/rollout/phase")
    }

    /// The message of a condition.
    pub(crate) fn message(&self, kind: &str) -> &str {
        condition(&self.object, kind)["message"].as_str().unwrap_or_default()
    }

    /// Whether a condition has this status.
    pub(crate) fn is(&self, kind: &str, status: &str) -> bool {
        condition(&self.object, kind)["status"] == status
    }

    /// Whether the status is of the current generation of the spec.
    pub(crate) fn is_current(&self) -> bool {
        let observed = &self.object["status"]["observedGeneration"];
        observed.is_i64() && *observed == self.object["metadata"]["generation"]
    }

    /// What the nodes report.
    pub(crate) fn cluster(&self) -> Option<&ClusterInfo> {
        self.probe.cluster.as_ref()
    }

    /// Whether replicas are being moved at this moment.
    pub(crate) fn is_moving(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.moving > 0)
    }

    /// Whether the cluster has reached its desired state: so many nodes, all ready and balanced,
    /// nothing in progress, and a status that says so.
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
            .contains(&self.word("/status/raftGroups/unevenReason"));
        is_reported
            && self.cluster().is_some_and(|cluster| {
                cluster.balanced
                    && cluster.moving == 0
                    && cluster.replicas_left == 0
                    && cluster.under_replicated == 0
                    && [&cluster.members, &self.shown_members(cluster)].iter().all(|members| {
                        members.len() == nodes as usize && (is_tied || have_even_shares(members))
                    })
            })
    }

    /// The number of Raft groups in the status; 0 if the operator is too old to show it.
    pub(crate) fn raft_groups(&self) -> u64 {
        self.object["status"]["raftGroups"]["count"].as_u64().unwrap_or(0)
    }

    fn leading_nodes(&self) -> u64 {
        let members = self.object["status"]["members"].as_array().into_iter().flatten();
        members.filter(|member| member["leaders"].as_u64() > Some(0)).count() as u64
    }

    /// The members of the status with their replicas, in the zones that the nodes of `cluster`
    /// report. Empty if one is not reported.
    fn shown_members(&self, cluster: &ClusterInfo) -> Vec<MemberInfo> {
        let member = |shown: &Value| {
            let reported = cluster.members.iter().find(|member| shown["name"] == member.name)?;
            let replicas = u32::try_from(shown["replicas"].as_u64()?).ok()?;
            Some(MemberInfo { replicas, ..reported.clone() })
        };
        let shown = self.object["status"]["members"].as_array().into_iter().flatten();
        shown.map(member).collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether replicas are moved, or have yet to be.
    pub(super) fn has_yet_to_move(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.moving > 0 || cluster.replicas_left > 0)
    }

    /// The nodes that the status shows, that should be there and well, and are not among `ready`:
    /// those within the number asked for that have been well before.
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

    /// A summary in a few lines.
    pub(crate) fn summary(&self) -> String {
        format!(
            "{}; {}; scale {}, rollout {}\n  measured: {}",
            summary(&self.object),
            self.disruptions.map_or("no budget".to_owned(), |most| format!("{most} may go")),
            self.object["status"]["scale"],
            self.object["status"]["rollout"],
            self.probe.summary()
        )
    }
}

/// Whether nodes hold about equally much if their zones are equally large. A node of a smaller zone
/// may hold more.
fn have_even_shares(members: &[MemberInfo]) -> bool {
    let zone_size = |one: &MemberInfo| members.iter().filter(|it| it.zone == one.zone).count();
    let is_fair = |one: &MemberInfo, other: &MemberInfo| {
        one.replicas <= other.replicas + REPLICAS_APART_MAX || zone_size(one) < zone_size(other)
    };
    members.iter().all(|one| members.iter().all(|other| is_fair(one, other)))
}

impl PhaseChange {
    /// The phases of an object.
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

    /// Whether the phases are the same.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        (&self.phase, &self.scale, &self.rollout) == (&other.phase, &other.scale, &other.rollout)
    }

    /// Whether `all` contain these phases of a scale, in this order.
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
    fn phases_of_a_scale_are_found_in_order() {
        let all = phases(&["Idle", "Joining", "Rebalancing", "Idle"]);
        assert!(PhaseChange::has_scale_phases(&all, &["Joining", "Rebalancing"]));
        assert!(!PhaseChange::has_scale_phases(&all, &["Rebalancing", "Joining"]));
        assert!(!PhaseChange::has_scale_phases(&all, &["Draining"]));
    }

    #[test]
    fn only_nodes_of_smaller_zones_may_hold_more() {
        let are_even = |replicas: [u32; 3]| {
            let member = |(zone, replicas): (&str, u32)| MemberInfo {
                zone: zone.to_owned(),
                replicas,
                ..MemberInfo::default()
            };
            have_even_shares(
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
