//! Tests the checker on long histories of a correct store.

use flin_check::linear::{FailureKind, Limits};
use proptest::prelude::*;

use super::check_within;
use super::store::{Prng, Workload, record};

fn long() -> impl Strategy<Value = Workload> {
    let sizes = (10_usize..600, 1_u32..11, 1_u32..5, 1_u8..4);
    let shares = (0_u64..15, 0_u64..20, 0_u64..60);
    let times = (1_u64..5_000, 1_u64..5_000, 1_u64..50_000, 0_u64..2_000);
    (sizes, shares, times, any::<bool>()).prop_map(|(sizes, shares, times, unique_values)| {
        Workload {
            operations: sizes.0,
            clients: sizes.1,
            objects: sizes.2,
            keys_max: sizes.3,
            unknown_percent: shares.0,
            ttl_percent: shares.1,
            pipelined_percent: shares.2,
            latency_us: times.0,
            pause_us: times.1,
            ttl_us: times.2,
            clock_error_us: times.3,
            unique_values,
        }
    })
}

proptest! {
    #[test]
    fn correct_store_has_no_anomalies(workload in long(), seed in any::<u64>()) {
        let history = record(&workload, &mut Prng::new(seed));
        let limits = Limits { clock_error_us: workload.clock_error_us, steps_max: 200_000 };
        let failures = check_within(&history, &limits).expect("a valid history");
        let reported = failures.iter().find(|failure| {
            failure.kind == FailureKind::NotLinearizable
        });
        prop_assert!(reported.is_none(), "{}", reported.expect("just seen"));
    }
}
