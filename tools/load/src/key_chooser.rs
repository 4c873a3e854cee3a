//! Key selection for requests.

use std::iter::{Cycle, StepBy};
use std::ops::Range;

use rand::Rng as _;
use rand::rngs::SmallRng;

/// The maximum number of keys. Key names have twelve digits.
pub const KEYS_MAX: u64 = 1_000_000_000_000;

/// The skew of the Zipfian distribution, as in YCSB.
const EXPONENT: f64 = 0.99;

/// The multiplier that scatters popular keys across the key space. It is a prime above
/// [`KEYS_MAX`], so it maps distinct ranks to distinct keys for any number of keys. Its leading
/// digits match the golden ratio, which puts neighbouring ranks far apart.
const SCATTER_MULTIPLIER: u128 = 1_618_033_988_749;

/// How keys are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    #[default]
    Uniform,
    /// A few keys are chosen most of the time (Zipf's law with exponent 0.99). The popular keys are
    /// scattered across the key space.
    Zipfian,
    /// All keys are chosen in order, repeatedly.
    Sequential,
}

/// One thread's share of the keys when they are used in order. Keys are assigned to threads
/// round-robin.
type Share = StepBy<Range<u64>>;

/// A generator of keys, which are numbered from 0.
#[derive(Debug)]
pub(crate) enum KeyChooser {
    Uniform(Range<u64>),
    Zipfian(Zipf),
    Sequential(Cycle<Share>),
    EachOnce(Share),
}

impl KeyChooser {
    /// Creates a chooser over `count` keys for the thread that owns `share`.
    pub(crate) fn new(distribution: KeyDistribution, count: u64, share: Share) -> KeyChooser {
        match distribution {
            KeyDistribution::Uniform => KeyChooser::Uniform(0..count),
            KeyDistribution::Zipfian => KeyChooser::Zipfian(Zipf::new(count)),
            KeyDistribution::Sequential => KeyChooser::Sequential(share.cycle()),
        }
    }

    /// Returns whether an `EachOnce` chooser has used all of its keys.
    pub(crate) fn is_exhausted(&self) -> bool {
        matches!(self, KeyChooser::EachOnce(keys) if keys.clone().next().is_none())
    }

    /// Returns the next key, or `None` if the chooser is exhausted.
    pub(crate) fn next(&mut self, rng: &mut SmallRng) -> Option<u64> {
        match self {
            KeyChooser::Uniform(keys) => Some(rng.random_range(keys.clone())),
            KeyChooser::Zipfian(zipf) => {
                let rank = zipf.draw(rng).min(zipf.ranks) - 1;
                Some((u128::from(rank) * SCATTER_MULTIPLIER % u128::from(zipf.ranks)) as u64)
            }
            KeyChooser::Sequential(keys) => keys.next(),
            KeyChooser::EachOnce(keys) => keys.next(),
        }
    }
}

/// A sampler for Zipf's law, where the frequency of rank r is proportional to r to the power of
/// -[`EXPONENT`].
///
/// It uses rejection sampling. A point is drawn under a curve that equals 1 up to x = 1 and then
/// falls as x^-EXPONENT. The curve is never below the distribution's step function, and points that
/// fall between the curve and the steps are rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Zipf {
    ranks: u64,
    /// The area under the curve up to the last rank.
    area: f64,
}

impl Zipf {
    fn new(ranks: u64) -> Zipf {
        Zipf { ranks, area: ((ranks as f64).powf(1.0 - EXPONENT) - EXPONENT) / (1.0 - EXPONENT) }
    }

    /// Draws a random rank. Ranks start at 1.
    fn draw(self, rng: &mut SmallRng) -> u64 {
        loop {
            let area = self.area * rng.random::<f64>();
            if area < 1.0 {
                return 1;
            }
            let x = (area * (1.0 - EXPONENT) + EXPONENT).powf(1.0 / (1.0 - EXPONENT));
            let rank = x.floor() + 1.0;
            if rng.random::<f64>() < (x / rank).powf(EXPONENT) {
                return rank as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    const KEYS: u64 = 1_000;
    const DRAWS: usize = 200_000;

    fn counts(distribution: KeyDistribution) -> Vec<usize> {
        let mut keys = KeyChooser::new(distribution, KEYS, (0..KEYS).step_by(1));
        let mut rng = SmallRng::seed_from_u64(7);
        let mut counts = vec![0; KEYS as usize];
        (0..DRAWS).for_each(|_| counts[keys.next(&mut rng).unwrap() as usize] += 1);
        counts
    }

    #[test]
    fn zipfian_frequencies_follow_the_rank() {
        let counts = counts(KeyDistribution::Zipfian);
        let mut sorted = counts.clone();
        sorted.sort_unstable_by(|a, b| b.cmp(a));
        // The frequency of rank r is r^-0.99 / H, where H, the sum over 1,000 ranks, is 7.73.
        for (rank, share) in [(1, 0.1294), (2, 0.0651), (10, 0.0132), (100, 0.001_355)] {
            let expected = share * DRAWS as f64;
            let seen = sorted[rank - 1] as f64;
            assert!(
                (seen - expected).abs() < expected * 0.15,
                "rank {rank}: {seen}, not {expected}"
            );
        }
        let hot: Vec<usize> = (0..counts.len()).filter(|key| counts[*key] > DRAWS / 50).collect();
        assert!(hot.len() >= 4 && hot.windows(2).all(|pair| pair[1] - pair[0] > 1), "{hot:?}");
    }

    #[test]
    fn uniform_frequencies_are_even() {
        let counts = counts(KeyDistribution::Uniform);
        let mean = DRAWS / KEYS as usize;
        assert!(counts.iter().all(|count| (mean / 2..mean * 2).contains(count)), "{counts:?}");
    }

    #[test]
    fn fill_is_exhausted_after_the_last_key_of_its_share() {
        let mut keys = KeyChooser::EachOnce((1..5).step_by(3));
        let mut rng = SmallRng::seed_from_u64(0);
        let seen = [(); 3].map(|()| (keys.next(&mut rng), keys.is_exhausted()));
        assert_eq!(seen, [(Some(1), false), (Some(4), true), (None, true)]);
    }

    #[test]
    fn sequential_keys_repeat() {
        let mut keys = KeyChooser::new(KeyDistribution::Sequential, 5, (0..5).step_by(2));
        let mut rng = SmallRng::seed_from_u64(0);
        let seen: Vec<_> = (0..5).filter_map(|_| keys.next(&mut rng)).collect();
        assert_eq!(seen, [0, 2, 4, 0, 2]);
    }
}
