//! Reads from followers, in a cluster of three nodes of which one may be isolated.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Expiry, Reply};
use flin_groups::STALENESS_MAX;

use crate::test_cluster::{TICKS_MAX, TestCluster};

fn value(text: &'static str) -> Option<Reply> {
    Some(Reply::Bytes(Bytes::from_static(text.as_bytes())))
}

#[test]
fn isolated_follower_answers_until_it_is_too_stale() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "a", "1", Expiry::None);
    assert_eq!(
        cluster.read(follower, "a"),
        value("1"),
        "the first read waits for a freshness check"
    );
    cluster.write(leader, "a", "2", Expiry::None);
    cluster.isolated = Some(follower);
    cluster.write(leader, "a", "3", Expiry::None);
    let isolated_at = cluster.elapsed;
    let alone = loop {
        let alone = cluster.elapsed - isolated_at;
        let Some(reply) = cluster.read(follower, "a") else { break alone };
        assert_ne!(Some(reply), value("3"), "the follower cannot know this write");
        assert!(alone <= STALENESS_MAX, "what was written {alone:?} ago is missing");
        cluster.run_tick();
    };
    assert!(alone > STALENESS_MAX / 2, "it was fresh, and stopped to answer after {alone:?}");

    cluster.isolated = None;
    for _ in 0..TICKS_MAX {
        cluster.run_tick();
        if cluster.read(follower, "a") == value("3") {
            return;
        }
    }
    panic!("the follower is connected again and does not answer");
}

#[test]
fn follower_leaves_expired_keys_to_the_leader() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.write(leader, "brief", "1", Expiry::In(1_000));
    cluster.write(leader, "lasting", "2", Expiry::None);
    assert_eq!(cluster.read(follower, "brief"), value("1"));
    // It does not get the command that removes the key.
    cluster.isolated = Some(follower);
    cluster.nodes.iter().for_each(|node| node.advance_clock(Duration::from_millis(1_000)));
    assert_eq!(cluster.read(follower, "brief"), None);
    assert_eq!(cluster.read(follower, "lasting"), value("2"));
}
