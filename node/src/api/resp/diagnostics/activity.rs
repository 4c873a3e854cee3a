//! Estimates the requests and the execution time of the busiest users, commands and keys, in
//! bounded memory.
//!
//! A request is sampled with a probability that is proportional to its *cost*, which is its
//! execution time plus one microsecond. Each sample counts with the inverse of that probability.
//! A rare slow command is thus always counted, and a frequent fast one is rarely sampled. The
//! probabilities adapt so that a node takes about the same number of samples at any load.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use flin_proto::admin::Grouping;
use flin_storage::mutex::lock;

const SAMPLES_PER_SECOND: u64 = 256;
/// The limit on the cost per sample. It also limits how many requests an idle node misses before
/// it notices that its load is gone.
const COST_PER_SAMPLE_MAX: u32 = 4_096;
const WINDOW_MS: u64 = 5_000;
/// The number of windows in a minute.
const WINDOWS_MAX: u64 = 12;
/// The number of rows at which a table is pruned, and the number of rows that remain.
const ROWS_MAX: usize = 512;
const ROWS_KEPT: usize = 128;

/// A user, a command or a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Name {
    /// The database of a key.
    pub(crate) database: u8,
    pub(crate) text: Bytes,
}

/// A sampled request.
pub(super) struct Sample {
    pub(super) user: Bytes,
    pub(super) command: Bytes,
    pub(super) keys: Vec<Name>,
    pub(super) duration_us: u32,
    /// The number of requests that the sample represents.
    pub(super) weight: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Totals {
    pub(crate) requests: f64,
    pub(crate) busy_us: f64,
    samples: u32,
}

/// The activity of a node's clients in the last minute.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// The cost at which a request is certain to be sampled.
    cost_per_sample: AtomicU32,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The windows that have samples, oldest first.
    windows: VecDeque<Window>,
    /// When the sampling rate was last adapted, and the number of samples since then.
    adapted_ms: u64,
    samples: u64,
}

#[derive(Debug, Default)]
struct Window {
    number: u64,
    /// A table for each [`Grouping`].
    tables: [Table; 3],
}

#[derive(Debug, Default)]
struct Table(HashMap<Name, Totals>);

impl Activity {
    /// Decides whether to sample a request, and returns the sample's weight.
    #[inline]
    pub(super) fn draw(&self, duration_us: u32) -> Option<f64> {
        let cost = duration_us.saturating_add(1);
        let limit = self.cost_per_sample.load(Relaxed).max(cost);
        (fastrand::u32(..limit) < cost).then(|| f64::from(limit) / f64::from(cost))
    }

    pub(super) fn record(&self, sample: Sample, now_ms: u64) {
        let Sample { user, command, keys, duration_us, weight } = sample;
        let totals =
            Totals { requests: weight, busy_us: weight * f64::from(duration_us), samples: 1 };

        let mut state = lock(&self.state);
        state.samples += 1;
        self.adapt(&mut state, now_ms);

        let tables = &mut state.current_window(now_ms).tables;
        tables[Grouping::User as usize].add(Name { database: 0, text: user }, totals);
        tables[Grouping::Command as usize].add(Name { database: 0, text: command }, totals);
        for key in keys {
            tables[Grouping::Key as usize].add(key, totals);
        }
    }

    /// Returns the totals per second over the last 5 to 10 seconds, busiest first.
    pub(crate) fn rates(&self, by: Grouping, now_ms: u64) -> Vec<(Name, Totals)> {
        let first = (now_ms / WINDOW_MS).saturating_sub(1);
        let seconds = (now_ms - first * WINDOW_MS).max(1) as f64 / 1_000.0;

        let mut rows = self.sum(by, first, now_ms).into_busiest(ROWS_KEPT);
        for (_, totals) in &mut rows {
            totals.requests /= seconds;
            totals.busy_us /= seconds;
        }
        rows
    }

    /// Returns the keys with their numbers of requests in the last minute, hottest first.
    pub(crate) fn hot_keys(&self, now_ms: u64) -> Vec<(Name, u64)> {
        let first = (now_ms / WINDOW_MS + 1).saturating_sub(WINDOWS_MAX);
        let mut keys = Vec::new();
        for (key, totals) in self.sum(Grouping::Key, first, now_ms).0 {
            // A single sample is no evidence that a key is hot.
            if totals.samples > 1 {
                keys.push((key, totals.requests.round() as u64));
            }
        }
        keys.sort_unstable_by(|a, b| (b.1, &a.0).cmp(&(a.1, &b.0)));
        keys
    }

    /// Adds up the tables from the window with the number `first` on.
    fn sum(&self, by: Grouping, first: u64, now_ms: u64) -> Table {
        let mut state = lock(&self.state);
        self.adapt(&mut state, now_ms);

        let mut sum = Table::default();
        for window in state.windows.iter().filter(|window| window.number >= first) {
            for (name, totals) in &window.tables[by as usize].0 {
                sum.0.entry(name.clone()).or_default().add(*totals);
            }
        }
        sum
    }

    /// Adapts the sampling rate once per second, or as soon as there are too many samples.
    fn adapt(&self, state: &mut State, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(state.adapted_ms).max(1);
        if elapsed_ms < 1_000 && state.samples < SAMPLES_PER_SECOND {
            return;
        }

        // Limit the growth, or a short burst would leave the next second almost unsampled.
        let current = u64::from(self.cost_per_sample.load(Relaxed).max(1));
        let ideal = current * state.samples * 1_000 / (elapsed_ms * SAMPLES_PER_SECOND);
        let next = ideal.min(4 * current).min(COST_PER_SAMPLE_MAX.into());
        self.cost_per_sample.store(next as u32, Relaxed);
        state.adapted_ms = now_ms;
        state.samples = 0;
    }
}

impl State {
    fn current_window(&mut self, now_ms: u64) -> &mut Window {
        let number = now_ms / WINDOW_MS;
        if self.windows.back().is_none_or(|last| last.number < number) {
            self.windows.retain(|window| window.number + WINDOWS_MAX > number);
            for table in self.windows.back_mut().into_iter().flat_map(|last| &mut last.tables) {
                table.prune();
            }
            self.windows.push_back(Window { number, ..Window::default() });
        }
        self.windows.back_mut().expect("there is a current window")
    }
}

impl Table {
    fn add(&mut self, name: Name, totals: Totals) {
        self.0.entry(name).or_default().add(totals);
        if self.0.len() >= ROWS_MAX {
            self.prune();
        }
    }

    fn prune(&mut self) {
        self.0 = std::mem::take(self).into_busiest(ROWS_KEPT).into_iter().collect();
    }

    fn into_busiest(self, count: usize) -> Vec<(Name, Totals)> {
        let cost = |totals: &Totals| totals.busy_us + totals.requests;
        let mut rows: Vec<_> = self.0.into_iter().collect();
        rows.sort_unstable_by(|a, b| cost(&b.1).total_cmp(&cost(&a.1)));
        rows.truncate(count);
        rows
    }
}

impl Totals {
    fn add(&mut self, other: Totals) {
        self.requests += other.requests;
        self.busy_us += other.busy_us;
        self.samples += other.samples;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes a request of the user and on the key `name`, and returns whether it was sampled.
    fn observe(
        activity: &Activity,
        name: impl Fn() -> String,
        duration_us: u32,
        now_ms: u64,
    ) -> bool {
        let Some(weight) = activity.draw(duration_us) else { return false };
        let user = Bytes::from(name());
        let keys = vec![Name { database: 0, text: user.clone() }];
        activity.record(Sample { user, command: "get".into(), keys, duration_us, weight }, now_ms);
        true
    }

    #[test]
    fn heavy_load_is_estimated_from_few_samples_in_bounded_memory() {
        fastrand::seed(1);
        let activity = Activity::default();
        let mut samples = 0;

        // For a minute, 2% of 20,000 requests per second use one key, and all others their own.
        for number in 0..1_200_000_u64 {
            let now_ms = number / 20;
            let name = || if number % 50 == 0 { "hot".to_owned() } else { number.to_string() };
            samples += u64::from(observe(&activity, name, 1, now_ms));
            if number % 20_000 == 0 {
                assert!(observe(&activity, || "slow".to_owned(), 30_000, now_ms));
            }
        }

        assert!(samples < 2 * 60 * SAMPLES_PER_SECOND, "{samples} samples");
        let state = lock(&activity.state);
        let rows =
            state.windows.iter().flat_map(|window| &window.tables).map(|table| table.0.len());
        assert!(rows.sum::<usize>() <= 3 * (ROWS_MAX + 11 * ROWS_KEPT));
        drop(state);

        let (key, requests) = activity.hot_keys(59_999).remove(0);
        assert!(key.text == "hot" && (18_000..30_000).contains(&requests), "{key:?} {requests}");

        let (user, totals) = activity.rates(Grouping::User, 59_999).remove(0);
        assert_eq!((&user.text[..], totals.requests.round()), (&b"slow"[..], 1.0));
        assert_eq!((totals.busy_us / 1_000.0).round(), 30.0);

        let requests = activity.rates(Grouping::Command, 59_999)[0].1.requests;
        assert!((18_000.0..22_000.0).contains(&requests), "{requests}");
    }

    #[test]
    fn light_load_is_counted_exactly_and_forgotten_after_a_minute() {
        let activity = Activity::default();
        for now_ms in [0, WINDOW_MS, WINDOW_MS] {
            observe(&activity, || "key".to_owned(), 0, now_ms);
        }

        let key = Name { database: 0, text: "key".into() };
        assert_eq!(activity.hot_keys(59_999), [(key.clone(), 3)]);
        assert_eq!(activity.hot_keys(60_000), [(key, 2)]);
        assert_eq!(activity.hot_keys(65_000), []);
        assert_eq!(activity.rates(Grouping::Key, 3 * WINDOW_MS), []);
    }
}
