//! Derives events from the difference between two statuses.

use flin_crds::{BootstrapPhase, FlinClusterStatus, Phase, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::conditions::find;
use super::event::{ClusterEvent, truncated};
use super::{change_events, raft_groups};

/// The condition reasons that produce no event here, because they are normal states or because
/// [`change_events`] reports them.
const SILENT_REASONS: [&str; 7] = [
    reason::FORMING,
    reason::NODES_STARTING,
    reason::SETTLED,
    reason::ALL_NODES_HEALTHY,
    reason::NODE_RESTARTING,
    reason::REBALANCING,
    reason::ROLLOUT_BLOCKED,
];

/// The condition reasons for states that a user asked for. Their events are not warnings.
const USER_REQUESTED_REASONS: [&str; 8] = [
    reason::RESTORING,
    reason::PROMOTING,
    reason::STANDBY_LOADING,
    reason::DEMOTED,
    reason::PAUSED,
    reason::HIBERNATED,
    reason::WAKING,
    reason::NODE_IN_MAINTENANCE,
];

/// Returns the events for the change from `old` to `new`.
pub fn events(old: Option<&FlinClusterStatus>, new: &FlinClusterStatus) -> Vec<ClusterEvent> {
    let mut events: Vec<_> = bootstrap_event(old, new).into_iter().collect();
    if let Some(old) = old {
        events.extend(change_events::between(old, new));
        // Skip the Raft group events while the cluster is forming, because a new cluster starts
        // with one Raft group per partition.
        if old.phase != Some(Phase::Forming) {
            events.extend(raft_groups::events(old, new));
        }
    }

    for (type_, good) in [
        (condition::AVAILABLE, "True"),
        // Only a lack of progress produces an event here. Progress has its own events.
        (condition::PROGRESSING, "True"),
        (condition::DEGRADED, "False"),
        (condition::NODES_BLOCKED, "False"),
        (condition::DELETION_PROTECTED, "True"),
    ] {
        let Some(current) = find(new, type_) else { continue };
        let before = old.and_then(|old| find(old, type_));
        let has_changed = before
            .is_none_or(|old| (&old.status, &old.reason) != (&current.status, &current.reason));
        let is_silent = SILENT_REASONS.contains(&current.reason.as_str())
            || (before.is_none() && current.status == good)
            || (type_ != condition::AVAILABLE && current.status == good);
        let is_reported = events.iter().any(|other| other.reason == current.reason);
        if has_changed && !is_silent && !is_reported {
            let is_warning = current.status != good
                && !USER_REQUESTED_REASONS.contains(&current.reason.as_str());
            let note = truncated(&current.message);
            events.push(ClusterEvent { is_warning, ..ClusterEvent::normal(&current.reason, note) });
        }
    }

    for reason in [reason::ZONES_SHARED, reason::ZONES_UNEVEN] {
        let message = new_rebalancing_reason(old, new, reason);
        events.extend(message.map(|message| ClusterEvent::normal(reason, message)));
    }
    if let Some(message) = new_rebalancing_reason(old, new, reason::MOVES_STALLED) {
        events.push(ClusterEvent::warning(reason::MOVES_STALLED, &message));
    }

    events.extend(super::restore::stalled_event(old, new));
    events.extend(super::standby::events(old, new));
    events
}

/// Returns the message of the Rebalancing condition if its reason has just changed to `reason`.
fn new_rebalancing_reason(
    old: Option<&FlinClusterStatus>,
    new: &FlinClusterStatus,
    reason: &str,
) -> Option<String> {
    let has_reason = |condition: &&Condition| condition.reason == reason;
    let current = find(new, condition::REBALANCING).filter(has_reason)?;
    let before = old.and_then(|old| find(old, condition::REBALANCING)).filter(has_reason);
    before.is_none().then(|| truncated(&current.message))
}

fn bootstrap_event(
    old: Option<&FlinClusterStatus>,
    new: &FlinClusterStatus,
) -> Option<ClusterEvent> {
    let bootstrap = new.bootstrap.as_ref()?;
    let id = &bootstrap.cluster_id;
    let is_formed = bootstrap.phase == BootstrapPhase::Formed;

    let (reason, note) = match old.and_then(|old| old.bootstrap.as_ref()) {
        None if is_formed => ("Adopted", format!("adopted cluster {id}")),
        None => ("Forming", format!("forming cluster {id}")),
        Some(old) if is_formed && old.phase == BootstrapPhase::Forming => {
            ("Formed", format!("cluster {id} is formed"))
        }
        Some(old) if old.cluster_id != *id => {
            ("FormingAgain", format!("forming cluster {id} with the changed spec"))
        }
        Some(_) => return None,
    };
    Some(ClusterEvent::normal(reason, note).about("Bootstrap".to_owned()))
}
