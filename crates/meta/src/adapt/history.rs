//! Keeps the last minute of reports from all nodes, and detects steady joint work in them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use flin_storage::ids::{NodeId, PartitionId};

use super::usage::{NodeUsage, PartitionUsage, Usage};
use crate::ClusterState;

/// The minimum time between samples. Nodes report about once a second, so sampling more often adds
/// nothing.
const SAMPLE_INTERVAL_MIN_MS: u64 = 900;
/// The maximum time between samples. After a longer gap, the earlier samples are too stale to use.
const SAMPLE_INTERVAL_MAX_MS: u64 = 30_000;

const PERIOD_S: u64 = 5;
const PERIODS_MAX: usize = 12;
/// The time span that a full history covers.
pub(super) const WINDOW_S: u64 = PERIOD_S * PERIODS_MAX as u64;

/// The number of periods in which joint work must reach its threshold to count as steady.
const STEADY_PERIODS: usize = 4;
/// The minimum time for which joint work must have lasted in order to count as steady.
pub(super) const STEADY_S: u64 = PERIOD_S * STEADY_PERIODS as u64;

/// The steadiness threshold for a single partition, in joint requests per second.
const STEADY_RATE: f64 = 2.0;
/// The steadiness threshold for the combined joint work of all partitions that are not steady on
/// their own. Each request is counted in at least two partitions.
const COMBINED_STEADY_RATE: f64 = 4.0;
/// The steadiness threshold for joint work that is scattered over more partitions than a node
/// should hold. Such a tie keeps the whole cluster from spreading, whereas this little work only
/// gets a few milliseconds slower without it.
const SCATTERED_STEADY_RATE: f64 = 100.0;
/// A partition stands out from scattered joint work if its rate is this many times higher. Random
/// variation stays far below this factor.
const STANDOUT_FACTOR: f64 = 4.0;

/// The rate of ordered work that can hold a group, in operations per second.
const HOLD_RATE: f64 = 1_000.0;
/// The share of a group's operations that must be ordered work for a hold.
const HOLD_SHARE: f64 = 1.0 / 3.0;

const SATURATED_PERCENT: f64 = 85.0;
const SATURATED_S: u64 = 180;

/// The latest reports at one point in time. Rates are per second.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The rate of reads and writes in each partition.
    pub operations: Vec<u32>,
    /// The rate of joint requests in each partition, summed over all nodes.
    pub joint: Vec<u32>,
    /// The rate of ordered work in each partition, summed over all nodes.
    pub ordered: Vec<u32>,
    /// See [`Usage::required`].
    pub required: BTreeSet<PartitionId>,
    /// The reports of the nodes that are up.
    pub nodes: BTreeMap<NodeId, NodeSample>,
}

/// The values that one node has reported. See [`NodeUsage`] for the fields.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "the fields are those of `NodeUsage`")]
pub struct NodeSample {
    pub busy_percent: u32,
    pub connections: u64,
    pub commands: u64,
    pub routed_commands: u64,
}

/// The samples from the last minute.
#[derive(Debug, Default)]
pub struct History {
    /// The completed periods, oldest first.
    periods: VecDeque<Period>,
    /// The samples in the current period.
    open: Vec<Sample>,
    opened_ms: u64,
    sampled_ms: Option<u64>,
    required: BTreeSet<PartitionId>,
    /// How long each node has been continuously saturated.
    saturated_s: BTreeMap<NodeId, u64>,
}

/// The averages of the samples in one period.
#[derive(Debug, Default)]
struct Period {
    operations: Vec<f64>,
    joint: Vec<f64>,
    ordered: Vec<f64>,
    nodes: BTreeMap<NodeId, NodeUsage>,
}

impl History {
    /// Calls `sample` and records the result, unless the previous sample is too recent. `now_ms` is
    /// a monotonic time.
    pub fn record(&mut self, now_ms: u64, sample: impl FnOnce() -> Sample) {
        match self.sampled_ms.map(|sampled_ms| now_ms.saturating_sub(sampled_ms)) {
            Some(..SAMPLE_INTERVAL_MIN_MS) => return,
            Some(..=SAMPLE_INTERVAL_MAX_MS) => {}
            _ => *self = History { opened_ms: now_ms, ..History::default() },
        }

        let mut sample = sample();
        self.required = mem::take(&mut sample.required);
        self.sampled_ms = Some(now_ms);
        self.open.push(sample);

        if now_ms - self.opened_ms >= PERIOD_S * 1_000 {
            self.opened_ms = now_ms;
            self.close_period();
        }
    }

    fn close_period(&mut self) {
        let samples = mem::take(&mut self.open);
        let weight = 1.0 / samples.len() as f64;
        let mut period = Period::default();
        for sample in &samples {
            add_rates(&mut period.operations, &sample.operations, weight);
            add_rates(&mut period.joint, &sample.joint, weight);
            add_rates(&mut period.ordered, &sample.ordered, weight);
            for (node, reported) in &sample.nodes {
                add_node(period.nodes.entry(*node).or_default(), &reported.into(), weight);
            }
        }

        let saturated = period.nodes.iter().filter(|(_, n)| n.busy_percent >= SATURATED_PERCENT);
        let extend = |node: &NodeId| (*node, self.saturated_s.get(node).unwrap_or(&0) + PERIOD_S);
        self.saturated_s = saturated.map(|(node, _)| extend(node)).collect();

        if self.periods.len() == PERIODS_MAX {
            self.periods.pop_front();
        }
        self.periods.push_back(period);
    }

    /// Returns the average rates for the cluster in `state`. The caller fills in the sizes, the
    /// disk information and the current time.
    pub fn usage(&self, state: &ClusterState) -> Usage {
        let mut usage = self.averages(state.partitions, normal_share(state));
        for group in state.data_groups() {
            if self.has_heavy_ordered_work(state.partitions_of(group), &usage.steady) {
                usage.ordered_groups.insert(group);
            }
        }
        usage
    }

    /// Returns whether ordered work justifies a hold on a group with these `partitions`. The work
    /// in `steady` partitions does not count, because their ties keep them together anyway.
    fn has_heavy_ordered_work(
        &self,
        partitions: &BTreeSet<PartitionId>,
        steady: &BTreeSet<PartitionId>,
    ) -> bool {
        let untied = partitions - steady;
        let is_heavy = |period: &Period| {
            let operations = sum_rates(&period.operations, partitions);
            sum_rates(&period.ordered, &untied) >= HOLD_RATE.max(operations * HOLD_SHARE)
        };
        self.check_periods(is_heavy) == (true, true)
    }

    fn averages(&self, partitions: u16, share: usize) -> Usage {
        let weight = 1.0 / self.periods.len().max(1) as f64;
        let mut operations = vec![0.0; partitions.into()];
        let mut joint = vec![0.0; partitions.into()];
        let mut nodes = BTreeMap::<_, NodeUsage>::new();
        for period in &self.periods {
            add_rates(&mut operations, &period.operations, weight);
            add_rates(&mut joint, &period.joint, weight);
            for (node, average) in &period.nodes {
                add_node(nodes.entry(*node).or_default(), average, weight);
            }
        }

        for (node, usage) in &mut nodes {
            usage.is_saturated = self.saturated_s.get(node).is_some_and(|s| *s >= SATURATED_S);
        }

        let partition =
            |(operations, joint)| PartitionUsage { operations, joint, ..PartitionUsage::default() };
        Usage {
            now_s: 0,
            observed_s: self.periods.len() as u64 * PERIOD_S,
            steady: self.steady_partitions(&joint, share),
            required: self.required.clone(),
            ordered_groups: BTreeSet::new(),
            partitions: operations.into_iter().zip(joint).map(partition).collect(),
            nodes,
        }
    }

    /// Returns the partitions that have steady joint work, given the `average` joint rate of each
    /// partition and a node's normal `share` of the partitions.
    fn steady_partitions(&self, average: &[f64], share: usize) -> BTreeSet<PartitionId> {
        let all = || (0..).map(PartitionId).take(average.len());
        let (mut candidates, scattered) = self.split_off_scattered(average, share);
        if self.check_joint_rate(&scattered, SCATTERED_STEADY_RATE) == (true, true) {
            candidates.extend(scattered);
        }

        let (busy, quiet): (Vec<_>, Vec<_>) = candidates
            .into_iter()
            .partition(|partition| self.check_joint_rate(&[*partition], STEADY_RATE).0);

        let mut steady: BTreeSet<_> = busy
            .into_iter()
            .filter(|partition| self.check_joint_rate(&[*partition], STEADY_RATE).1)
            .collect();
        if self.check_joint_rate(&quiet, COMBINED_STEADY_RATE) == (true, true) {
            steady.extend(quiet);
        }

        // A workload whose keys span most partitions will soon touch the remaining ones too.
        if steady.len() * 4 > average.len() * 3 { all().collect() } else { steady }
    }

    /// Divides the partitions with joint work into at most `share` partitions on which the work is
    /// concentrated, and the scattered rest.
    fn split_off_scattered(
        &self,
        average: &[f64],
        share: usize,
    ) -> (Vec<PartitionId>, Vec<PartitionId>) {
        // The busiest partition that does not fit into the share shows the level of scattered work.
        let mut descending = average.to_vec();
        descending.sort_by(|one, other| other.total_cmp(one));
        let scattered_rate = descending.get(share).copied().unwrap_or(0.0);

        let mut concentrated = Vec::new();
        let mut scattered = Vec::new();
        for (partition, rate) in (0..).map(PartitionId).zip(average) {
            // With many partitions, a trickle on random keys fits into the share in any one minute,
            // but its ties would add up. It differs from a small set in that it does not recur.
            if *rate > scattered_rate * STANDOUT_FACTOR && self.is_recurring(partition) {
                concentrated.push(partition);
            } else if *rate > 0.0 {
                scattered.push(partition);
            }
        }
        (concentrated, scattered)
    }

    /// Returns whether `partition` had any joint work in enough periods to be steady.
    fn is_recurring(&self, partition: PartitionId) -> bool {
        let index = usize::from(partition.0);
        let rates = self.periods.iter().filter_map(|period| period.joint.get(index));
        rates.filter(|rate| **rate > 0.0).count() >= STEADY_PERIODS
    }

    /// Compares the combined joint work of `partitions` with `rate`. Returns whether it reached the
    /// rate often enough to be steady, and whether it reached the rate in the last period.
    fn check_joint_rate(&self, partitions: &[PartitionId], rate: f64) -> (bool, bool) {
        self.check_periods(|period| sum_rates(&period.joint, partitions) >= rate)
    }

    /// Returns whether a threshold was reached often enough to be steady, and whether it was
    /// reached in the last period.
    fn check_periods(&self, is_reached: impl Fn(&Period) -> bool) -> (bool, bool) {
        let count = self.periods.iter().filter(|period| is_reached(period)).count();
        (count >= STEADY_PERIODS, self.periods.back().is_some_and(is_reached))
    }
}

impl From<&NodeSample> for NodeUsage {
    fn from(sample: &NodeSample) -> Self {
        NodeUsage {
            busy_percent: sample.busy_percent.into(),
            connections: sample.connections as f64,
            commands: sample.commands as f64,
            routed_commands: sample.routed_commands as f64,
            ..NodeUsage::default()
        }
    }
}

/// Returns the number of partitions that each node holds in an even layout. Ties must be known
/// before a scale-up, so a small cluster counts as having twice as many nodes as replicas.
fn normal_share(state: &ClusterState) -> usize {
    let replicas = usize::from(state.replication_factor);
    let nodes = state.serving().count().max(2 * replicas);
    usize::from(state.partitions) * replicas / nodes
}

fn sum_rates<'p>(rates: &[f64], partitions: impl IntoIterator<Item = &'p PartitionId>) -> f64 {
    partitions.into_iter().filter_map(|id| rates.get(usize::from(id.0))).sum()
}

fn add_rates(sums: &mut Vec<f64>, rates: &[impl Into<f64> + Copy], weight: f64) {
    sums.resize(sums.len().max(rates.len()), 0.0);
    for (sum, rate) in sums.iter_mut().zip(rates) {
        *sum += (*rate).into() * weight;
    }
}

fn add_node(sum: &mut NodeUsage, node: &NodeUsage, weight: f64) {
    sum.busy_percent += node.busy_percent * weight;
    sum.connections += node.connections * weight;
    sum.commands += node.commands * weight;
    sum.routed_commands += node.routed_commands * weight;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which of 64 partitions are steady after `seconds` seconds. `joint` lists the
    /// partitions that are used in each second.
    fn steady_after(seconds: u64, joint: impl Fn(u64) -> Vec<u64>) -> Vec<u16> {
        steady_among(64, seconds, joint)
    }

    fn steady_among(partitions: u16, seconds: u64, joint: impl Fn(u64) -> Vec<u64>) -> Vec<u16> {
        let mut history = History::default();
        for second in 0..=seconds {
            let mut rates = vec![0; partitions.into()];
            joint(second).into_iter().for_each(|partition| rates[partition as usize] += 1);
            history.record(second * 1_000, || Sample { joint: rates, ..Sample::default() });
        }

        let usage = history.averages(partitions, usize::from(partitions / 2));
        usage.steady.iter().map(|partition| partition.0).collect()
    }

    /// Returns the partitions of `uses` keys in the given second. The keys cover 61 partitions.
    fn scatter(second: u64, uses: u64) -> Vec<u64> {
        (0..uses).map(|key| (second * uses + key) * 7 % 61).collect()
    }

    #[test]
    fn busy_pair_is_steady_after_twenty_seconds_and_an_occasional_request_is_not() {
        let joint = |second| {
            let stray = if second % 10 == 0 { vec![20, 21] } else { Vec::new() };
            [[3, 9].repeat(50), stray].concat()
        };
        assert_eq!(steady_after(15, joint), [0; 0]);
        assert_eq!(steady_after(20, joint), [3, 9]);
        assert_eq!(steady_after(600, joint), [3, 9]);
    }

    #[test]
    fn scattered_keys_are_steady_only_from_100_uses_per_second() {
        let steady = |uses| steady_after(60, |second| scatter(second, uses)).len();
        assert_eq!([6, 90, 110].map(steady), [0, 0, 64]);
    }

    #[test]
    fn busy_pair_stays_steady_beside_a_trickle_and_does_not_make_it_steady() {
        let joint = |second| [[3, 9].repeat(500), scatter(second, 20)].concat();
        assert_eq!(steady_after(60, joint), [3, 9]);
    }

    #[test]
    fn small_set_is_steady_at_one_request_per_second() {
        assert_eq!(steady_after(20, |_| vec![1, 2, 3, 4, 5]), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn trickle_that_wanders_over_many_partitions_is_not_steady() {
        let joint = |second: u64| (0..6).map(|key| second * 6 + key).collect();
        assert_eq!(steady_among(1_024, 60, joint), [0; 0]);
    }

    #[test]
    fn bursts_and_finished_workloads_are_not_steady() {
        let until =
            |end| move |second| if second < end { [3, 9].repeat(5_000) } else { Vec::new() };
        assert_eq!(steady_after(30, until(8)), [0; 0]);
        assert_eq!(steady_after(55, until(45)), [0; 0]);
    }

    #[test]
    fn node_is_saturated_only_after_three_minutes_without_a_break() {
        let is_saturated = |seconds: u64, pause: u64| {
            let mut history = History::default();
            for second in 0..=seconds {
                let busy_percent = if second / 10 == pause / 10 { 20 } else { 99 };
                let nodes = [(NodeId(1), NodeSample { busy_percent, ..NodeSample::default() })];
                history
                    .record(second * 1_000, || Sample { nodes: nodes.into(), ..Sample::default() });
            }
            history.averages(1, 1).nodes[&NodeId(1)].is_saturated
        };
        assert_eq!(
            [(170, 999), (185, 999), (185, 100)].map(|(s, p)| is_saturated(s, p)),
            [false, true, false]
        );
    }
}
