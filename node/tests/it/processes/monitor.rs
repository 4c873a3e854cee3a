//! Tests `MONITOR` in a cluster.

use std::time::Instant;

use super::cluster::{Cluster, TIMEOUT};
use crate::resp::wire::{Wire, shown};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn monitor_sees_the_requests_to_other_nodes_until_it_is_reset() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let connect = |node| Wire::connect(cluster.resp_address(node).parse().unwrap());
    let mut monitor = connect(0).await;
    let mut other = connect(1).await;
    assert_eq!(monitor.query("MONITOR").await, "OK");
    assert!(connect(0).await.query("CLIENT LIST").await.contains("flags=O"));

    // Nodes that have just started may not be connected yet.
    let deadline = Instant::now() + TIMEOUT;
    let line = tokio::select! {
        line = monitor.reply() => shown(&line.unwrap()),
        () = async {
            while Instant::now() < deadline { other.query("SET a b").await; }
        } => panic!("no line"),
    };
    assert!(line.ends_with(r#"] "SET" "a" "b""#), "{line}");

    monitor.send("RESET\r\n").await;
    while shown(&monitor.reply().await.unwrap()) != "RESET" {}
    connect(0).await.query("SET a c").await;
    assert_eq!(monitor.query("PING").await, "PONG");
}
