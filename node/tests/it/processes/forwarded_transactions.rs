//! Tests transactions from a client that is connected to a node that does not lead their keys.

use flin_proto::admin::Member;
use flin_resp::Value;
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, RedisResult};

use super::cluster::Cluster;
use super::pubsub::{connect, wait_for_reply};
use super::settled;
use crate::resp::wire::{Wire, shown};

const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";

/// A cluster of three nodes with one partition.
struct Nodes {
    cluster: Cluster,
    leader: usize,
    follower: usize,
    /// A connection to the follower.
    redis: MultiplexedConnection,
}

impl Nodes {
    async fn start() -> Self {
        let cluster = Cluster::start(3, 1, &[]).await;
        cluster.ready().await;
        let answer = cluster.poll_status(0, |answer| settled(answer, 3)).await;
        let leads = |node: &usize| {
            let is_this_node =
                |member: &&Member| member.peer_address == cluster.peer_address(*node);
            answer.members.iter().find(is_this_node).is_some_and(|member| member.leaders == 1)
        };
        let leader = (0..3).find(leads).expect("a settled cluster has a leader");
        let follower = (leader + 1) % 3;
        Nodes { redis: cluster.redis(follower).await, cluster, leader, follower }
    }

    async fn query<T: FromRedisValue>(&self, request: &[&str]) -> RedisResult<T> {
        redis::cmd(request[0]).arg(&request[1..]).query_async(&mut self.redis.clone()).await
    }

    /// Runs `script` on the key `k`.
    async fn eval<T: FromRedisValue>(&self, script: &str) -> RedisResult<T> {
        self.query(&["EVAL", script, "1", "k"]).await
    }

    /// Returns the node that is neither the test's leader nor its follower.
    fn third(&self) -> usize {
        (self.leader + 2) % 3
    }

    /// Subscribes to `news` on `node` and waits until the leader knows about the subscriber.
    async fn subscribe(&self, node: usize) -> Wire {
        let mut subscriber = connect(&self.cluster, node).await;
        subscriber.query("SUBSCRIBE news").await;
        // Nodes that have just started may not be connected yet.
        let mut wire = connect(&self.cluster, self.leader).await;
        wait_for_reply(&mut wire, "PUBSUB NUMSUB news", r#"["news" :1]"#).await;
        subscriber
    }

    /// Returns the number of transactions that have committed on the leader and on the follower.
    async fn committed(&self) -> [f64; 2] {
        let count = |node| self.cluster.metric(node, "flin_transactions_committed_total");
        [count(self.leader).await, count(self.follower).await]
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn leader_runs_the_scripts_and_transactions_of_a_pipeline_in_order() {
    let mut nodes = Nodes::start().await;
    let mut pipeline = redis::pipe();
    for _ in 0..10 {
        pipeline.cmd("EVAL").arg(INCREMENT).arg(1).arg("k");
    }
    let counts: Vec<u64> = pipeline.query_async(&mut nodes.redis).await.unwrap();
    assert_eq!(counts, (1..=10).collect::<Vec<_>>());

    nodes.query::<()>(&["SELECT", "3"]).await.unwrap();
    for (is_changed, expected) in [(false, Some((1, "OK".to_owned()))), (true, None)] {
        nodes.query::<()>(&["WATCH", "k"]).await.unwrap();
        if is_changed {
            nodes.query::<()>(&["SET", "k", "5"]).await.unwrap();
        }
        let mut exec = redis::pipe();
        exec.atomic().cmd("EVAL").arg(INCREMENT).arg(1).arg("k").set("other", 1);
        let replies: Option<(u64, String)> = exec.query_async(&mut nodes.redis).await.unwrap();
        assert_eq!(replies, expected);
    }
    // The second `EXEC` was aborted by its watched key before it became a transaction.
    assert_eq!(nodes.committed().await, [11.0, 0.0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn reply_uses_the_protocol_of_the_client() {
    let nodes = Nodes::start().await;
    let mut wire = Wire::connect(nodes.cluster.resp_address(nodes.follower).parse().unwrap()).await;
    let script = "EVAL return{map={a={double=1.5}}} 1 k";
    let name = Value::text("a");
    wire.send(format!("{script}\r\nHELLO 3\r\n{script}\r\n")).await;
    assert_eq!(wire.reply().await, Some(Value::Array(vec![name.clone(), Value::text("1.5")])));
    wire.reply().await;
    assert_eq!(wire.reply().await, Some(Value::Map(vec![(name, Value::Double(1.5))])));
    assert_eq!(nodes.committed().await, [2.0, 0.0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn script_that_publishes_or_has_a_large_reply_runs_on_the_leader() {
    let nodes = Nodes::start().await;
    let _subscriber = nodes.subscribe(nodes.follower).await;
    let publish = "return {redis.call('INCR', KEYS[1]), redis.call('PUBLISH', 'news', 'hello')}";
    assert_eq!(nodes.eval::<(u64, u64)>(publish).await.unwrap(), (1, 1));

    let large = "return {redis.call('INCR', KEYS[1]), string.rep('x', 2^21)}";
    let (count, text): (u64, String) = nodes.eval(large).await.unwrap();
    assert_eq!((count, text.len()), (2, 2 << 20));
    assert_eq!(nodes.committed().await, [2.0, 0.0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn messages_from_scripts_on_two_nodes_arrive_in_counter_order() {
    const TRANSACTIONS_PER_CLIENT: usize = 50;
    let nodes = Nodes::start().await;
    let mut subscriber = nodes.subscribe(nodes.third()).await;
    let script = "redis.call('PUBLISH', 'news', redis.call('INCR', KEYS[1]))";
    let cluster = &nodes.cluster;
    let request = &format!(r#"EVAL "{script}" 1 k"#);
    let publish = |node: usize| async move {
        let mut wire = connect(cluster, node).await;
        for _ in 0..TRANSACTIONS_PER_CLIENT {
            assert_eq!(wire.query(request).await, "nil");
        }
    };
    join_all([nodes.leader, nodes.follower, nodes.leader, nodes.follower].map(publish)).await;

    for count in 1..=4 * TRANSACTIONS_PER_CLIENT {
        let message = shown(&subscriber.reply().await.expect("a message"));
        assert_eq!(message, format!(r#"["message" "news" "{count}"]"#));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn script_that_needs_the_node_of_its_client_takes_effect_once() {
    let nodes = Nodes::start().await;
    let user = ["ACL", "SETUSER", "app", "on", ">secret", "~k", "+@all"];
    nodes.query::<()>(&user).await.unwrap();
    nodes.query::<()>(&["AUTH", "app", "secret"]).await.unwrap();
    let forbidden = "redis.call('INCR', KEYS[1]) return redis.call('GET', 'hidden')";
    let error = nodes.eval::<()>(forbidden).await.unwrap_err().to_string();
    assert!(error.contains("ACL failure in script"), "{error}");
    let mut administrator = nodes.cluster.redis(nodes.follower).await;
    let log = redis::cmd("ACL").arg("LOG").query_async(&mut administrator).await;
    assert_eq!(log.map(|denials: Vec<redis::Value>| denials.len()), Ok(1));

    assert_eq!(nodes.eval::<u64>(INCREMENT).await.unwrap(), 2);
    assert_eq!(nodes.committed().await, [1.0, 1.0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn slow_script_on_the_leader_is_killed_through_any_node() {
    let nodes = Nodes::start().await;
    for node in [nodes.third(), nodes.follower, nodes.leader] {
        let mut other = connect(&nodes.cluster, node).await;
        let kill = wait_for_reply(&mut other, "SCRIPT KILL", "OK");
        let endless = nodes.eval::<()>("redis.call('INCR', KEYS[1]) while true do end");
        let error = tokio::join!(endless, kill).0.unwrap_err().to_string();
        assert!(error.contains("killed by user"), "through node {node}: {error}");
    }
    assert_eq!(nodes.query::<Option<u64>>(&["GET", "k"]).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn flushed_script_is_gone_even_if_the_leader_has_cached_it() {
    let nodes = Nodes::start().await;
    let digest: String = nodes.query(&["SCRIPT", "LOAD", INCREMENT]).await.unwrap();
    let call = ["EVALSHA", &digest, "1", "k"];
    assert_eq!(nodes.query::<u64>(&call).await.unwrap(), 1);
    nodes.query::<()>(&["SCRIPT", "FLUSH"]).await.unwrap();
    assert_eq!(nodes.query::<u64>(&call).await.unwrap_err().code(), Some("NOSCRIPT"));
}
