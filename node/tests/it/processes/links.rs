//! Tests the links that carry forwarded requests.

use flin_proto::admin::Member;

use super::cluster::Cluster;
use super::proxy::Proxy;
use super::pubsub::connect;
use super::scale::settled;
use crate::resp::wire::Wire;

/// The first byte of a link for forwarded requests, in a cluster without a peer secret.
const FORWARD_LINK: u8 = b'X';
/// The number of counters, which is enough for every partition to have some.
const COUNTERS: usize = 32;

/// Starts four leaders. A proxy in front of the last one cuts up to `cuts` of its links for
/// forwarded requests, each after `cut_after` bytes.
async fn cluster_with_proxy(cut_after: usize, cuts: usize) -> (Cluster, Proxy) {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.regroup(4).await;

    let node = cluster.reserve();
    let target = cluster.peer_address(node);
    let proxy = Proxy::cutting_some(target, Some(FORWARD_LINK), cut_after, cuts).await;
    cluster.set(node, "advertised-peer-address", proxy.address());
    cluster.launch(node);

    let leads = |member: &Member| member.leaders > 0;
    cluster.poll_status(0, |answer| settled(answer, 4) && answer.members.iter().all(leads)).await;
    (cluster, proxy)
}

/// Increments all counters, and checks that each of them reaches `expected`.
async fn increment_all(wire: &mut Wire, expected: usize) {
    for counter in 0..COUNTERS {
        assert_eq!(wire.query(&format!("INCR c{counter}")).await, format!(":{expected}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn write_runs_exactly_once_if_its_link_breaks() {
    let (cluster, proxy) = cluster_with_proxy(4 << 10, 5).await;
    let mut wire = connect(&cluster, 0).await;

    let mut rounds = 0;
    while proxy.cuts_left() > 0 {
        rounds += 1;
        assert!(rounds < 1_000, "the requests do not use the link");
        increment_all(&mut wire, rounds).await;
    }
    increment_all(&mut wire, rounds + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn requests_are_forwarded_through_a_proxy_that_rejects_links() {
    let (cluster, proxy) = cluster_with_proxy(0, usize::MAX).await;
    let mut wire = connect(&cluster, 0).await;

    for round in 1..=10 {
        increment_all(&mut wire, round).await;
    }
    assert!(proxy.cuts_left() < usize::MAX, "no node has tried to open a link");
}
