//! Measures commands and bytes per second, for INFO.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::stats::Stats;

/// The number of commands, bytes received and bytes sent during the last second.
#[derive(Default)]
pub(super) struct Rates([AtomicU64; 3]);

impl Rates {
    pub(super) fn get(&self) -> [u64; 3] {
        self.0.each_ref().map(|rate| rate.load(Relaxed))
    }

    /// Updates the rates once per second. Never returns.
    pub(super) async fn measure(&self, stats: &Stats) {
        let calls = || stats.commands().map(|counts| counts.calls).sum();
        let totals = || [calls(), stats.input_bytes.get(), stats.output_bytes.get()];
        loop {
            let before = totals();
            let since = Instant::now();
            sleep(Duration::from_secs(1)).await;
            for ((rate, before), now) in self.0.iter().zip(before).zip(totals()) {
                let per_second = (now - before) as f64 / since.elapsed().as_secs_f64();
                rate.store(per_second.round() as u64, Relaxed);
            }
        }
    }
}
