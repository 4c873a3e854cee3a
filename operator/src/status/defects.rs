//! Reports the defects of running nodes in the Degraded condition. Defects never affect the plan,
//! because a restart, a new node or a replica move may be the remedy.

use flin_crds::reason;
use flin_proto::admin::Defect;

use super::conditions::{ConditionState, ConditionStatus};
use crate::nodes::Report;

/// The defects that put data at risk, worst first. A node repairs corrupted files on its own, but
/// not a replica that has diverged.
const DATA_DEFECTS: [&str; 2] = [reason::REPLICA_DIFFERS, reason::DATA_DAMAGED];
/// The clock defects, worst first. Clients notice when the cluster's time is ahead, but not when a
/// single clock is wrong.
const CLOCK_DEFECTS: [&str; 2] = [reason::TIME_AHEAD, reason::CLOCK_SKEW];

/// Returns the condition for the worst defect that puts data at risk.
pub(super) fn data_defect_condition(report: &Report) -> Option<ConditionState> {
    first_matching_condition(DATA_DEFECTS, report)
}

/// Returns the condition for the worst remaining defect, including defects that only newer nodes
/// know about.
pub(super) fn other(report: &Report) -> Option<ConditionState> {
    let is_unknown = |defect: &Defect| {
        DATA_DEFECTS.iter().chain(&CLOCK_DEFECTS).all(|known| defect.reason != *known)
    };
    first_matching_condition(CLOCK_DEFECTS, report)
        .or_else(|| degraded(reason::NODE_DEFECTIVE, report, is_unknown))
}

fn first_matching_condition(reasons: [&'static str; 2], report: &Report) -> Option<ConditionState> {
    reasons
        .into_iter()
        .find_map(|reason| degraded(reason, report, |defect| defect.reason == reason))
}

/// Returns a condition with the messages of the defects that `is_meant` selects, or `None` if there
/// are none.
fn degraded(
    reason: &'static str,
    report: &Report,
    is_meant: impl Fn(&Defect) -> bool,
) -> Option<ConditionState> {
    let defects = report.members.iter().flat_map(|member| &member.defects);
    let message = describe(defects.filter(|defect| is_meant(defect)))?;
    Some(ConditionStatus::True.because(reason, message))
}

/// Joins the messages of these defects, or returns `None` if there are none.
pub(super) fn describe<'a>(defects: impl Iterator<Item = &'a Defect>) -> Option<String> {
    let messages: Vec<_> = defects.map(|defect| defect.message.as_str()).collect();
    (!messages.is_empty()).then(|| messages.join("; "))
}
