//! How the defects of running nodes show in the condition Degraded. They change no plan: a restart,
//! a new node or a move may be the remedy.

use flin_crds::reason;
use flin_proto::admin::Defect;

use super::conditions::{ConditionState, ConditionStatus};
use crate::nodes::Report;

/// The defects that put data at risk, the worst first. A node repairs damaged files by itself, but
/// not a replica that differs.
const OF_DATA: [&str; 2] = [reason::REPLICA_DIFFERS, reason::DATA_DAMAGED];
/// The defects of clocks, the worst first. Clients notice a time that is ahead, but not one wrong
/// clock.
const OF_CLOCKS: [&str; 2] = [reason::TIME_AHEAD, reason::CLOCK_SKEW];

/// The worst defect that puts data at risk.
pub(super) fn of_data(report: &Report) -> Option<ConditionState> {
    first_of(OF_DATA, report)
}

/// The worst of the other defects, including those that only newer nodes know.
pub(super) fn other(report: &Report) -> Option<ConditionState> {
    let is_unknown =
        |defect: &Defect| OF_DATA.iter().chain(&OF_CLOCKS).all(|known| defect.reason != *known);
    first_of(OF_CLOCKS, report).or_else(|| degraded(reason::NODE_DEFECTIVE, report, is_unknown))
}

fn first_of(reasons: [&'static str; 2], report: &Report) -> Option<ConditionState> {
    reasons.into_iter().find_map(|reason| degraded(reason, report, |it| it.reason == reason))
}

/// The condition with the messages of the defects that `is_meant` selects; `None` if there is none.
fn degraded(
    reason: &'static str,
    report: &Report,
    is_meant: impl Fn(&Defect) -> bool,
) -> Option<ConditionState> {
    let defects = report.members.iter().flat_map(|member| &member.defects);
    let message = describe(defects.filter(|defect| is_meant(defect)))?;
    Some(ConditionStatus::True.because(reason, message))
}

/// The messages of these defects in one; `None` if there is none.
pub(super) fn describe<'a>(defects: impl Iterator<Item = &'a Defect>) -> Option<String> {
    let messages: Vec<_> = defects.map(|defect| defect.message.as_str()).collect();
    (!messages.is_empty()).then(|| messages.join("; "))
}
