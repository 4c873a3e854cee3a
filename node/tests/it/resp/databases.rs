//! Tests the aspects of numbered databases that have no equivalent in Redis.

use flin_commands::Mode;
use flin_data::database::Database;

use super::ports::{cluster_ports, follower, open, proxy};
use super::wire::{Wire, converse, shown};
use crate::test_cluster::{Layout, all_partitions, partition, wait_until};

#[tokio::test]
async fn the_prefix_of_a_database_cannot_be_forged() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let key = Database::new(1).unwrap().key(&"a".into());
    let reply = wire.query(&format!("MSET b 1 \"{}\" 1", key.escape_ascii())).await;
    assert!(reply.contains("reserved for numbered databases"), "{reply}");
}

#[tokio::test]
async fn the_cluster_port_has_one_database() {
    let (_cluster, ports) = cluster_ports().await;
    converse(ports[0].address, "SELECT 1 => -ERR SELECT is not allowed in cluster mode").await;
}

#[tokio::test]
async fn export_lists_the_keys_of_the_selected_database_in_order() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        SET {a}0 zero => OK
        SELECT 3 => OK
        SET {a}2 two PXAT 4102444800123 => OK
        SET {a}1 "" => OK
        EXPORT 0 => ["1:" []]
        EXPORT 7: => ["0" [["{a}1" "string" :-1 :0 ""] ["{a}2" "string" :4102444800123 :3 "two"]]]
        EXPORT 7:{a}2 => ["0" [["{a}2" "string" :4102444800123 :3 "two"]]]
        EXPORT 8: => -ERR invalid cursor
        EXPORT 7 => -ERR invalid cursor
        MULTI => OK
        EXPORT 0 => -ERR EXPORT like this is not possible inside a transaction
        EXEC => -EXECABORT Transaction discarded because of previous errors.
        "#,
    )
    .await;
}

#[tokio::test]
async fn queues_and_topics_with_shards_belong_to_their_database() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1 i 1 j 1 k 1 l 1 m 1 n 1 o 1 p 1 => OK
        SELECT 3 => OK
        Q.CONFIG jobs shards 4 => OK
        T.CREATE t 2 => :1
        T.SHARDS t => ["t[0]" "t[1]"]
        RENAME t u => -ERR queues and topics cannot be renamed, copied or replaced
        FLUSHDB => OK
        DBSIZE => :0
        SELECT 0 => OK
        DBSIZE => :16
        EVAL "return redis.call('memory', 'usage', 'a')" 0 => :3
        "#,
    )
    .await;
}

#[tokio::test]
async fn a_database_that_shares_a_partition_is_emptied_in_several_steps() {
    let (_cluster, port) = proxy().await;
    let pairs: String = (0..2_500).map(|i| format!(" {{t}}{i} 1")).collect();
    converse(port.address, "SELECT 1 => OK\nSET {t} 1 => OK").await;
    converse(port.address, &format!("MSET{pairs} => OK\nFLUSHDB => OK\nDBSIZE => :0")).await;
    converse(port.address, "SELECT 1 => OK\nKEYS * => [\"{t}\"]").await;
}

#[tokio::test]
async fn info_replies_even_if_partitions_are_unresponsive() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    cluster.network.hold_requests(all_partitions());
    let info = Wire::connect(port.address).await.query("INFO").await;
    assert!(info.contains("used_memory:") && info.contains("keyspace_unavailable:1"), "{info}");
    cluster.network.wait_for_held_request().await;
}

#[tokio::test]
async fn info_keyspace_waits_for_a_slow_partition_instead_of_omitting_its_keys() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline("SET a 1 => OK\nSET b 1 => OK").await;

    cluster.network.hold_requests([partition("a")]);
    wire.send("INFO keyspace\r\n").await;

    // A request for all sections gives up on the counts, and shows none of them.
    let all = Wire::connect(port.address).await.query("INFO").await;
    assert!(all.contains("keyspace_unavailable:1") && !all.contains("db0:"), "{all}");

    cluster.network.heal();
    let keyspace = shown(&wire.reply().await.unwrap());
    assert!(keyspace.contains("db0:keys=2,"), "{keyspace}");
}

#[tokio::test]
async fn info_in_a_script_says_that_it_has_no_key_counts() {
    let (_cluster, port) = proxy().await;
    let script = r#"EVAL "return redis.call('INFO', 'keyspace')" 0"#;
    let info = Wire::connect(port.address).await.query(script).await;
    assert!(info.contains("keyspace_unavailable:1"), "{info}");
}

#[tokio::test]
async fn count_drops_as_soon_as_a_key_expires() {
    let (cluster, follower) = follower(Layout::ONE_GROUP).await;
    let leader = open(&cluster, 1, Mode::Proxy).await;
    let expired = &cluster.node(1).metrics.keys_expired;
    assert_ne!(partition("a"), partition("b"));

    for (port, database) in [(&leader, 0), (&follower, 0), (&leader, 3), (&follower, 3)] {
        let mut wire = Wire::connect(port.address).await;
        wire.check_pipeline(&format!("FLUSHALL => OK\nSELECT {database} => OK")).await;

        // Wait for a sweep, after which the leader answers from memory for all other partitions.
        let before = expired.get();
        assert_eq!(wire.query("SET a v PX 1").await, "OK");
        cluster.clock.advance_ms(2);
        wait_until(async || expired.get() > before).await;

        wire.check_pipeline("DBSIZE => :0\nSET b v PX 10 => OK\nDBSIZE => :1").await;
        cluster.clock.advance_ms(11);
        wire.check_pipeline("DBSIZE => :0\nSET c v => OK\nDBSIZE => :1").await;
        wire.check_pipeline("SELECT 1 => OK\nDBSIZE => :0").await;
    }
}
