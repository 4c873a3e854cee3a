//! Tests that one client's command does not overtake what another client's command has started.

use flin_commands::Mode;
use futures::FutureExt as _;

use super::ports::open;
use super::wire::{Wire, shown};
use crate::test_cluster::{Layout, TestCluster, key_in, partition, wait_until};

async fn next_reply(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a reply"))
}

/// Asserts that `wire` gets no reply while `other` writes to partition 3 many times.
async fn assert_waits(wire: &mut Wire, other: &mut Wire) {
    for _ in 0..20 {
        assert_eq!(other.query(&format!("SET {} v", key_in(3))).await, "OK");
    }
    assert_eq!(wire.reply().now_or_never(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn write_waits_for_the_messages_of_an_earlier_transaction_on_its_key() {
    let cluster = TestCluster::start(Layout::TWO_GROUPS).await;
    let ports = [open(&cluster, 1, Mode::Proxy).await, open(&cluster, 2, Mode::Proxy).await];
    let messages = &cluster.node(1).messages;
    let [lock, neighbor, remote] = [0, 1, 7].map(key_in);

    // Node 1 runs the release in its executor, as a slow script, or across both groups.
    let release = "redis.call('PUBLISH', 'news', 1) for _, key in ipairs(KEYS) do \
                   redis.call('DEL', key) end";
    let releases = [
        format!(r#"EVAL "{release}" 1 {lock}"#),
        format!(r#"EVAL "{release}" 2 {neighbor} {lock}"#),
        format!(r#"EVAL "for i = 1, 3000000 do end {release}" 1 {lock}"#),
        format!(r#"EVAL "{release}" 2 {lock} {remote}"#),
    ];
    let acquisitions = [
        (0, format!("SET {lock} next NX"), "OK"),
        (1, format!("SET {lock} next NX"), "OK"),
        (1, format!("MSETNX {} next {lock} next", key_in(6)), ":1"),
    ];

    let mut holder = Wire::connect(ports[0].address).await;
    let mut other = Wire::connect(ports[0].address).await;
    for release in &releases {
        for (node, acquisition, expected) in &acquisitions {
            holder.check_pipeline(&format!("FLUSHALL => OK\nSET {lock} first => OK")).await;
            messages.set_held(true);
            holder.send(format!("{release}\r\n")).await;
            wait_until(async || messages.is_awaited()).await;

            let mut next = Wire::connect(ports[*node].address).await;
            next.send(format!("{acquisition}\r\n")).await;
            assert_waits(&mut next, &mut other).await;

            messages.set_held(false);
            assert_eq!(next_reply(&mut holder).await, "nil", "{release}");
            assert_eq!(next_reply(&mut next).await, *expected, "{release}, {acquisition}");
            wait_until(async || !messages.is_awaited()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_move_gets_the_first_value_although_its_destination_is_locked() {
    let cluster = TestCluster::start(Layout::TWO_GROUPS).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let [source, destination, remote] = [0, 1, 7].map(key_in);
    assert_ne!(partition(&destination), partition(&remote));
    let mut other = Wire::connect(port.address).await;

    let mut waiters = Vec::new();
    for pop in [format!("BLMOVE {source} {destination} LEFT LEFT 0"), format!("BLPOP {source} 0")] {
        let mut waiter = Wire::connect(port.address).await;
        waiter.send(format!("{pop}\r\n")).await;
        waiters.push(waiter);

        let blocked = format!("blocked_clients:{}", waiters.len());
        wait_until(async || other.query("INFO clients").await.contains(&blocked)).await;
        assert_waits(waiters.last_mut().unwrap(), &mut other).await;
    }

    // A transaction keeps its locks until its messages are delivered.
    let messages = &cluster.node(1).messages;
    messages.set_held(true);
    let mut locker = Wire::connect(port.address).await;
    let script = "redis.call('PUBLISH', 'news', 1) redis.call('DEL', KEYS[1], KEYS[2])";
    let fill = format!("RPUSH {destination} old");
    assert_eq!(locker.query(&fill).await, ":1");
    locker.send(format!("EVAL \"{script}\" 2 {destination} {remote}\r\n")).await;
    wait_until(async || messages.is_awaited()).await;

    let mut pusher = Wire::connect(port.address).await;
    pusher.send(format!("RPUSH {source} first second\r\n")).await;
    assert_waits(&mut waiters[1], &mut other).await;

    messages.set_held(false);
    assert_eq!(next_reply(&mut waiters[0]).await, r#""first""#);
    assert_eq!(next_reply(&mut waiters[1]).await, format!(r#"["{source}" "second"]"#));
}
