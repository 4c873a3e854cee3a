//! A seeded random number generator, and helpers for running a test with many seeds.

use std::ops::Range;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

pub struct Rng(SplitMix64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Rng(SplitMix64::seed_from_u64(seed))
    }

    /// Returns a random number below `limit`, which must be greater than zero.
    pub fn below(&mut self, limit: usize) -> usize {
        (self.0.next_u64() % limit as u64) as usize
    }

    pub fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// Returns a random element of the slice, or `None` if the slice is empty.
    pub fn one_of<T: Copy>(&mut self, of: &[T]) -> Option<T> {
        (!of.is_empty()).then(|| of[self.below(of.len())])
    }
}

/// The seeds to run. If `FLIN_REPLICA_SEED` is set, only that seed runs. Otherwise,
/// `FLIN_REPLICA_SEEDS` sets the number of seeds, which defaults to `count`.
pub struct Seeds {
    pub range: Range<u64>,
    /// Whether the user chose a single seed, in which case the totals are not worth checking.
    pub chosen: bool,
}

impl Seeds {
    pub fn from_environment(count: u64) -> Self {
        let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
        match number("FLIN_REPLICA_SEED") {
            Some(seed) => Seeds { range: seed..seed + 1, chosen: true },
            None => {
                let count = number("FLIN_REPLICA_SEEDS").unwrap_or(count);
                Seeds { range: 0..count, chosen: false }
            }
        }
    }

    /// Calls `run` with each seed, and prints the seed if a run fails.
    pub fn run(&self, story: &str, mut run: impl FnMut(u64)) {
        for seed in self.range.clone() {
            let _named = PrintSeedOnPanic { story, seed };
            run(seed);
        }
    }

    pub fn count(&self) -> u64 {
        self.range.end - self.range.start
    }
}

/// A guard that prints the seed if the test panics while the guard is in scope.
struct PrintSeedOnPanic<'a> {
    story: &'a str,
    seed: u64,
}

impl Drop for PrintSeedOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed: {}, FLIN_REPLICA_SEED={}", self.story, self.seed);
        }
    }
}
