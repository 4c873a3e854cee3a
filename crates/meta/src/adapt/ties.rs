//! Creates, renews and expires ties.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::ids::PartitionId;

use super::history::{STEADY_S, WINDOW_S};
use super::usage::Usage;
use crate::{Tie, TiePeriod, Workload};

/// The duration of joint work that is credited to a tie when a script requires it.
const REQUIRED_TIE_CREDIT_S: u64 = 60;

/// The bounds on the renewal interval. Each renewal changes the cluster state, so a tie is only
/// renewed after 10% of its age, clamped to these bounds.
const RENEWAL_MIN_S: u64 = 10;
const RENEWAL_MAX_S: u64 = 1_800;

pub(super) fn update(workload: &mut Workload, usage: &Usage) {
    let now_s = usage.now_s;
    let mut periods = BTreeMap::new();
    for tie in &workload.ties {
        periods.extend(tie.partitions.iter().map(|partition| (*partition, tie.period)));
    }

    // Renew all active ties at the same time, to keep the number of distinct ties small.
    let active = &usage.steady | &usage.required;
    let is_due = |partition: &PartitionId| {
        periods.get(partition).is_none_or(|period| {
            is_renewal_due(*period, now_s)
                || (usage.required.contains(partition) && !period.is_required)
        })
    };
    if active.iter().any(is_due) {
        for partition in &active {
            let is_required = usage.required.contains(partition);
            let period = renewed(periods.get(partition).copied(), is_required, now_s);
            periods.insert(*partition, period);
        }
    }

    // Only expire ties with a full history. A node that has just started, possibly after a long
    // cluster downtime, has no evidence yet that they are unused.
    if usage.observed_s >= WINDOW_S {
        periods.retain(|_, period| !period.has_expired(now_s));
    }

    let mut ties = BTreeMap::<_, BTreeSet<_>>::new();
    for (partition, period) in periods {
        ties.entry(period).or_default().insert(partition);
    }
    workload.ties =
        ties.into_iter().map(|(period, partitions)| Tie { partitions, period }).collect();
}

pub(super) fn is_renewal_due(period: TiePeriod, now_s: u64) -> bool {
    let interval_s = (period.used_s() / 10).clamp(RENEWAL_MIN_S, RENEWAL_MAX_S);
    now_s.abs_diff(period.until_s) >= interval_s
}

pub(super) fn renewed(earlier: Option<TiePeriod>, is_required: bool, now_s: u64) -> TiePeriod {
    let since_s = now_s.saturating_sub(if is_required { REQUIRED_TIE_CREDIT_S } else { STEADY_S });
    TiePeriod {
        since_s: earlier.map_or(since_s, |earlier| earlier.since_s.min(since_s)),
        until_s: now_s,
        is_required: is_required || earlier.is_some_and(|earlier| earlier.is_required),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_S: u64 = 3_600;
    const START_S: u64 = 1_000_000;

    /// Simulates `used_s` of joint work. Returns how long the tie lasts after the work stops, and
    /// how many times the state changed.
    fn lifetime(used_s: u64, is_required: bool) -> (u64, usize) {
        let mut workload = Workload::default();
        let mut changes = 0;

        for now_s in (START_S..).step_by(5) {
            let mut usage = Usage { now_s, observed_s: WINDOW_S, ..Usage::default() };
            if now_s <= START_S + used_s {
                let used = if is_required { &mut usage.required } else { &mut usage.steady };
                used.insert(PartitionId(7));
            }

            let before = workload.clone();
            update(&mut workload, &usage);
            changes += usize::from(workload != before);
            if workload.ties.is_empty() {
                return (now_s - START_S - used_s, changes);
            }
        }
        unreachable!("the range has no end")
    }

    #[test]
    fn tie_lasts_about_ten_times_as_long_as_its_workload() {
        let (idle_s, _) = lifetime(600, false);
        assert!((5_400..=6_300).contains(&idle_s), "{idle_s}");
    }

    #[test]
    fn long_tie_lasts_over_a_day_and_is_rarely_renewed() {
        let (idle_s, changes) = lifetime(72 * HOUR_S, false);
        assert!((24 * HOUR_S..26 * HOUR_S).contains(&idle_s), "{idle_s}");
        assert!(changes < 220, "{changes}");
    }

    #[test]
    fn tie_required_by_one_script_lasts_over_a_day() {
        let (idle_s, _) = lifetime(0, true);
        assert!((24 * HOUR_S..26 * HOUR_S).contains(&idle_s), "{idle_s}");
    }
}
