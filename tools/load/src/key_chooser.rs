//! Chooses the keys of requests.

use std::iter::{Cycle, StepBy};
use std::ops::Range;

use rand::Rng as _;
use rand::rngs::SmallRng;

/// The largest number of keys: their names have twelve digits.
pub const KEYS_MAX: u64 = 1_000_000_000_000;

/// The skew of the Zipfian distribution, as in YCSB.
const EXPONENT: f64 = 0.99;

/// Scatters the popular keys over the key space. As a prime above [`KEYS_MAX`] it maps the ranks to
/// different keys for every number of keys; it starts like the golden ratio, which puts neighbours
/// far apart.
const SCATTER: u128 = 1_618_033_988_749;

/// How keys are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    #[default]
    Uniform,
    /// Few keys are chosen often (Zipf's law with exponent 0.99); the popular ones are scattered
    /// over the key space.
    Zipfian,
    /// All keys in order, repeatedly.
    Sequential,
}

/// The keys of one thread where they go in order: the threads take them in turns.
type Share = StepBy<Range<u64>>;

/// Chooses keys, which are numbered from 0.
#[derive(Debug)]
pub(crate) enum KeyChooser {
    Uniform(Range<u64>),
    Zipfian(Zipf),
    Sequential(Cycle<Share>),
    EachOnce(Share),
}

impl KeyChooser {
    /// A chooser for `count` keys, for the thread that has this `share` of them.
    pub(crate) fn new(distribution: KeyDistribution, count: u64, share: Share) -> KeyChooser {
        match distribution {
            KeyDistribution::Uniform => KeyChooser::Uniform(0..count),
            KeyDistribution::Zipfian => KeyChooser::Zipfian(Zipf::new(count)),
            KeyDistribution::Sequential => KeyChooser::Sequential(share.cycle()),
        }
    }

    /// Whether all keys have been chosen once.
    pub(crate) fn is_exhausted(&self) -> bool {
        matches!(self, KeyChooser::EachOnce(keys) if keys.clone().next().is_none())
    }

    /// The next key; `None` if all have been chosen once.
    pub(crate) fn next(&mut self, rng: &mut SmallRng) -> Option<u64> {
        match self {
            KeyChooser::Uniform(keys) => Some(rng.random_range(keys.clone())),
            KeyChooser::Zipfian(zipf) => {
                let rank = zipf.draw(rng).min(zipf.ranks) - 1;
                Some((u128::from(rank) * SCATTER % u128::from(zipf.ranks)) as u64)
            }
            KeyChooser::Sequential(keys) => keys.next(),
            KeyChooser::EachOnce(keys) => keys.next(),
        }
    }
}

/// Zipf's law: the frequency of rank r is proportional to r to the power of -[`EXPONENT`].
///
/// It uses rejection sampling: a point is drawn below a curve that is 1 up to 1 and then falls as
/// x^-EXPONENT, which lies above the steps of the distribution. A point between the curve and the
/// steps is rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Zipf {
    ranks: u64,
    /// The area below the curve up to the last rank.
    area: f64,
}

impl Zipf {
    fn new(ranks: u64) -> Zipf {
        Zipf { ranks, area: ((ranks as f64).powf(1.0 - EXPONENT) - EXPONENT) / (1.0 - EXPONENT) }
    }

    /// A random rank, from 1.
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
