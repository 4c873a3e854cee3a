//! The content that format 6 adds to the stored data: the id index of a queue.

use redis::Value;
use redis::aio::MultiplexedConnection;

use super::content::send;
use super::format_2::replies;

/// The database that holds these keys in a cluster sample.
const DATABASE: u8 = 7;

/// Requests that put two messages with the same id into the index. Without a deduplication window,
/// they enter it immediately.
const WRITES: [&str; 2] =
    ["Q.CONFIG indexed deduplication-ms 0", "Q.ADD indexed ID a PAYLOAD first ID a PAYLOAD second"];

/// Writes the content of format 6 to a cluster that already has the content of format 5.
pub async fn write(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {DATABASE}")).await;
    for request in WRITES {
        send(redis, request).await;
    }
}

/// Returns the lines that describe the keys that [`write`] creates.
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    send(redis, &format!("SELECT {DATABASE}")).await;
    replies(redis, &["Q.LEN indexed"]).await
}

/// Checks that the index still leads to both messages.
pub async fn check(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {DATABASE}")).await;
    assert_eq!(send(redis, "Q.CANCEL indexed a").await, Value::Int(1));
    assert_eq!(send(redis, "Q.PURGE indexed").await, Value::Int(0));
}
