//! Checks that a schedule pushes exactly one job per tick.

use super::anomaly::{Anomaly, AnomalyKind};
use super::record::Span;

/// The history of a queue whose schedule ticks at every multiple of a period. No worker takes
/// its jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The time between two ticks.
    pub period: u64,
    /// The maximum error of the queue's clocks.
    pub clock_error: u64,
    /// When the queue got its schedule.
    pub started: Span,
    /// When the final read of the queue completed.
    pub read_by: u64,
    /// The tick of each job that the final read found, in the order of the queue.
    pub ticks: Vec<u64>,
}

impl Schedule {
    /// Finds every anomaly up to the last job. The caller must wait for the ticks that it expects,
    /// because a queue may be catching up.
    pub fn check(&self) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        let mut report = |kind, reason| anomalies.push(Anomaly { kind, reason });

        let possible =
            self.started.from.saturating_sub(self.clock_error)..=self.read_by + self.clock_error;
        let mut previous = None;
        for tick in self.ticks.iter().copied() {
            if !possible.contains(&tick) || !tick.is_multiple_of(self.period) {
                report(AnomalyKind::UnexpectedTick, format!("a job has the tick {tick}"));
            }

            let last_covered = previous.unwrap_or(self.started.to + self.clock_error);
            if previous.is_some_and(|previous| tick <= previous) {
                report(AnomalyKind::RepeatedTick, format!("{tick} follows {last_covered}"));
            } else if tick > last_covered + self.period {
                report(AnomalyKind::MissedTick, format!("{tick} follows {last_covered}"));
            }
            previous = previous.max(Some(tick));
        }
        anomalies
    }
}
