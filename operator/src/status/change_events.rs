//! Derives the events for scaling, membership changes and rollouts.

use std::collections::BTreeMap;

use flin_crds::{
    BootstrapPhase, FlinClusterStatus, Phase, RolloutPhase, RolloutStatus, RolloutStep, ScalePhase,
    ScaleStatus, reason,
};

use super::event::{ClusterEvent, truncated};
use crate::units::replicas;

/// Returns the events for the change from `old` to `new`, in the order in which they happened.
pub(super) fn between(old: &FlinClusterStatus, new: &FlinClusterStatus) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    let before = scale_of(old);
    let after = scale_of(new);
    let (joined, removed) = membership_changes(old, new);
    events.extend(scale_started(&before, &after));
    events.extend(joined);
    events.extend(drain_completed_event(&before, &after, !removed.is_empty()));
    events.extend(removed);
    events.extend(scale_progress(&before, &after));

    let before = old.rollout.clone().unwrap_or_default();
    let after = new.rollout.clone().unwrap_or_default();
    // Creating a cluster's first pods is not a rollout.
    if old.phase.is_some_and(|phase| phase != Phase::Pending) {
        events.extend(rollout(&before, &after));
    }

    events.extend(upgrade(old, new));
    events
}

fn scale_of(status: &FlinClusterStatus) -> ScaleStatus {
    status.scale.clone().unwrap_or_default()
}

/// Builds an event about the change described by `scale`. Its action includes the node counts,
/// because Kubernetes merges events that have the same reason and action.
fn scale_event(scale: &ScaleStatus, reason: &str, note: &str) -> ClusterEvent {
    let from = scale.from.unwrap_or_default();
    let to = scale.to.unwrap_or_default();
    ClusterEvent::normal(reason, note).about(format!("Scale{from}To{to}"))
}

fn scale_started(old: &ScaleStatus, new: &ScaleStatus) -> Option<ClusterEvent> {
    let from = new.from?;
    let to = new.to?;
    let event = |reason: &str, note: &str| Some(scale_event(new, reason, note));

    if old.phase == ScalePhase::Idle {
        return match to - from {
            // A node joined just as its scale-up was reverted.
            0 if new.phase != ScalePhase::Rebalancing => None,
            0 => {
                let note =
                    "the number of replicas per partition is changing to spec.replicationFactor";
                event("ReplicationFactorChangeStarted", note)
            }
            1.. => event("ScaleUpStarted", &format!("from {from} to {to} nodes")),
            _ => event("ScaleDownStarted", &format!("from {from} to {to} nodes")),
        };
    }

    let before = old.to.filter(|before| *before != to)?;
    let note = format!("spec.replicas changed from {before} to {to}");
    let was_scaling_up = before > old.from?;
    let is_reversed = if was_scaling_up { to < before } else { to > before };
    if is_reversed { event("ScaleReversed", &note) } else { event("ScaleChanged", &note) }
}

fn scale_progress(old: &ScaleStatus, new: &ScaleStatus) -> Vec<ClusterEvent> {
    if old.phase == new.phase {
        return Vec::new();
    }

    let mut events = Vec::new();
    let ended = new.phase == ScalePhase::Idle;
    match new.phase {
        ScalePhase::Rebalancing => {
            let note = with_amount("replicas and leaders are being balanced", new);
            events.push(scale_event(new, "RebalanceStarted", &note));
        }
        ScalePhase::Draining => {
            let note = with_amount(
                "replicas are moving from the leaving nodes to the remaining ones",
                new,
            );
            events.push(scale_event(new, "DrainStarted", &note));
        }
        _ => {}
    }

    if old.phase == ScalePhase::Rebalancing && ended {
        let note = "no replica or leadership is left to move";
        events.push(scale_event(old, "Balanced", note));
    }

    if let (true, Some(from), Some(to)) = (ended, old.from, old.to) {
        let (reason, note) = match to - from {
            0 => ("ScaleFinished", format!("there are {to} nodes, as before")),
            1.. => ("ScaleUpFinished", format!("there are {to} nodes")),
            _ => ("ScaleDownFinished", format!("there are {to} nodes")),
        };
        events.push(scale_event(old, reason, &note));
    }
    events
}

/// Appends how much is left to move, if the balancer has planned the moves.
fn with_amount(message: &str, scale: &ScaleStatus) -> String {
    let number = |left: Option<i64>| left.and_then(|left| u64::try_from(left).ok()).unwrap_or(0);
    match number(scale.replicas_left) {
        0 => message.to_owned(),
        left => format!("{message}: {} to move", replicas(left, number(scale.bytes_left))),
    }
}

/// Returns the event for a drain that completed rather than being cancelled. `has_removed` means
/// that members were removed, which is only possible after the drain.
fn drain_completed_event(
    old: &ScaleStatus,
    new: &ScaleStatus,
    has_removed: bool,
) -> Option<ClusterEvent> {
    let is_over = new.phase != ScalePhase::Draining && old.phase == ScalePhase::Draining;
    let is_done = has_removed || matches!(new.phase, ScalePhase::Removing | ScalePhase::Shrinking);
    // Once the change has ended, only the old status has its node counts.
    let scale = if new.to.is_some() { new } else { old };
    let note = "the leaving nodes no longer have any replicas";
    (is_over && is_done).then(|| scale_event(scale, "Drained", note))
}

/// Returns the events for nodes that joined and the events for nodes that were removed.
fn membership_changes(
    old: &FlinClusterStatus,
    new: &FlinClusterStatus,
) -> (Vec<ClusterEvent>, Vec<ClusterEvent>) {
    let is_formed = |status: &FlinClusterStatus| {
        let bootstrap = status.bootstrap.as_ref();
        bootstrap.is_some_and(|bootstrap| bootstrap.phase == BootstrapPhase::Formed)
            && !matches!(status.phase, None | Some(Phase::Pending | Phase::Forming))
    };
    if !is_formed(old) || !is_formed(new) {
        return (Vec::new(), Vec::new());
    }

    let ids = |status: &FlinClusterStatus| -> BTreeMap<String, i64> {
        let members = status.members.iter();
        members.filter_map(|member| Some((member.name.clone(), member.node_id?))).collect()
    };
    let before = ids(old);
    let after = ids(new);

    let mut joined = Vec::new();
    let mut removed = Vec::new();
    for (name, id) in &after {
        let event = match before.get(name) {
            None => ClusterEvent::normal("NodeJoined", format!("{name} joined as node {id}")),
            Some(earlier) if earlier != id => ClusterEvent::normal(
                "NodeReplaced",
                format!("{name} joined with an empty disk: node {id} replaces node {earlier}"),
            ),
            Some(_) => continue,
        };
        joined.push(event.on(name));
    }

    for (name, id) in before.iter().filter(|(name, _)| !after.contains_key(*name)) {
        let note = format!("{name} (node {id}) was removed from the cluster");
        removed.push(ClusterEvent::normal("NodeRemoved", note).on(name));
    }
    (joined, removed)
}

fn rollout(old: &RolloutStatus, new: &RolloutStatus) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    let has_started = old.phase == RolloutPhase::Idle && new.phase != RolloutPhase::Idle;
    if has_started {
        let left = new.total - new.updated;
        let note = format!("{left} of {} nodes will be restarted, one at a time", new.total);
        events.push(ClusterEvent::normal("RolloutStarted", note));
    }

    if let Some(name) = &old.current
        && old.step == Some(RolloutStep::Restarting)
        && (new.current.as_ref() != Some(name) || new.step == Some(RolloutStep::HandingOver))
    {
        let note = format!("{name} was restarted and is serving again");
        events.push(ClusterEvent::normal("NodeRestarted", note).on(name));
    }

    let message = new.message.as_deref().unwrap_or_default();
    match (old.phase, new.phase) {
        (_, same) if same == old.phase => {}
        (_, RolloutPhase::Blocked) => {
            let blocked = ClusterEvent::warning(reason::ROLLOUT_BLOCKED, message);
            events.push(ClusterEvent { node: new.current.clone(), ..blocked });
        }
        (RolloutPhase::Blocked, RolloutPhase::Rolling) => {
            events.push(ClusterEvent::normal("RolloutResumed", truncated(message)));
        }
        (_, RolloutPhase::Idle) => {
            let note = format!("all {} nodes are up to date", new.total);
            events.push(ClusterEvent::normal("RolloutFinished", note));
        }
        _ => {}
    }
    events
}

/// Returns the event for an upgrade that has finished but can still be rolled back, or for an
/// upgrade that was finalized. The action includes the version, because Kubernetes merges events
/// that have the same reason and action.
fn upgrade(old: &FlinClusterStatus, new: &FlinClusterStatus) -> Option<ClusterEvent> {
    let before = old.upgrade.as_ref()?;
    let after = new.upgrade.as_ref()?;
    let version = new.version.as_deref().unwrap_or_default();
    let event = |reason: &str, note: String| {
        Some(ClusterEvent::normal(reason, note).about(format!("UpgradeTo{version}")))
    };

    if after.feature_level > before.feature_level {
        let note = "is final: older versions can no longer start";
        return event("UpgradeFinalized", format!("the upgrade to {version} {note}"));
    }

    let is_new = after.upgraded_at.is_some() && after.upgraded_at != before.upgraded_at;
    let message = after.message.as_deref().filter(|_| is_new)?;
    event("UpgradeFinished", truncated(message))
}
