//! Tests topics and sharded queues in transactions, scripts and pipelines, with different
//! placements of their Raft groups.

use flin_commands::Mode;

use super::ports::{Port, cluster_ports, follower, open, proxy};
use super::wire::{Wire, converse};
use crate::test_cluster::{Layout, partition};

const NO_MESSAGES: &str = r#"["ready" :0 "leased" :0 "delayed" :0 "dead" :0]"#;

/// Returns ports for three setups: on the leader, on a follower, and in a cluster with several Raft
/// groups and leaders.
pub(super) async fn ports() -> [Port; 3] {
    let spread = Layout { leaders: [1, 2, 3, 1, 2, 3, 1, 2], ..Layout::MANY_GROUPS };
    [proxy().await.1, follower(Layout::ONE_GROUP).await.1, follower(spread).await.1]
}

/// Connects to `port` and creates the queue `jobs` and the topic `orders`, each with four shards.
async fn client(port: &Port) -> Wire {
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline("Q.CONFIG jobs shards 4 => OK \n T.CREATE orders 4 => :1").await;
    wire
}

/// Takes the next message and returns its receipt and payload.
async fn take(wire: &mut Wire) -> Option<(String, String)> {
    let taken = wire.query("Q.TAKE jobs").await;
    let mut strings = taken.split('"').skip(1).step_by(2).map(str::to_owned);
    strings.next().zip(strings.next())
}

/// Returns the values of the field `n` in each shard of `orders`.
async fn published(wire: &mut Wire) -> Vec<Vec<u32>> {
    let mut shards = Vec::new();
    for shard in 0..4 {
        let entries = wire.query(&format!("XRANGE orders[{shard}] - +")).await;
        let values = entries.split("\"n\" \"").skip(1).map(|rest| rest.split('"').next().unwrap());
        shards.push(values.map(|value| value.parse().unwrap()).collect());
    }
    shards
}

#[tokio::test]
async fn set_acknowledge_and_publish_run_in_one_transaction() {
    for port in ports().await {
        let mut wire = client(&port).await;
        for number in 0..8 {
            wire.query(&format!("Q.PUSH jobs ID {number} VALUES {number}")).await;
            let (receipt, _) = take(&mut wire).await.unwrap();
            let transaction = format!(
                "MULTI => OK
                SET order:{number} shipped => QUEUED
                Q.ACK jobs {receipt} => QUEUED
                T.PUBLISH orders {number} n {number} => QUEUED
                EXEC => [OK :1 [\"orders[*"
            );
            wire.check_pipeline(&transaction).await;
        }
        assert_eq!(wire.query("Q.LEN jobs").await, NO_MESSAGES);
        assert_eq!(published(&mut wire).await.concat().len(), 8);
    }
}

#[tokio::test]
async fn script_does_its_work_only_with_a_valid_receipt() {
    let script = "if redis.call('Q.ACK', KEYS[1], ARGV[1]) == 0 then return 0 end \
                  redis.call('T.PUBLISH', KEYS[2], 'ada', 'n', 1) return 1";
    for port in ports().await {
        let mut wire = client(&port).await;
        wire.query("Q.PUSH jobs GROUP ada VALUES a").await;
        let (receipt, _) = take(&mut wire).await.unwrap();
        let eval = format!("EVAL \"{script}\" 2 jobs orders {receipt}");
        assert_eq!([wire.query(&eval).await, wire.query(&eval).await], [":1", ":0"]);
        assert_eq!(published(&mut wire).await.concat(), [1]);
    }
}

#[tokio::test]
async fn transaction_sees_all_shards_and_its_own_writes() {
    for port in ports().await {
        let mut wire = client(&port).await;
        let pushes =
            (0..8).map(|number| format!("Q.PUSH jobs GROUP {number} VALUES a => QUEUED\n"));
        wire.check_pipeline(&format!("MULTI => OK\n{}", pushes.into_iter().collect::<String>()))
            .await;
        for request in ["Q.LEN jobs", "Q.PURGE jobs", "Q.DELETE jobs", "T.DELETE orders"] {
            assert_eq!(wire.query(request).await, "QUEUED");
        }
        let replies = wire.query("EXEC").await;
        assert!(
            replies.ends_with(r#"["ready" :8 "leased" :0 "delayed" :0 "dead" :0] :8 :1 :1]"#),
            "{replies}"
        );
        assert_eq!(wire.query("DBSIZE").await, ":0");
    }
}

#[tokio::test]
async fn command_not_allowed_in_a_transaction_prevents_all_others_from_running() {
    let (_cluster, port) = proxy().await;
    for request in ["ACL SETUSER ada on", "ACL DELUSER ada", "MONITOR", "SUBSCRIBE news"] {
        let script = format!(
            "MULTI => OK \n SET a 1 => QUEUED \n {request} => -ERR *\n EXEC => -EXECABORT *\n \
             EXISTS a => :0"
        );
        Wire::connect(port.address).await.check_pipeline(&script).await;
    }
}

#[tokio::test]
async fn pipeline_keeps_the_order_of_each_key_and_group() {
    for port in ports().await {
        let mut wire = client(&port).await;
        let both = |number| {
            let key = number % 5;
            format!(
                "T.PUBLISH orders {key} n {number} => [\"orders[*\nQ.PUSH jobs GROUP {key} VALUES \
                 {number} => [:*\n"
            )
        };
        let count = r#"Q.LEN jobs => ["ready" :5 "leased" :0 "delayed" :95 "dead" :0]"#;
        wire.check_pipeline(&((0..100).map(both).collect::<String>() + count)).await;

        let shards = published(&mut wire).await;
        assert!(
            shards.concat().len() == 100 && shards.iter().all(|numbers| numbers.is_sorted()),
            "{shards:?}"
        );

        let mut next = [0, 1, 2, 3, 4];
        while let Some((receipt, payload)) = take(&mut wire).await {
            let number: usize = payload.parse().unwrap();
            assert_eq!(number, next[number % 5]);
            next[number % 5] += 5;
            wire.query(&format!("Q.ACK jobs {receipt}")).await;
        }
        assert_eq!(next, [100, 101, 102, 103, 104]);
    }
}

#[tokio::test]
async fn pipeline_follows_a_topic_that_it_recreates() {
    for port in ports().await {
        let script = r#"
            T.PUBLISH orders eve n 1 => ["orders[*
            T.DELETE orders => :1
            T.CREATE orders 1 => :1
            T.PUBLISH orders eve n 2 => ["orders[0]"*
            T.PUBLISH orders ada n 3 => ["orders[0]"*
            XLEN orders[0] => :2"#;
        client(&port).await.check_pipeline(script).await;
    }
}

#[tokio::test]
async fn group_finds_its_shard_through_a_node_that_does_not_know_the_shard() {
    let (cluster, two) = follower(Layout::MANY_GROUPS).await;
    let one = open(&cluster, 1, Mode::Proxy).await;
    let mut outdated = Wire::connect(two.address).await;
    outdated.query("Q.LEN jobs").await;
    let mut current = client(&one).await;

    let pushes: String =
        (0..8).map(|group| format!("Q.PUSH jobs GROUP {group} VALUES a => [:*\n")).collect();
    outdated.check_pipeline(&pushes).await;
    current.check_pipeline(&pushes).await;
    assert_eq!(
        current.query("Q.LEN jobs").await,
        r#"["ready" :8 "leased" :0 "delayed" :8 "dead" :0]"#
    );
    assert!(
        current.query("Q.CONFIG jobs shards 5").await.starts_with("-ERR shards cannot be added")
    );
}

#[tokio::test]
async fn cluster_client_pushes_and_publishes_on_the_node_that_owns_the_name() {
    let (_cluster, ports) = cluster_ports().await;
    let at = |name| Wire::connect(ports[usize::from(partition(name).0 % 3)].address);
    let mut jobs = at("jobs").await;
    let mut orders = at("orders").await;
    assert_eq!(jobs.query("Q.CONFIG jobs shards 4").await, "OK");
    assert_eq!(orders.query("T.CREATE orders 4").await, ":1");
    for number in 0..8 {
        jobs.check_pipeline(&format!("Q.PUSH jobs GROUP {number} VALUES a => [:*")).await;
        orders.check_pipeline(&format!("T.PUBLISH orders {number} n 1 => [\"orders[*")).await;
        let (receipt, _) = take(&mut jobs).await.unwrap();
        assert_eq!(jobs.query(&format!("Q.ACK jobs {receipt}")).await, ":1");
    }
}

#[tokio::test]
async fn messages_are_removed_from_any_shard_and_names_are_listed_without_shards() {
    for port in ports().await {
        let mut wire = client(&port).await;
        let mut ids = String::new();
        for number in 0..8 {
            let id = wire.query(&format!("Q.PUSH jobs DELAY 9000 ID {number} VALUES a")).await;
            ids += &id.replace(['[', ':', ']'], " ");
        }
        wire.query("Q.PUSH mails a").await;
        let script = format!(
            r#"Q.REMOVE jobs 5 {ids} => :8
            Q.LEN jobs => {NO_MESSAGES}
            Q.LIST => ["jobs" "mails"]
            Q.LIST m* => ["mails"]
            T.LIST => ["orders"]"#
        );
        converse(port.address, &script).await;
    }
}

#[tokio::test]
async fn bad_input_leaves_a_queue_unchanged() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline("Q.PUSH jobs a => :* \n Q.PUSH mails a => :* \n Q.TAKE mails => [[*").await;
    let (receipt, _) = take(&mut wire).await.unwrap();
    let script = format!(
        r#"Q.ACK mails {receipt} => :0
        Q.PUSH mails GROUP {} VALUES a => -ERR *
        Q.PUSH mails DELAY 315360000001 VALUES a => -ERR DELAY must be *
        Q.PUSH mails DELAY 9 TTL 9 VALUES a => -ERR the message would expire *
        Q.REMOVE mails one => -ERR the id must be *
        Q.LEN mails => ["ready" :0 "leased" :1 "delayed" :0 "dead" :0]
        Q.PUSH mails DELAY 315360000000 VALUES a => [:*"#,
        "g".repeat(257)
    );
    wire.check_pipeline(&script).await;
}

#[tokio::test]
async fn position_that_would_skip_or_repeat_entries_is_rejected() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline("T.CREATE log 1 => :1 \n XADD log[0] 5-0 n 1 => \"5-0\"").await;
    let joined = wire.query("T.JOIN log readers ada").await;
    let generation = joined.split("\"generation\" :").nth(1).unwrap().split(' ').next().unwrap();
    let script = format!(
        r#"T.COMMIT log readers 0 {generation} 6-0 => -ERR the position is beyond the end *
        T.COMMIT log readers 0 {generation} 5-0 => [:1]
        T.COMMIT log readers 0 {generation} 4-0 => -ERR the group has committed a later position*
        T.SEEK log others 4102444800000-0 => -ERR the position is beyond the end *
        T.CREATE log 1 MAX-LENGTH 1 => :0
        T.CONFIG log => ["max-length" :0 *
        T.CONFIG nothing MAX-LENGTH 1 => -ERR no such topic*"#
    );
    wire.check_pipeline(&script).await;
}
