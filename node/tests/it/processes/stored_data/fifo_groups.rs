//! The FIFO groups in the stored data, which include a group in each possible state.

use std::collections::BTreeMap;
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Value, cmd, from_redis_value_ref};

use super::content::{query, send};
use super::dev_cluster::TIMEOUT;
use super::notation::items;

/// The longest lease or delay that a queue allows.
const TEN_YEARS_MS: u64 = 10 * 365 * DAY_MS;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The number of FIFO groups in the sharded queue.
const SHARDED_GROUPS: usize = 8;

/// Requests that empty the queue `groups`. Their replies do not depend on the date.
pub const DRAIN: [&str; 7] = [
    "Q.LEN groups",
    "Q.DEAD groups",
    "Q.REDRIVE groups",
    "Q.POP groups COUNT 100",
    "Q.POP groups COUNT 100",
    "Q.POP groups COUNT 100",
    "Q.LEN groups",
];

/// Creates the queues in the selected database.
pub async fn write(redis: &mut MultiplexedConnection) {
    write_ready_groups(redis).await;
    write_waiting_groups(redis).await;

    send(redis, "Q.CONFIG sharded shards 4").await;
    for group in 0..SHARDED_GROUPS {
        send(redis, &format!("Q.PUSH sharded GROUP g{group} VALUES {group}-1 {group}-2")).await;
    }
}

/// Writes FIFO groups whose active message is ready. The priorities increase, so each take returns
/// a message from the group that was pushed last.
async fn write_ready_groups(redis: &mut MultiplexedConnection) {
    send(redis, "Q.CONFIG groups max-deliveries 2 retry-delay-ms 0").await;
    send(redis, "Q.PUSH groups GROUP dead PRIORITY 1 VALUES dead-1 dead-2 dead-3").await;
    for _ in 0..2 {
        fail_next(redis, "groups", "broken").await;
    }

    send(redis, "Q.PUSH groups GROUP retried PRIORITY 2 VALUES retried-1 retried-2").await;
    fail_next(redis, "groups", "busy").await;

    send(redis, "Q.PUSH groups GROUP redriven PRIORITY 3 VALUES redriven-1 redriven-2").await;
    for _ in 0..2 {
        fail_next(redis, "groups", "offline").await;
    }
    send(redis, "Q.REDRIVE groups REASON offline").await;

    send(redis, "Q.PUSH groups GROUP done PRIORITY 4 VALUES done-1").await;
    send(redis, "Q.POP groups").await;

    let ids = send(redis, "Q.PUSH groups GROUP removed VALUES removed-1 removed-2 removed-3").await;
    let blocked: u64 = from_redis_value_ref(&items(&ids)[1]).expect("an id");
    send(redis, &format!("Q.REMOVE groups {blocked}")).await;

    send(redis, "Q.PUSH groups GROUP urgent VALUES urgent-1").await;
    send(redis, "Q.PUSH groups GROUP urgent PRIORITY 9 VALUES urgent-2").await;
    send(redis, "Q.PUSH groups VALUES ungrouped").await;
}

/// Writes FIFO groups whose active message is leased, waiting for a retry, or delayed.
async fn write_waiting_groups(redis: &mut MultiplexedConnection) {
    send(redis, &format!("Q.CONFIG waiting retry-delay-ms {TEN_YEARS_MS}")).await;
    send(redis, "Q.PUSH waiting GROUP leased VALUES leased-1 leased-2").await;
    let receipt = lease_next(redis, "waiting", TEN_YEARS_MS).await;
    // This key expires shortly before the lease and the delays end.
    send(redis, &format!("SET waiting:receipt {receipt} PX {}", TEN_YEARS_MS - DAY_MS)).await;

    send(redis, "Q.PUSH waiting GROUP retried VALUES retried-1 retried-2").await;
    fail_next(redis, "waiting", "busy").await;

    let delayed = format!("Q.PUSH waiting GROUP delayed DELAY {TEN_YEARS_MS} VALUES delayed-1");
    send(redis, &delayed).await;
    send(redis, "Q.PUSH waiting GROUP delayed VALUES delayed-2").await;
}

/// Checks the queues in the selected database, and consumes their messages.
pub async fn check(redis: &mut MultiplexedConnection) {
    check_ready_groups(redis).await;
    check_waiting_groups(redis).await;
    check_sharded_groups(redis).await;
}

async fn check_ready_groups(redis: &mut MultiplexedConnection) {
    assert_eq!(lengths(redis, "groups").await, "dead 1, delayed 5, leased 0, ready 6");
    assert_eq!(messages(redis, "Q.DEAD groups").await, ["dead-1 (2)"]);
    assert_eq!(
        messages(redis, "Q.PEEK groups COUNT 3").await,
        ["redriven-2 (0)", "retried-1 (1)", "dead-2 (0)"]
    );

    // A new message must join its stored group, unless that group has already been emptied.
    send(redis, "Q.PUSH groups GROUP removed VALUES removed-4").await;
    send(redis, "Q.PUSH groups GROUP done VALUES done-2").await;
    send(redis, "Q.REDRIVE groups").await;

    for expected in [
        "redriven-2 retried-1 dead-2 removed-1 urgent-1 ungrouped done-2",
        "urgent-2 redriven-1 retried-2 dead-1 removed-3",
        "dead-3 removed-4",
    ] {
        assert_eq!(pop_ready(redis, "groups").await.join(" "), expected);
    }
    assert_eq!(lengths(redis, "groups").await, "dead 0, delayed 0, leased 0, ready 0");
}

async fn check_waiting_groups(redis: &mut MultiplexedConnection) {
    let receipt: Option<String> = query(redis, cmd("GET").arg("waiting:receipt")).await;
    let Some(receipt) = receipt else {
        // The sample is ten years old, so its leases and delays are expiring. The messages must
        // still exist.
        let lengths: BTreeMap<String, u64> = query(redis, cmd("Q.LEN").arg("waiting")).await;
        assert_eq!(lengths.values().sum::<u64>(), 6);
        return;
    };

    assert_eq!(lengths(redis, "waiting").await, "dead 0, delayed 5, leased 1, ready 0");
    assert_eq!(send(redis, &format!("Q.ACK waiting {receipt}")).await, Value::Int(1));

    // The stored retry delay also applies to a new failure.
    assert_eq!(messages(redis, "Q.PEEK waiting COUNT 100").await, ["leased-2 (0)"]);
    fail_next(redis, "waiting", "busy").await;
    assert_eq!(lengths(redis, "waiting").await, "dead 0, delayed 5, leased 0, ready 0");
}

async fn check_sharded_groups(redis: &mut MultiplexedConnection) {
    let more_shards = cmd("Q.CONFIG").arg(&["sharded", "shards", "8"]).exec_async(redis).await;
    let error = more_shards.expect_err("the queue has messages in FIFO groups");
    assert!(error.to_string().contains("group"), "{error}");

    // If a message landed in a different shard than the rest of its group, its priority would let
    // it overtake them.
    for group in 0..SHARDED_GROUPS {
        send(redis, &format!("Q.PUSH sharded GROUP g{group} PRIORITY 9 VALUES {group}-3")).await;
    }
    assert_eq!(lengths(redis, "sharded").await, "dead 0, delayed 16, leased 0, ready 8");

    let deadline = Instant::now() + TIMEOUT;
    let mut popped = Vec::new();
    while popped.len() < 3 * SHARDED_GROUPS {
        assert!(Instant::now() < deadline, "only {popped:?}");
        popped.extend(pop_ready(redis, "sharded").await);
    }

    // The sort is stable, so it keeps the order within each group.
    popped.sort_by_key(|payload| payload.chars().next());
    let expected: Vec<_> = (0..SHARDED_GROUPS)
        .flat_map(|group| (1..=3).map(move |number| format!("{group}-{number}")))
        .collect();
    assert_eq!(popped, expected);
}

/// Leases the next message from a queue and returns its receipt.
pub async fn lease_next(redis: &mut MultiplexedConnection, queue: &str, lease_ms: u64) -> String {
    let taken = send(redis, &format!("Q.TAKE {queue} VISIBLE {lease_ms}")).await;
    from_redis_value_ref(&items(&items(&taken)[0])[1]).expect("a receipt")
}

/// Leases the next message from a queue and returns it to the queue as failed.
pub async fn fail_next(redis: &mut MultiplexedConnection, queue: &str, reason: &str) {
    let receipt = lease_next(redis, queue, DAY_MS).await;
    let returned = send(redis, &format!("Q.NACK {queue} REASON {reason} RECEIPTS {receipt}")).await;
    assert_eq!(returned, Value::Int(1));
}

/// Sends a request and returns the messages in its reply, each formatted as its payload and
/// delivery count.
pub async fn messages(redis: &mut MultiplexedConnection, request: &str) -> Vec<String> {
    let describe = |message: &Value| {
        let deliveries: u32 = from_redis_value_ref(&items(message)[3]).expect("a number");
        format!("{} ({deliveries})", payload(message))
    };
    items(&send(redis, request).await).iter().map(describe).collect()
}

/// Removes the messages that are ready, and returns their payloads.
async fn pop_ready(redis: &mut MultiplexedConnection, queue: &str) -> Vec<String> {
    let popped = send(redis, &format!("Q.POP {queue} COUNT 100")).await;
    items(&popped).iter().map(payload).collect()
}

fn payload(message: &Value) -> String {
    from_redis_value_ref(&items(message)[2]).expect("a payload")
}

/// Returns the number of messages in each state. Blocked messages count as delayed.
async fn lengths(redis: &mut MultiplexedConnection, queue: &str) -> String {
    let lengths: BTreeMap<String, u64> = query(redis, cmd("Q.LEN").arg(queue)).await;
    let lengths: Vec<_> = lengths.iter().map(|(state, count)| format!("{state} {count}")).collect();
    lengths.join(", ")
}
