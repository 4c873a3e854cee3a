//! Records the cluster's load over time. The data comes from the reports that nodes already
//! exchange.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_groups::routing::cluster_view::ClusterView;
use flin_storage::ids::PartitionId;
use flin_storage::mutex::lock;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use crate::peer::administration::AdminHandler;
use crate::peer::cluster::has_leader;

/// The number of steps in each window.
const STEPS: usize = 150;
/// The maximum number of rows in the heat map. If there are more partitions, several share a row.
const ROWS_MAX: usize = 64;

/// The time span that a history covers.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Window {
    /// Five minutes.
    #[default]
    Minutes,
    /// Four hours.
    Hours,
}

/// The load history for each [`Window`].
pub(super) struct History(Mutex<[Series; 2]>);

/// The load during one second, or summed over several seconds. For latency, the sample keeps the
/// maximum.
#[derive(Clone, Default)]
struct Sample {
    time_ms: u64,
    reads: u64,
    writes: u64,
    p99_us: u64,
    /// For each heat map row, the number of operations in its busiest partition.
    rows: Vec<u64>,
}

#[derive(Default)]
struct Series {
    step_seconds: u64,
    steps: VecDeque<Sample>,
    /// The step that is currently being accumulated, and the number of seconds it covers so far.
    open: (Sample, u64),
}

impl Default for History {
    fn default() -> Self {
        let series = |step_seconds| Series { step_seconds, ..Series::default() };
        History(Mutex::new([2, 96].map(series)))
    }
}

impl History {
    /// Takes a sample every second. Never returns.
    pub(super) async fn record(self: Arc<Self>, admin: Arc<AdminHandler>) {
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            seconds.tick().await;
            let sample = Sample::take(&admin.cluster_view, admin.clock.monotonic_ms());
            let sample = Sample { time_ms: admin.clock.now().0, ..sample };
            lock(&self.0).iter_mut().for_each(|series| series.add(&sample));
        }
    }

    /// Returns the steps of a window as per-second rates, oldest first.
    pub(super) fn to_json(&self, window: Window, partitions: u16, with_rows: bool) -> Value {
        let series = &lock(&self.0)[window as usize];
        let rate = |sum: u64| sum.div_ceil(series.step_seconds);
        let steps = series.steps.iter().map(|step| {
            let rows = step.rows.iter().filter(|_| with_rows).map(|sum| rate(*sum));
            json!({
                "timeMs": step.time_ms,
                "reads": rate(step.reads),
                "writes": rate(step.writes),
                "p99Us": step.p99_us,
                "rows": rows.collect::<Vec<_>>(),
            })
        });

        json!({
            "stepSeconds": series.step_seconds,
            "stepsMax": STEPS,
            "partitions": partitions,
            "partitionsPerRow": partitions_per_row(partitions),
            "steps": steps.collect::<Vec<_>>(),
        })
    }
}

impl Sample {
    fn take(view: &ClusterView, now_ms: u64) -> Sample {
        let mut sample = Sample::default();
        let Some(cluster) = view.topology().cluster.clone() else { return sample };

        let per_row = partitions_per_row(cluster.partitions);
        sample.rows = vec![0; usize::from(cluster.partitions).div_ceil(per_row)];
        for partition in 0..cluster.partitions {
            let known = view.partition_leadership(PartitionId(partition));
            if has_leader(&known, now_ms) {
                let reads = u64::from(known.reads_per_second);
                let writes = u64::from(known.writes_per_second);
                sample.reads += reads;
                sample.writes += writes;
                let row = &mut sample.rows[usize::from(partition) / per_row];
                *row = (reads + writes).max(*row);
            }
        }

        let alive = cluster.members.keys().filter(|node| view.is_alive(**node, now_ms));
        sample.p99_us = alive.filter_map(|node| Some(view.load(*node)?.p99_us)).max().unwrap_or(0);
        sample
    }
}

impl Series {
    fn add(&mut self, sample: &Sample) {
        let (sum, seconds) = &mut self.open;
        sum.time_ms = sample.time_ms;
        sum.p99_us = sum.p99_us.max(sample.p99_us);
        sum.reads += sample.reads;
        sum.writes += sample.writes;
        sum.rows.resize(sample.rows.len(), 0);
        sum.rows.iter_mut().zip(&sample.rows).for_each(|(sum, row)| *sum += row);
        *seconds += 1;

        if *seconds == self.step_seconds {
            if self.steps.len() == STEPS {
                self.steps.pop_front();
            }
            self.steps.push_back(std::mem::take(&mut self.open).0);
        }
    }
}

fn partitions_per_row(partitions: u16) -> usize {
    usize::from(partitions).div_ceil(ROWS_MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_keep_their_newest_steps_as_rates() {
        let history = History::default();
        for second in 1..=400 {
            let reads = 10 * (second % 2);
            let rows = vec![4, 0];
            let sample = Sample { time_ms: second, reads, writes: 3, p99_us: 1_000 - second, rows };
            history.0.lock().unwrap().iter_mut().for_each(|series| series.add(&sample));
        }

        let minutes = history.to_json(Window::Minutes, 1_024, true);
        assert_eq!(minutes["steps"].as_array().unwrap().len(), STEPS);
        assert_eq!(minutes["partitionsPerRow"], 16);
        let last = json!({ "timeMs": 400, "reads": 5, "writes": 3, "p99Us": 601, "rows": [4, 0] });
        assert_eq!(minutes["steps"][STEPS - 1], last);
        assert_eq!(history.to_json(Window::Hours, 2, false)["steps"][3]["timeMs"], 384);
    }
}
