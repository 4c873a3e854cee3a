//! Builds the Rebalancing condition, which shows whether any replicas or leaderships remain to be
//! moved, or any Raft groups remain to be split or merged. The message includes byte counts only
//! while replicas are moving, because those counts change with every client write.

use flin_crds::reason;
use flin_proto::admin::Rebalance;

use super::conditions::ConditionState;
use super::conditions::ConditionStatus::{False, True};
use super::raft_groups::uneven_reason;
use crate::nodes::Report;
use crate::plan::SharedZones;
use crate::units::replicas;

/// Returns the state of the Rebalancing condition.
pub(super) fn assess(report: &Report, shared_zones: Option<&SharedZones>) -> ConditionState {
    let mut state = match (remaining_work(report), &report.raft_groups.uneven) {
        (Some(message), _) => True.because(moving_reason(report), message),
        // Nothing is moving, but a follower needs a snapshot.
        (None, _) if !report.rebalance.stalled.is_empty() => {
            True.because(reason::MOVES_STALLED, &report.rebalance.stalled)
        }
        (None, _) if !report.rebalance.balanced => {
            let message = "every replica is in place; only leaderships are left to move";
            True.because(reason::LEADERS_MOVING, message)
        }
        (None, Some(uneven)) => False.because(uneven_reason(&report.raft_groups), uneven),
        (None, None) => {
            let even =
                report.uneven_zones.as_ref().map_or(reason::BALANCED, |_| reason::ZONES_UNEVEN);
            let reason = shared_zones.map_or(even, |_| reason::ZONES_SHARED);
            False.because(reason, "no replica or leadership is left to move")
        }
    };

    state.message.extend(shared_zones.map(|shared| format!("; {shared}")));
    state.message.extend(report.uneven_zones.iter().map(|uneven| format!("; {uneven}")));
    state
}

/// Describes the remaining moves, splits and merges, or returns `None` if there are none.
pub(super) fn remaining_work(report: &Report) -> Option<String> {
    report.describe_work(remaining_moves(report))
}

/// If a transfer is stalled or slow, appends a description of the problem to `message`.
pub(super) fn with_transfer_problem(message: String, report: Option<&Report>) -> String {
    match report.and_then(Report::transfer_problem) {
        Some(problem) => format!("{message}; {problem}"),
        None => message,
    }
}

fn remaining_moves(report: &Report) -> Option<String> {
    let Rebalance { moving, replicas_left, bytes_left, .. } = report.rebalance;
    if moving == 0 && replicas_left == 0 {
        return None;
    }
    let is_stalled = !report.rebalance.stalled.is_empty();
    let bytes = if is_halted(report) || is_stalled { 0 } else { bytes_left };
    let message = format!("{} left to move", replicas(replicas_left.into(), bytes));
    Some(if moving > 0 { format!("{message}, {moving} in progress") } else { message })
}

fn moving_reason(report: &Report) -> &'static str {
    let rebalance = &report.rebalance;
    match is_halted(report) {
        _ if !rebalance.stalled.is_empty() => reason::MOVES_STALLED,
        true if rebalance.settings().paused => reason::MOVES_PAUSED,
        true => reason::MOVES_BLOCKED,
        false if rebalance.moving == 0 && rebalance.replicas_left == 0 => {
            reason::RAFT_GROUPS_CHANGING
        }
        false => reason::REPLICAS_MOVING,
    }
}

/// Returns whether work remains but none is in progress.
fn is_halted(report: &Report) -> bool {
    let rebalance = &report.rebalance;
    rebalance.moving == 0
        && report.raft_groups.handovers_running == 0
        && (rebalance.settings().paused || !rebalance.blocked.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::ConditionStatus;

    fn state_of(change: impl FnOnce(&mut Rebalance)) -> (ConditionStatus, &'static str, String) {
        let mut state = Rebalance { balanced: true, ..Rebalance::default() };
        change(&mut state);
        let ConditionState { status, reason, message } =
            assess(&Report { rebalance: state, ..Report::default() }, None);
        (status, reason, message)
    }

    fn set_remaining(rebalance: &mut Rebalance, replicas: u32, bytes: u64) {
        rebalance.balanced = false;
        rebalance.replicas_left = replicas;
        rebalance.bytes_left = bytes;
    }

    #[test]
    fn balanced_nodes_have_nothing_to_move() {
        let (status, reason, message) = state_of(|_| {});
        assert_eq!((status, reason), (ConditionStatus::False, "Balanced"));
        assert_eq!(message, "no replica or leadership is left to move");
    }

    #[test]
    fn replicas_that_move_are_counted_with_their_bytes() {
        let (status, reason, message) = state_of(|rebalance| {
            set_remaining(rebalance, 30, 1 << 30);
            rebalance.moving = 4;
        });
        assert_eq!((status, reason), (ConditionStatus::True, "ReplicasMoving"));
        assert_eq!(message, "30 replicas (1.0 GiB) left to move, 4 in progress");
    }

    #[test]
    fn halted_moves_report_a_reason_and_omit_the_changing_byte_count() {
        let paused = |bytes| {
            state_of(|rebalance| {
                set_remaining(rebalance, 9, bytes);
                rebalance.settings.get_or_insert_default().paused = true;
                rebalance.blocked = "moves are paused, 9 replicas are waiting".to_owned();
            })
        };
        let message =
            "9 replicas left to move; moves are paused by spec.rebalance.paused".to_owned();
        assert_eq!(paused(1), (ConditionStatus::True, "MovesPaused", message));
        assert_eq!(paused(1), paused(2));

        let (status, reason, message) = state_of(|rebalance| {
            set_remaining(rebalance, 9, 1);
            rebalance.blocked = "there are 2 nodes".to_owned();
        });
        assert_eq!((status, reason), (ConditionStatus::True, "MovesBlocked"));
        assert_eq!(message, "9 replicas left to move; there are 2 nodes");
    }

    #[test]
    fn leaderships_move_after_the_replicas() {
        let (status, reason, _) = state_of(|rebalance| rebalance.balanced = false);
        assert_eq!((status, reason), (ConditionStatus::True, "LeadersMoving"));
    }

    #[test]
    fn shared_zones_are_added_to_the_message() {
        let shared = SharedZones { nodes: 4, zones: 2, fullest: 2, replication_factor: 3 };
        let rebalance = Rebalance { balanced: true, ..Rebalance::default() };
        let state = assess(&Report { rebalance, ..Report::default() }, Some(&shared));
        assert_eq!((state.status, state.reason), (ConditionStatus::False, "ZonesShared"));
        assert!(state.message.contains("4 nodes are in 2 zones"), "{}", state.message);
    }
}
