//! The content that format 5 adds to the stored data: the keys of stream entries, deletion markers,
//! draining members, JSON documents, and queues with unique jobs, schedules and the newer settings.

use redis::Value;
use redis::aio::MultiplexedConnection;

use super::content::send;
use super::format_2::replies;
use super::notation::value;

/// The database that holds these keys in a cluster sample.
const DATABASE: u8 = 7;

/// Requests that store entries with keys. The first entry of each stream is in the year 2100, so
/// that the later ids do not depend on the date.
const TOPIC_WRITES: [&str; 7] = [
    "XADD keyed 4102444800000-0 n 0",
    "T.MPUBLISH keyed ONCE shop 1 ENTRY ada 1 n 1 ENTRY eve 0",
    "T.CREATE prices 1 COMPACT 1",
    "XADD prices[0] 4102444800000-0 n 0",
    "T.MPUBLISH prices ENTRY gold 1 eur 71 ENTRY tin 1 eur 2 ENTRY gold 0",
    "T.JOIN prices billing leaving SESSION 3600000",
    "T.DRAIN prices billing leaving",
];

/// Requests that store every kind of queue row. Their timers are due in several years.
const QUEUE_WRITES: [&str; 9] = [
    "Q.CONFIG unique deduplication-ms 315360000000 visibility-ms 315360000000",
    "Q.ADD unique ID a UNIQUE TIMEOUT 315360000000 PAYLOAD old ID b UNIQUE PAYLOAD cancelled",
    "Q.TAKE unique COUNT 2 ONCE worker 7",
    "Q.ADD unique ID a REPLACE TOKEN t PAYLOAD new",
    "Q.CANCEL unique b",
    "Q.ADD unique ID c GROUP ada PAYLOAD recent",
    "Q.CONFIG unique paused 1 max-leased 5 dead-retention-ms 1000 timeout-ms 2000",
    // The queue is full, so it skips every tick.
    "Q.CONFIG unique max-length 1",
    "Q.CONFIG unique schedule @yearly schedule-payload report",
];

/// Requests that store a document with an expiry, and change it with splices.
const JSON_WRITES: [&str; 4] = [
    "JSON.SET document $ [1,2.5,[true,null],{}]",
    "PEXPIREAT document 4102444800000",
    "JSON.NUMINCRBY document $[*] 0.1",
    "JSON.DEL document $[2][0]",
];

/// Read-only requests for the keys that [`write`] creates.
const STORED_READS: [&str; 7] = [
    "JSON.GET document",
    "PEXPIRETIME document",
    "Q.CONFIG unique",
    "Q.LEN unique",
    "T.FETCH keyed 0",
    "T.FETCH prices[0] 0",
    "XRANGE prices[0] - +",
];

/// Writes the content of format 5 to a cluster that already has the content of format 4.
pub async fn write(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {DATABASE}")).await;
    for request in TOPIC_WRITES.into_iter().chain(QUEUE_WRITES).chain(JSON_WRITES) {
        send(redis, request).await;
    }
}

/// Returns one line for each request in [`STORED_READS`].
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    send(redis, &format!("SELECT {DATABASE}")).await;
    replies(redis, &STORED_READS).await
}

/// Checks what the lines from [`read`] cannot show, namely that a consumer group with a draining
/// member can be decoded, and that a queue still knows its ids, tokens and workers.
pub async fn check(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {DATABASE}")).await;
    send(redis, "T.JOIN prices billing leaving").await;
    assert_eq!(send(redis, "T.LEAVE prices billing leaving").await, Value::Int(1));

    for (request, expected) in [
        ("Q.ADD unique ID a UNIQUE PAYLOAD again", "duplicate"),
        ("Q.ADD unique TOKEN t PAYLOAD again", "added"),
        ("Q.FIND unique a", "new"),
        ("Q.FIND unique c", "recent"),
        ("Q.TAKE unique ONCE worker 7 RETRY", "old"),
    ] {
        let reply = value(&send(redis, request).await);
        assert!(reply.contains(expected) && !reply.contains("cancelled"), "{request}: {reply}");
    }
}
