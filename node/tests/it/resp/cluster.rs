use flin_commands::Mode;
use flin_data::slot::slot_of;
use flin_storage::ids::PartitionId;

use super::ports::{cluster_ports, open};
use super::wire::{Wire, converse};
use crate::test_cluster::{Layout, TestCluster, partition};

#[tokio::test]
async fn keys_led_elsewhere_are_answered_with_moved() {
    let cluster = TestCluster::start(Layout::ONE_GROUP).await;
    let port = open(&cluster, 2, Mode::Redirect).await;
    let mut wire = Wire::connect(port.address).await;
    let moved = format!("-MOVED {} node-1.example:6384", slot_of(b"a"));
    assert_eq!(wire.query("GET a").await, moved);
    assert_eq!(wire.query("SET a 1").await, moved);
    assert_eq!(wire.query("DEL {a}1 {a}2").await, moved);
    cluster.lead([2; 8]).await;
    assert_eq!(wire.query("SET a 1").await, "OK");

    let port = open(&cluster, 3, Mode::Redirect).await;
    let mut wire = Wire::connect(port.address).await;
    cluster.forget_leader(3, partition("a"));
    for request in ["GET a", "SET a 2"] {
        assert_eq!(
            wire.query(request).await,
            "-CLUSTERDOWN Hash slot not served: it has no leader"
        );
    }
}

#[tokio::test]
async fn keys_of_several_slots_are_rejected_on_the_cluster_port() {
    let cluster = TestCluster::start(Layout::ONE_NODE).await;
    let port = open(&cluster, 1, Mode::Redirect).await;
    let refused = "-CROSSSLOT Keys in request don't hash to the same slot";
    let mut wire = Wire::connect(port.address).await;
    for request in ["MGET a b", "MSET a 1 b 2", "DEL a b", "EXISTS a b", "UNLINK a b"] {
        assert_eq!(wire.query(request).await, refused, "{request}");
    }
    assert_eq!(wire.query("MSET {t}a 1 {t}b 2").await, "OK");
    assert_eq!(wire.query("MGET {t}b {t}a").await, "[\"2\" \"1\"]");
}

#[tokio::test]
async fn topology_is_reported_identically_on_both_ports() {
    // Adjacent partitions on the same node form one slot range. Partition 3 currently has no
    // leader, but node 1 is its preferred leader.
    let layout = Layout { leaders: [1, 1, 2, 1, 2, 3, 1, 2], ..Layout::MANY_GROUPS };
    let cluster = TestCluster::start(layout).await;
    cluster.forget_leader(1, PartitionId(3));
    for mode in [Mode::Proxy, Mode::Redirect] {
        let port = open(&cluster, 1, mode).await;
        let mut wire = Wire::connect(port.address).await;
        let slots = wire.query("CLUSTER SLOTS").await;
        let first =
            " :4095 [\"node-1.example\" :6384 \"0000000000000000000000000000000000000001\" []]";
        assert!(slots.contains(first), "{slots}");
        assert!(
            slots.contains("[:6144 :8191 [\"node-1"),
            "slots without a leader are shown too: {slots}"
        );
        assert!(slots.contains(" :16383 ["), "{slots}");

        let nodes = wire.query("CLUSTER NODES").await;
        let myself = "0000000000000000000000000000000000000001 node-1.example:6384@6383 \
            myself,master - 0 0 ";
        assert!(nodes.contains(myself), "{nodes}");
        assert_eq!(nodes.matches("master").count(), 3, "{nodes}");

        let shards = wire.query("CLUSTER SHARDS").await;
        assert!(shards.contains("\"endpoint\" \"node-2.example\""), "{shards}");
        if mode == Mode::Redirect {
            let info = wire.query("CLUSTER INFO").await;
            assert!(info.contains("cluster_state:fail"), "{info}");
            assert!(info.contains("cluster_slots_ok:14336"), "{info}");
        }

        assert_eq!(wire.query("CLUSTER MYID").await, format!("\"{:040x}\"", 1));
        assert!(
            wire.query("CLUSTER COUNTKEYSINSLOT 1")
                .await
                .starts_with("-ERR keys are not counted by slot")
        );
        assert_eq!(wire.query("READONLY").await, "OK");
        assert_eq!(wire.query("READWRITE").await, "OK");
    }
}

#[tokio::test]
async fn nodes_of_the_cluster_port_share_the_keys_between_them() {
    let (cluster, ports) = cluster_ports().await;
    let filler = open(&cluster, 1, Mode::Proxy).await;
    let pairs: String = (0..100).map(|i| format!(" key:{i} {i}")).collect();
    Wire::connect(filler.address).await.query(&format!("MSET{pairs}")).await;

    let mut counted = 0;
    let mut scanned = 0;
    for port in &ports {
        let mut wire = Wire::connect(port.address).await;
        counted += wire.query("DBSIZE").await[1..].parse::<u32>().unwrap();
        let page = wire.query("SCAN 0 COUNT 1000").await;
        assert!(page.starts_with("[\"0\" "), "one page is enough: {page}");
        scanned += page.matches("key:").count();
    }
    assert_eq!((counted, scanned), (100, 100));

    // `FLUSHALL` deletes all keys, regardless of which node receives it.
    converse(ports[1].address, "FLUSHALL => OK").await;
    converse(filler.address, "DBSIZE => :0").await;
}
