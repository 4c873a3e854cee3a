//! Measures the speed of the linearizability checker on long histories, both correct and corrupted.

mod store;

use std::time::{Duration, Instant};

use flin_check::linear::{FailureKind, Limits, check};

use store::{Prng, Workload, corrupt, record};

const SEEDS: u64 = 300;

fn main() {
    let usual = Workload {
        operations: 2_000,
        clients: 10,
        objects: 12,
        keys_max: 3,
        unknown_percent: 3,
        ttl_percent: 0,
        ttl_us: 50_000,
        clock_error_us: 500,
        pipelined_percent: 0,
        unique_values: true,
        latency_us: 5_000,
        pause_us: 1_000,
    };
    measure("usual", &usual);
    measure("three objects", &Workload { objects: 3, ..usual.clone() });
    measure("lives", &Workload { ttl_percent: 8, ..usual.clone() });
    measure("sent ahead", &Workload { pipelined_percent: 50, ..usual.clone() });
    measure("repeated values", &Workload { unique_values: false, ..usual.clone() });
    measure("10% unknown", &Workload { unknown_percent: 10, ..usual.clone() });
    measure(
        "10% unknown, lives",
        &Workload { unknown_percent: 10, ttl_percent: 8, ..usual.clone() },
    );
    measure("one object", &Workload { objects: 1, keys_max: 1, ..usual.clone() });
    measure("one object of 3 keys", &Workload { objects: 1, keys_max: 3, ..usual.clone() });
    let all = Workload { ttl_percent: 8, pipelined_percent: 30, unknown_percent: 10, ..usual };
    measure("everything, repeated", &Workload { unique_values: false, ..all });
}

fn measure(name: &str, workload: &Workload) {
    for corrupted in [false, true] {
        let mut sum = Duration::ZERO;
        let mut longest = Duration::ZERO;
        let mut not = 0;
        let mut undecided = 0;
        for seed in 0..SEEDS {
            let mut prng = Prng::new(seed);
            let mut history = record(workload, &mut prng);
            if corrupted {
                corrupt(&mut history, &mut prng);
            }

            let limits = Limits { clock_error_us: workload.clock_error_us, steps_max: 1_000_000 };
            let begin = Instant::now();
            let failures = check(&history, &limits).expect("a valid history");
            let took = begin.elapsed();
            sum += took;
            longest = longest.max(took);

            let is = |kind| u64::from(failures.iter().any(|failure| failure.kind == kind));
            not += is(FailureKind::NotLinearizable);
            undecided += is(FailureKind::Undecided);
            if !corrupted && not > 0 {
                println!("{name}, seed {seed}: a correct history was reported\n{}", failures[0]);
                return;
            }
        }

        let mean = sum / SEEDS as u32;
        let kind = if corrupted { "spoilt" } else { "correct" };
        println!(
            "{name:22} {kind:8} mean {mean:>10.2?}  longest {longest:>10.2?}  \
             not {not:>3}  undecided {undecided:>3}"
        );
    }
}
