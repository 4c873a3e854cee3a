//! Checks the status against measurements. The status may lag behind the measurements, so it only
//! counts as incorrect if a difference persists.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::observation::Observation;

/// How long the status may lag behind the measurements while an operator is active.
const STATUS_LAG_MAX: Duration = Duration::from_secs(20);

/// A checker that tracks how long each rule has been violated.
#[derive(Default)]
pub(super) struct StatusChecker {
    since: BTreeMap<&'static str, Duration>,
}

impl StatusChecker {
    /// Checks one observation and returns a description of the violated rule, if any. `now` may
    /// come from any clock, and `ready` holds the names of the ready pods.
    pub(super) fn check(
        &mut self,
        now: Duration,
        is_active: bool,
        observation: &Observation,
        ready: &BTreeSet<&str>,
    ) -> Option<String> {
        if observation.object["status"].is_null() {
            return None;
        }
        if let Some(problem) = contradiction(observation) {
            return Some(problem);
        }

        let wrong = differences(observation, ready);
        if !is_active {
            self.since.clear();
            return None;
        }

        // Forget the rules that hold again, and report a rule that has been violated for too long.
        self.since.retain(|rule, _| wrong.iter().any(|(wrong, _)| wrong == rule));
        wrong.into_iter().find_map(|(rule, message)| {
            let since = *self.since.entry(rule).or_insert(now);
            let lasted = now.saturating_sub(since);
            (lasted > STATUS_LAG_MAX).then(|| format!("for {} s {message}", lasted.as_secs()))
        })
    }
}

/// Describes a contradiction within the status itself, if there is one.
fn contradiction(observation: &Observation) -> Option<String> {
    let scale = observation.scale_phase();
    let rollout = observation.rollout_phase();
    if observation.is("Progressing", "False") && !["", "Idle"].contains(&scale) {
        return Some(format!("Progressing is False while the scale phase is {scale}"));
    }
    if observation.is("Progressing", "False") && rollout == "Rolling" {
        return Some("Progressing is False while a rollout is under way".to_owned());
    }
    let running = observation.string_at("/status/phase") == "Running";
    (running && !observation.is("Available", "True"))
        .then(|| "the phase is Running while Available is not True".to_owned())
}

/// Returns the rule name and a message for each difference between the status and the measurements.
fn differences(observation: &Observation, ready: &BTreeSet<&str>) -> Vec<(&'static str, String)> {
    let mut wrong = Vec::new();
    let silent = observation.probe.silent;
    let available = observation.is("Available", "True");
    if available && silent > 0 {
        wrong.push(("silent", format!("Available is True while {silent} partitions are silent")));
    }
    if !available && silent == 0 && observation.probe.cluster.is_some() {
        let message = "Available is not True while every partition answers".to_owned();
        wrong.push(("answering", message));
    }

    let reported = &observation.object["status"]["readyReplicas"];
    let count = ready.len();
    if *reported != count {
        wrong.push(("ready", format!("readyReplicas is {reported} while {count} pods are ready")));
    }
    if !observation.is_current() {
        wrong.push(("generation", "the status is from an earlier generation".to_owned()));
    }

    let healthy = observation.is("Degraded", "False");
    let short = observation.cluster().map_or(0, |cluster| cluster.under_replicated);
    if healthy && short > 0 && !observation.is("Progressing", "True") {
        let message = format!("Degraded is False while {short} partitions are missing a replica");
        wrong.push(("replicas", message));
    }
    let missed = observation.missed(ready);
    if healthy && !missed.is_empty() {
        let message = format!("Degraded is False while {} is not ready", missed.join(", "));
        wrong.push(("missing", message));
    }

    wrong.extend(move_differences(observation, short));
    wrong
}

/// Returns the differences that concern replica moves. `short` is the number of under-replicated
/// partitions.
fn move_differences(observation: &Observation, short: u32) -> Vec<(&'static str, String)> {
    let Some(cluster) = observation.cluster() else { return Vec::new() };
    let mut wrong = Vec::new();
    let moving = cluster.moving;
    let left = cluster.replicas_left;
    let message =
        |what: &str| format!("{what} while {moving} replicas are moving and {left} remain");

    if observation.has_pending_moves() {
        if observation.is("Progressing", "False") {
            wrong.push(("progressing", message("Progressing is False")));
        }
        if observation.is("Rebalancing", "False") {
            wrong.push(("rebalancing", message("Rebalancing is False")));
        }
    } else if cluster.balanced && observation.is("Rebalancing", "True") {
        wrong.push(("balanced", "Rebalancing is True while the cluster is balanced".to_owned()));
    }

    let silent = observation.probe.silent;
    if observation.disruptions.is_some_and(|max| max > 0) && (moving > 0 || short > 0 || silent > 0)
    {
        let message = format!(
            "a node may be disrupted while {moving} replicas are moving, {short} partitions are \
             missing a replica and {silent} are silent"
        );
        wrong.push(("budget", message));
    }
    wrong
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::traffic::results::ClusterInfo;

    /// Returns an observation of a three-node cluster in which every node has finished joining.
    fn observation(conditions: [&str; 3], scale: &str, silent: u32) -> Observation {
        let kinds = ["Available", "Progressing", "Degraded"];
        let conditions: Vec<_> = kinds
            .iter()
            .zip(conditions)
            .map(|(kind, status)| json!({"type": kind, "status": status}))
            .collect();
        let members = ["demo-0", "demo-1", "demo-2"].map(|name| json!({"name": name}));
        let object = json!({
            "metadata": {"generation": 1},
            "spec": {"replicas": 3},
            "status": {
                "observedGeneration": 1, "readyReplicas": 3, "scale": {"phase": scale},
                "conditions": conditions, "members": members,
            },
        });
        let mut observation = Observation { object, ..Observation::default() };
        observation.probe.silent = silent;
        observation.probe.cluster = Some(ClusterInfo::default());
        observation
    }

    /// Returns an observation of an idle cluster, with the measurements modified by `change`.
    fn idle_observation(change: impl FnOnce(&mut Observation, &mut ClusterInfo)) -> Observation {
        let mut observation = observation(["True", "False", "False"], "Idle", 0);
        let mut cluster = ClusterInfo { balanced: true, ..ClusterInfo::default() };
        change(&mut observation, &mut cluster);
        observation.probe.cluster = Some(cluster);
        observation
    }

    fn set_rebalancing(observation: &mut Observation, status: &str) {
        let conditions = observation.object["status"]["conditions"].as_array_mut();
        let rebalancing = json!({"type": "Rebalancing", "status": status});
        conditions.expect("there are some").push(rebalancing);
    }

    /// Checks the same observation once per second with `ready` pods ready, and returns the second
    /// at which a violation is reported.
    fn seconds_until_wrong(observation: &Observation, ready: usize) -> Option<u64> {
        let ready = ["demo-0", "demo-1", "demo-2"].into_iter().take(ready).collect();
        let mut checker = StatusChecker::default();
        let is_wrong_at =
            |at: &u64| checker.check(Duration::from_secs(*at), true, observation, &ready).is_some();
        (0..60).find(is_wrong_at)
    }

    #[test]
    fn correct_status_is_accepted() {
        let idle = observation(["True", "False", "False"], "Idle", 0);
        assert_eq!(seconds_until_wrong(&idle, 3), None);
        let scaling = observation(["True", "True", "False"], "Joining", 0);
        assert_eq!(seconds_until_wrong(&scaling, 3), None);
    }

    #[test]
    fn contradictory_status_is_wrong_immediately() {
        let draining = observation(["True", "False", "False"], "Draining", 0);
        assert_eq!(seconds_until_wrong(&draining, 3), Some(0));
    }

    #[test]
    fn status_that_keeps_lagging_the_measurements_is_wrong() {
        for (conditions, silent, ready) in [
            (["True", "False", "False"], 8, 3),
            (["False", "False", "True"], 0, 3),
            (["True", "False", "False"], 0, 2),
        ] {
            let wrong_at = seconds_until_wrong(&observation(conditions, "Idle", silent), ready);
            assert_eq!(wrong_at, Some(STATUS_LAG_MAX.as_secs() + 1), "{conditions:?}");
        }
    }

    #[test]
    fn degraded_must_name_a_missing_node_unless_it_joins_or_leaves() {
        let seen = |change: fn(&mut Value)| {
            let mut observation = observation(["True", "True", "False"], "Idle", 0);
            observation.object["status"]["readyReplicas"] = json!(2);
            change(&mut observation.object);
            seconds_until_wrong(&observation, 2)
        };
        assert_eq!(seen(|_| {}), Some(STATUS_LAG_MAX.as_secs() + 1));
        assert_eq!(seen(|object| object["status"]["scale"]["joining"] = json!(["demo-2"])), None);
        assert_eq!(seen(|object| object["spec"]["replicas"] = json!(2)), None);
    }

    #[test]
    fn moving_replicas_must_be_in_the_status() {
        let late = Some(STATUS_LAG_MAX.as_secs() + 1);
        assert_eq!(
            seconds_until_wrong(&idle_observation(|_, cluster| cluster.moving = 1), 3),
            late
        );
        assert_eq!(
            seconds_until_wrong(&idle_observation(|_, cluster| cluster.replicas_left = 1), 3),
            late
        );
        let reported = |status: &'static str, moving| {
            let mut observation = idle_observation(|observation, cluster| {
                set_rebalancing(observation, status);
                cluster.moving = moving;
            });
            observation.object["status"]["conditions"][1]["status"] = json!("True");
            seconds_until_wrong(&observation, 3)
        };
        assert_eq!([reported("True", 1), reported("False", 0)], [None, None]);
        assert_eq!([reported("False", 1), reported("True", 0)], [late, late]);
    }

    #[test]
    fn no_node_may_be_disrupted_while_something_is_missing_or_moves() {
        let with = |disruptions, short| {
            let mut observation = idle_observation(|observation, cluster| {
                observation.disruptions = disruptions;
                cluster.under_replicated = short;
            });
            observation.object["status"]["conditions"][2]["status"] = json!("True");
            seconds_until_wrong(&observation, 3)
        };
        assert_eq!([with(Some(1), 0), with(Some(0), 1), with(None, 1)], [None, None, None]);
        assert_eq!(with(Some(1), 1), Some(STATUS_LAG_MAX.as_secs() + 1));
    }

    #[test]
    fn status_without_an_active_operator_is_not_checked() {
        let mut checker = StatusChecker::default();
        let wrong = observation(["True", "False", "False"], "Idle", 8);
        let ready = BTreeSet::from(["demo-0", "demo-1", "demo-2"]);
        for at in 0..60 {
            let wrong_at = checker.check(Duration::from_secs(at), at % 15 != 0, &wrong, &ready);
            assert_eq!(wrong_at, None, "{at}");
        }
    }
}
