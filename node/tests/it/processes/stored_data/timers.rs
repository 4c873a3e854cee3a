//! Timers that are pending when a sample is stored, and overdue when a later version opens it.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;

use super::content::{YEAR_2100_MS, send};
use super::dev_cluster::TIMEOUT;
use super::fifo_groups::{fail_next, lease_next, messages};
use super::notation::value;

/// The delay of the timers in a sample. It gives a busy host enough time to stop the nodes before
/// they fire.
pub const SAMPLE_DELAY_MS: u64 = 30_000;
/// The delay of the timers in data that the same test reads back.
pub const SHORT_DELAY_MS: u64 = 100;

/// Sets a timer of each kind in the selected database.
pub async fn write(redis: &mut MultiplexedConnection, delay_ms: u64) {
    send(redis, "Q.CONFIG timer:lease max-deliveries 1").await;
    send(redis, "Q.PUSH timer:lease GROUP ada VALUES first second").await;
    lease_next(redis, "timer:lease", delay_ms).await;

    send(redis, &format!("Q.CONFIG timer:retry retry-delay-ms {delay_ms}")).await;
    send(redis, "Q.PUSH timer:retry GROUP ada VALUES first second").await;
    fail_next(redis, "timer:retry", "busy").await;

    for request in [
        &format!("Q.PUSH timer:delay GROUP ada DELAY {delay_ms} VALUES first"),
        "Q.PUSH timer:delay GROUP ada VALUES second",
        &format!("Q.PUSH timer:ttl GROUP ada TTL {delay_ms} VALUES first"),
        "Q.PUSH timer:ttl GROUP ada VALUES second",
        "XADD timer:retention * n 1",
        &format!("XADD timer:retention {YEAR_2100_MS}-0 n 2"),
        &format!("T.CONFIG timer:retention RETENTION-MS {delay_ms}"),
    ] {
        send(redis, request).await;
    }
}

/// Waits until the timers in the selected database have fired. The function only reads, because a
/// write would fire its key's timers even if the timer index had lost them.
pub async fn assert_all_fire(redis: &mut MultiplexedConnection) {
    let deadline = Instant::now() + TIMEOUT;
    for (request, expected) in [
        ("Q.DEAD timer:lease", "first (1)"),
        ("Q.PEEK timer:lease COUNT 100", "second (0)"),
        ("Q.PEEK timer:retry COUNT 100", "first (1)"),
        ("Q.PEEK timer:delay COUNT 100", "first (0)"),
        ("Q.PEEK timer:ttl COUNT 100", "second (0)"),
    ] {
        let has_fired = async || messages(redis, request).await == [expected];
        wait_until(deadline, &format!("{request} returns {expected}"), has_fired).await;
    }

    let retained = format!("[[b'{YEAR_2100_MS}-0', [b'n', b'2']]]");
    let has_fired = async || value(&send(redis, "XRANGE timer:retention - +").await) == retained;
    wait_until(deadline, "the retention removes the first entry", has_fired).await;
}

async fn wait_until(deadline: Instant, what: &str, mut condition: impl AsyncFnMut() -> bool) {
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
