//! Tests of which keys a cache keeps under each eviction policy.

use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

use flin_data::database::Database;
use flin_data::keys::EngineKey;
use flin_data::operation::{Condition, ExpireCondition, ExpireTime, Expiry, Reply, Write};
use flin_groups::Input;
use flin_groups::eviction_policy::CACHE_IS_FULL;
use flin_groups::routing::requests::RequestError;

use crate::query;
use crate::test_cluster::PARTITION;
use crate::test_cluster::node::{TestNode, poll};

const HOUR: Expiry = Expiry::In(3_600_000);

fn cache(policy: &str) -> TestNode {
    started(TestNode::new_cache(policy, 200_000))
}

fn started(mut node: TestNode) -> TestNode {
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    node
}

/// Returns a write that sets a key with a total size of `bytes`.
fn set(number: u32, bytes: usize, expiry: Expiry) -> Write {
    let key = format!("{number:03}").into();
    let value = vec![7; bytes - 3].into();
    Write::Set { key, value, expiry, condition: Condition::Always, return_old: false }
}

fn fill(node: &mut TestNode, numbers: Range<u32>, bytes: usize, expiry: Expiry) {
    numbers.for_each(|number| assert_eq!(query(node, set(number, bytes, expiry)), Ok(Reply::Ok)));
}

fn full() -> Result<Reply, RequestError> {
    Err(RequestError::NoSpace(CACHE_IS_FULL.into()))
}

fn count_remaining_by_deleting(node: &mut TestNode, numbers: Range<u32>) -> i64 {
    let keys = numbers.map(|number| format!("{number:03}").into()).collect();
    query(node, Write::Delete { keys }).expect("it leads").to_integer().expect("a number")
}

#[test]
fn cache_at_its_limit_keeps_every_key_even_if_the_first_ones_are_large() {
    let mut node = cache("allkeys-random");
    fill(&mut node, 0..4, 45_000, HOUR);
    fill(&mut node, 4..204, 100, HOUR);
    node.run_seconds(5);
    assert_eq!(count_remaining_by_deleting(&mut node, 0..204), 204);
}

#[test]
fn lru_evicts_the_oldest_unread_keys_regardless_of_size() {
    let mut node = cache("allkeys-lru");
    fill(&mut node, 0..1, 50_000, Expiry::None);
    for number in 1..300 {
        fill(&mut node, number..number + 1, 1_000, Expiry::None);
        node.read_now("000");
    }
    node.run_seconds(1);
    assert_eq!(
        [0..1, 1..150, 150..300].map(|numbers| count_remaining_by_deleting(&mut node, numbers)),
        [1, 0, 150]
    );
    assert_eq!(node.metrics.keys_evicted.get(), 149);
}

#[test]
fn evicted_keys_do_not_displace_the_last_use_of_the_newest_key() {
    // The table has capacity for only eight last-use entries.
    let mut node = started(TestNode::cache_with_last_uses("allkeys-lru", 200_000, 0));
    fill(&mut node, 0..200, 1_000, Expiry::None);
    fill(&mut node, 200..201, 100_000, Expiry::None);
    node.run_seconds(5);
    assert_ne!(node.engine.last_use(&EngineKey::Data(b"200").to_bytes(PARTITION)), 0);
    assert_eq!(
        [0..200, 200..201].map(|numbers| count_remaining_by_deleting(&mut node, numbers)),
        [100, 1]
    );
}

#[test]
fn limit_holds_between_two_sweeps() {
    let mut node = cache("allkeys-random");
    fill(&mut node, 0..900, 1_000, Expiry::None);
    assert_eq!(count_remaining_by_deleting(&mut node, 0..900), 200);
}

#[test]
fn volatile_policies_find_the_few_keys_with_a_ttl_and_no_others() {
    for policy in ["volatile-lru", "volatile-random", "volatile-ttl"] {
        let mut node = cache(policy);
        fill(&mut node, 0..4, 1_000, HOUR);
        fill(&mut node, 4..205, 1_000, Expiry::None);
        node.run_seconds(5);
        assert_eq!(
            [0..4, 4..205].map(|numbers| count_remaining_by_deleting(&mut node, numbers)),
            [0, 201],
            "{policy}"
        );
    }
}

#[test]
fn cache_with_nothing_to_evict_rejects_growth_until_space_is_freed() {
    for policy in ["noeviction", "volatile-lru"] {
        let mut node = cache(policy);
        fill(&mut node, 0..201, 1_000, Expiry::None);
        assert_eq!(query(&mut node, Write::set("more", "1")), full(), "{policy}");
        let script = Database::SYSTEM.key(&"script".into());
        assert_eq!(query(&mut node, Write::set(script, "1")), Ok(Reply::Ok));

        assert_eq!(count_remaining_by_deleting(&mut node, 0..2), 2);
        assert_eq!(query(&mut node, Write::set("more", "1")), Ok(Reply::Ok));
    }
}

#[test]
fn full_cache_accepts_writes_again_once_a_key_gets_a_ttl() {
    let mut node = cache("volatile-ttl");
    fill(&mut node, 0..201, 1_000, Expiry::None);
    assert_eq!(query(&mut node, Write::set("more", "1")), full());

    let at = ExpireTime::In(3_600_000);
    let condition = ExpireCondition::Always;
    for key in ["000", "001"] {
        assert_eq!(
            query(&mut node, Write::Expire { key: key.into(), at, condition }),
            Ok(Reply::Int(1))
        );
    }
    node.run_seconds(1);
    assert_eq!(query(&mut node, Write::set("more", "1")), Ok(Reply::Ok));
}

#[test]
fn non_evictable_keys_stay_within_the_limit_when_mixed_with_evictable_keys() {
    let mut node = cache("volatile-lru");
    for number in 0..400 {
        let _pending = [
            node.write(set(2 * number, 1_000, HOUR)),
            node.write(set(2 * number + 1, 1_000, Expiry::None)),
        ];
        node.turn();
    }
    node.run_seconds(1);
    assert!((200..=202).contains(&count_remaining_by_deleting(&mut node, 0..800)));
}

/// Returns a cache that is filled with `count` keys of ten bytes each. Their last-use entries
/// compete for space in a small table.
fn cache_of_small_keys(count: u64) -> TestNode {
    let mut node = started(TestNode::cache_with_last_uses("allkeys-lru", 10 * count, 1 << 18));
    let groups = node.groups.clone();
    let small = (0..count).map(|number| Write::set(format!("{number:05}"), "small"));
    for writes in small.into_iter().collect::<Vec<_>>().chunks(20_000) {
        run_until_done(&mut node, Box::pin(groups.write(PARTITION, writes.to_vec())));
    }
    node
}

fn run_until_done(node: &mut TestNode, mut request: Pin<Box<impl Future + ?Sized>>) {
    for _ in 0..100 {
        if poll(&mut request).is_some() {
            return;
        }
        node.turn();
    }
    panic!("the request still waits");
}

#[test]
fn large_writes_do_not_outrun_the_eviction_of_small_keys() {
    let mut node = cache_of_small_keys(20_000);
    for earlier in 0..3 {
        let written = node.write(set(earlier, 60_000, Expiry::None));
        run_until_done(&mut node, written);
        assert!(node.metrics.keys_evicted.get() >= u64::from(earlier) * 5_900);
    }
}

#[test]
fn write_waits_at_most_half_a_second_for_an_eviction() {
    let [early, late] = [499, 500].map(|waited_ms| {
        let mut node = cache_of_small_keys(60_000);
        let large = node.write(set(0, 590_000, Expiry::None));
        run_until_done(&mut node, large);
        let next = node.write(Write::set("next", "1"));
        node.turn();
        node.advance_clock(Duration::from_millis(waited_ms));
        run_until_done(&mut node, next);
        node.metrics.keys_evicted.get()
    });
    assert!(early >= 59_000 && late < 30_000, "{early} and {late} keys were evicted before it");
}

#[test]
fn cache_that_had_nothing_to_evict_resumes_eviction_when_refilled() {
    let mut node = cache("volatile-lru");
    fill(&mut node, 0..201, 1_000, Expiry::None);
    assert_eq!(query(&mut node, Write::set("more", "1")), full());
    assert_eq!(count_remaining_by_deleting(&mut node, 0..3), 3);
    fill(&mut node, 300..310, 1_000, HOUR);
}
