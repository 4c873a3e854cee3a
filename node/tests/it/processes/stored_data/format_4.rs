//! What format 4 adds to the content of stored data: FIFO groups, retry delays, and timers that are far away.

use redis::aio::MultiplexedConnection;

use super::content::say;
use super::format_2::replies;

/// The database of the keys in a sample of a cluster.
const DATABASE: u8 = 5;

/// Requests that create everything in the selected database.
pub const WRITES: [&str; 7] = [
    "Q.CONFIG grouped retry-delay-ms 315360000000 retry-delay-max-ms 315360000000",
    "Q.PUSH grouped GROUP ada VALUES first second",
    "Q.TAKE grouped VISIBLE 315360000000",
    "Q.PUSH grouped GROUP eve VALUES third fourth",
    "XADD retained 4102444800000-0 n 1",
    "T.CONFIG retained RETENTION-MS 1000",
    "Q.PUSH grouped TTL 315360000000 VALUES fifth",
];
/// Requests that show it.
pub const READS: [&str; 4] =
    ["Q.CONFIG grouped", "Q.LEN grouped", "T.CONFIG retained", "XRANGE retained - +"];

pub async fn write(redis: &mut MultiplexedConnection) {
    say(redis, &format!("SELECT {DATABASE}")).await;
    for request in WRITES {
        say(redis, request).await;
    }
}

pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    say(redis, &format!("SELECT {DATABASE}")).await;
    replies(redis, &READS).await
}
