//! Chooses the keys of requests.

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

/// The largest number of keys: their names have twelve digits.
pub const KEYS_MAX: u64 = 1_000_000_000_000;

/// The skew of the Zipfian distribution, as in YCSB.
const EXPONENT: f64 = 0.99;

/// Scatters the popular keys over the key space. As a prime above [`KEYS_MAX`] it maps the ranks to different
/// keys for every number of keys; it starts like the golden ratio, which puts neighbours far apart.
const SCATTER: u128 = 1_618_033_988_749;

/// How keys are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    #[default]
    Uniform,
    /// Few keys are chosen often (Zipf's law with exponent 0.99); the popular ones are scattered over the key
    /// space.
    Zipfian,
    /// All keys in order, repeatedly.
    Sequential,
}

/// Chooses keys, which are numbered from 0.
#[derive(Debug)]
pub(crate) struct KeyChooser {
    count: u64,
    distribution: Distribution,
    rng: SmallRng,
}

#[derive(Debug)]
enum Distribution {
    Uniform,
    Zipfian(Zipf),
    /// Every `step`th key from `next` on, either `once` or repeatedly.
    Sequential {
        next: u64,
        first: u64,
        step: u64,
        once: bool,
    },
}

impl KeyChooser {
    /// A chooser for `count` keys, for thread `thread` of `threads`.
    pub(crate) fn new(
        distribution: KeyDistribution,
        count: u64,
        thread: usize,
        threads: usize,
        seed: u64,
    ) -> KeyChooser {
        let distribution = match distribution {
            KeyDistribution::Uniform => Distribution::Uniform,
            KeyDistribution::Zipfian => Distribution::Zipfian(Zipf::new(count)),
            KeyDistribution::Sequential => Distribution::sequential(thread, threads, false),
        };
        KeyChooser { count, distribution, rng: SmallRng::seed_from_u64(seed) }
    }

    /// A chooser that returns each key of the thread's share once.
    pub(crate) fn each_once(count: u64, thread: usize, threads: usize) -> KeyChooser {
        let distribution = Distribution::sequential(thread, threads, true);
        KeyChooser { count, distribution, rng: SmallRng::seed_from_u64(0) }
    }

    /// Whether all keys have been chosen once.
    pub(crate) fn is_exhausted(&self) -> bool {
        matches!(self.distribution, Distribution::Sequential { next, once: true, .. } if next >= self.count)
    }

    /// The next key; `None` if all have been chosen once.
    pub(crate) fn next(&mut self) -> Option<u64> {
        match &mut self.distribution {
            Distribution::Uniform => Some(self.rng.random_range(0..self.count)),
            Distribution::Zipfian(zipf) => {
                let rank = zipf.draw(&mut self.rng).min(self.count) - 1;
                Some((u128::from(rank) * SCATTER % u128::from(self.count)) as u64)
            }
            Distribution::Sequential { next, first, step, once } => {
                if *next >= self.count {
                    if *once || *first >= self.count {
                        return None;
                    }
                    *next = *first;
                }
                let key = *next;
                *next += *step;
                Some(key)
            }
        }
    }
}

impl Distribution {
    fn sequential(thread: usize, threads: usize, once: bool) -> Distribution {
        let (first, step) = (thread as u64, threads as u64);
        Distribution::Sequential { next: first, first, step, once }
    }
}

/// Zipf's law: the frequency of rank r is proportional to r to the power of -[`EXPONENT`].
///
/// It uses rejection sampling: a point is drawn below a curve that is 1 up to 1 and then falls as x^-EXPONENT,
/// which lies above the steps of the distribution. A point between the curve and the steps is rejected.
#[derive(Clone, Copy, Debug)]
struct Zipf {
    /// The area below the curve up to the last rank.
    area: f64,
}

impl Zipf {
    fn new(ranks: u64) -> Zipf {
        Zipf { area: ((ranks as f64).powf(1.0 - EXPONENT) - EXPONENT) / (1.0 - EXPONENT) }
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
    use super::*;

    const KEYS: u64 = 1_000;
    const DRAWS: usize = 200_000;

    fn counts(distribution: KeyDistribution) -> Vec<usize> {
        let mut keys = KeyChooser::new(distribution, KEYS, 0, 1, 7);
        let mut counts = vec![0; KEYS as usize];
        (0..DRAWS).for_each(|_| counts[keys.next().unwrap() as usize] += 1);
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
    fn threads_share_the_keys_of_a_fill() {
        let mut seen: Vec<u64> = (0..3)
            .flat_map(|thread| {
                let mut keys = KeyChooser::each_once(10, thread, 3);
                std::iter::from_fn(move || keys.next())
            })
            .collect();
        seen.sort_unstable();
        assert!(seen.into_iter().eq(0..10));
    }

    #[test]
    fn sequential_keys_repeat() {
        let mut keys = KeyChooser::new(KeyDistribution::Sequential, 3, 0, 1, 0);
        let seen: Vec<_> = (0..5).filter_map(|_| keys.next()).collect();
        assert_eq!(seen, [0, 1, 2, 0, 1]);
    }
}
