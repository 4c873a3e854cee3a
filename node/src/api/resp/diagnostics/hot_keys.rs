//! Finds the most frequent keys among sampled requests in bounded memory (Misra and Gries, "Finding
//! repeated elements", 1982).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;
use std::sync::{Mutex, MutexGuard};

use flin_storage::mutex::lock;

/// One in this many requests is sampled.
pub(super) const SAMPLE_RATE: u32 = 256;
/// The maximum number of counters. A key's count is too low by at most the number of samples
/// divided by this value.
const COUNTERS_MAX: usize = 256;
const WINDOW_MS: u64 = 30_000;

/// A database number and a key in that database.
type Key = (u8, Vec<u8>);

/// The sample counts for the last 30 to 60 seconds.
#[derive(Debug, Default)]
pub(crate) struct HotKeys(Mutex<Windows>);

#[derive(Debug, Default)]
struct Windows {
    number: u64,
    current: BTreeMap<Key, u64>,
    previous: BTreeMap<Key, u64>,
}

impl HotKeys {
    pub(super) fn record(&self, key: Key, now_ms: u64) {
        let counts = &mut self.windows(now_ms).current;
        *counts.entry(key).or_default() += 1;
        if counts.len() > COUNTERS_MAX {
            counts.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// Returns the keys with their estimated request counts, hottest first.
    pub(crate) fn hottest(&self, now_ms: u64) -> Vec<(Key, u64)> {
        let windows = self.windows(now_ms);
        let mut counts = windows.previous.clone();
        for (key, count) in &windows.current {
            *counts.entry(key.clone()).or_default() += count;
        }
        // A single sample is no evidence that a key is hot.
        let repeated = counts.into_iter().filter(|(_, count)| *count > 1);
        let mut keys: Vec<_> =
            repeated.map(|(key, count)| (key, count * u64::from(SAMPLE_RATE))).collect();
        keys.sort_by_key(|(_, requests)| Reverse(*requests));
        keys
    }

    fn windows(&self, now_ms: u64) -> MutexGuard<'_, Windows> {
        let mut windows = lock(&self.0);
        let passed = (now_ms / WINDOW_MS).saturating_sub(windows.number);
        windows.number += passed;
        for _ in 0..passed.min(2) {
            windows.previous = mem::take(&mut windows.current);
        }
        windows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_with_one_percent_of_the_requests_is_found_in_bounded_memory() {
        let keys = HotKeys::default();
        for number in 1..=20_000 {
            let name = if number % 100 == 0 { "hot".to_owned() } else { number.to_string() };
            keys.record((0, name.into()), 0);
            assert!(keys.windows(0).current.len() <= COUNTERS_MAX);
        }
        let names: Vec<_> = keys.hottest(0).into_iter().map(|((_, name), _)| name).collect();
        assert_eq!(names, [b"hot"]);
    }

    #[test]
    fn samples_count_for_two_windows() {
        let keys = HotKeys::default();
        let key = (3, b"hot".to_vec());
        for now_ms in [0, WINDOW_MS, WINDOW_MS] {
            keys.record(key.clone(), now_ms);
        }
        assert_eq!(keys.hottest(WINDOW_MS), [(key.clone(), 768)]);
        assert_eq!(keys.hottest(2 * WINDOW_MS), [(key, 512)]);
        assert_eq!(keys.hottest(3 * WINDOW_MS), []);
    }
}
