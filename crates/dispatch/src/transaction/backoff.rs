//! Tracks which kinds of transactions the executors have declined. Every declined attempt wastes
//! time, so each kind backs off exponentially.

use std::sync::{Mutex, MutexGuard};

use flin_storage::mutex::lock;

/// The number of backoff slots. Kinds that hash to the same slot share a backoff.
const SLOTS: usize = 256;
/// The cap on the count of consecutive rejections. At the cap, a kind skips `2^REFUSALS_MAX - 1`
/// attempts after each rejection.
const REFUSALS_MAX: u8 = 6;

/// An exponential backoff for each kind of request.
pub(crate) struct Backoff(Vec<Mutex<KindBackoff>>);

#[derive(Default)]
struct KindBackoff {
    refusals: u8,
    skips: u8,
}

impl Default for Backoff {
    fn default() -> Self {
        Backoff((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl Backoff {
    /// Returns whether the next request of `kind` should skip its attempt. Each call uses up one
    /// skip.
    pub(crate) fn skips(&self, kind: u64) -> bool {
        let mut backoff = self.of(kind);
        let skips = backoff.skips;
        backoff.skips = skips.saturating_sub(1);
        skips > 0
    }

    /// Records the result of an attempt. A rejection lengthens the backoff, and a success resets
    /// it.
    pub(crate) fn record(&self, kind: u64, is_refused: bool) {
        let mut backoff = self.of(kind);
        *backoff = match is_refused {
            true => KindBackoff {
                refusals: REFUSALS_MAX.min(backoff.refusals + 1),
                skips: (1 << backoff.refusals) - 1,
            },
            false => KindBackoff::default(),
        };
    }

    fn of(&self, kind: u64) -> MutexGuard<'_, KindBackoff> {
        lock(&self.0[kind as usize % SLOTS])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeatedly_rejected_kind_skips_more_requests_each_time() {
        let backoff = Backoff::default();
        let skipped_after = |is_refused| {
            backoff.record(7, is_refused);
            assert!(!backoff.skips(8), "other kinds are not affected");
            (0..).take_while(|_| backoff.skips(7)).count()
        };
        assert_eq!([true; 8].map(skipped_after), [0, 1, 3, 7, 15, 31, 63, 63]);
        assert_eq!([false, true, true].map(skipped_after), [0, 0, 1]);
    }
}
