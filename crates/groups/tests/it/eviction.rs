//! What a cache keeps under each policy.

use std::ops::Range;

use flin_data::operation::{Condition, Expiry, Reply, Write};
use flin_groups::Input;

use crate::ask;
use crate::test_cluster::node::TestNode;

const HOUR: Expiry = Expiry::In(3_600_000);

fn cache(policy: &str) -> TestNode {
    let mut node = TestNode::cache_of(policy, 200_000);
    node.tell(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    node
}

/// Sets keys that take so many `bytes` each.
fn fill(node: &mut TestNode, numbers: Range<u32>, bytes: usize, expiry: Expiry) {
    for number in numbers {
        let (key, value) = (format!("{number:03}").into(), vec![7; bytes - 3].into());
        let write =
            Write::Set { key, value, expiry, condition: Condition::Always, return_old: false };
        assert_eq!(ask(node, write), Ok(Reply::Ok));
    }
}

fn left(node: &mut TestNode, numbers: Range<u32>) -> i64 {
    let keys = numbers.map(|number| format!("{number:03}").into()).collect();
    ask(node, Write::Delete { keys }).expect("it leads").to_integer().expect("a number")
}

#[test]
fn cache_at_its_limit_keeps_every_key_although_the_first_ones_are_large() {
    let mut node = cache("allkeys-random");
    fill(&mut node, 0..4, 45_000, HOUR);
    fill(&mut node, 4..204, 100, HOUR);
    node.run_seconds(5);
    assert_eq!(left(&mut node, 0..204), 204);
}

#[test]
fn lru_evicts_the_oldest_keys_that_nobody_reads() {
    let mut node = cache("allkeys-lru");
    fill(&mut node, 0..300, 1_000, Expiry::None);
    // The first read makes the leader take a lease.
    node.read_now("000");
    node.turn();
    assert!(node.read_now("000").is_some());
    node.run_seconds(5);
    assert_eq!([0..1, 1..101, 101..300].map(|numbers| left(&mut node, numbers)), [1, 0, 199]);
}

#[test]
fn volatile_policies_find_the_few_keys_with_a_ttl_and_no_others() {
    for policy in ["volatile-lru", "volatile-random"] {
        let mut node = cache(policy);
        fill(&mut node, 0..201, 1_000, Expiry::None);
        fill(&mut node, 201..205, 1_000, HOUR);
        node.run_seconds(5);
        assert_eq!([0..201, 201..205].map(|numbers| left(&mut node, numbers)), [201, 0]);
    }
}
