//! Compares port 6384 with a Redis Cluster of three primaries and three replicas, in what a client
//! library does on each node.
//!
//! The two have different numbers of nodes, so their replies cannot be compared one by one.
//! Instead, a minimal cluster client combines the replies of all primaries into an [`Observation`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use flin_data::slot::{SLOTS, slot_of};
use flin_resp::{Protocol, Value};

use super::connection::Connection;
use super::requests::request;
use super::server::RedisServer;
use super::{integer, words};
use crate::processes::cluster::{Cluster, TIMEOUT};
use crate::processes::scale::settled;
use crate::resp::wire::shown;

const KEYS: usize = 40;
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";

/// What a cluster client finds, by the name of each operation.
type Observation = BTreeMap<&'static str, String>;

fn items(value: &Value) -> &[Value] {
    let Value::Array(items) = value else { panic!("{value:?} is not an array") };
    items
}

fn text(value: &Value) -> String {
    match value {
        Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Integer(number) => number.to_string(),
        other => shown(other),
    }
}

/// Returns a field of a map that RESP2 has flattened.
fn field<'a>(map: &'a Value, name: &str) -> &'a Value {
    let pair = items(map).chunks(2).find(|pair| text(&pair[0]) == name);
    &pair.unwrap_or_else(|| panic!("{map:?} has no {name}"))[1]
}

/// The topology, according to the three commands that describe it.
#[derive(Debug, Default)]
struct Topology {
    /// The address of each slot's primary.
    owners: BTreeMap<u16, String>,
    /// The nodes that each command offers to clients.
    offered: [BTreeSet<String>; 3],
    /// The primaries with slots, according to each command.
    primaries: [BTreeSet<String>; 3],
    /// The flags and the health of the failed nodes.
    failures: BTreeSet<String>,
}

impl Topology {
    async fn of(seed: &str) -> Topology {
        let mut connection = Connection::tcp(seed).await;
        let mut topology = Topology::default();

        for range in items(&connection.query(&words("CLUSTER SLOTS")).await) {
            let [first, last, nodes @ ..] = items(range) else { panic!("{range:?} is no range") };
            let address = |node: &Value| format!("127.0.0.1:{}", text(&items(node)[1]));
            for slot in integer(first).unwrap()..=integer(last).unwrap() {
                topology.owners.insert(slot as u16, address(&nodes[0]));
            }
            topology.primaries[0].insert(address(&nodes[0]));
            topology.offered[0].extend(nodes.iter().map(address));
        }

        for line in text(&connection.query(&words("CLUSTER NODES")).await).lines() {
            let fields: Vec<_> = line.split(' ').collect();
            let address = fields[1].split('@').next().unwrap().to_owned();
            if fields[2].ends_with("fail") {
                topology.failures.insert(format!("fail, {}", fields[7]));
                continue;
            }
            if fields[2].contains("master") {
                topology.primaries[1].insert(address.clone());
            }
            topology.offered[1].insert(address);
        }

        for shard in items(&connection.query(&words("CLUSTER SHARDS")).await) {
            for node in items(field(shard, "nodes")) {
                let address = format!("127.0.0.1:{}", text(field(node, "port")));
                let health = text(field(node, "health"));
                if health != "online" {
                    topology.failures.insert(health);
                    continue;
                }
                if text(field(node, "role")) == "master" {
                    topology.primaries[2].insert(address.clone());
                }
                topology.offered[2].insert(address);
            }
        }
        topology
    }

    /// Waits until each of the three commands offers exactly the `live` nodes, and they agree on
    /// the primaries.
    async fn settled(live: &[String]) -> Topology {
        let expected: BTreeSet<_> = live.iter().cloned().collect();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let topology = Topology::of(&live[0]).await;
            let mut is_settled = topology.owners.len() == usize::from(SLOTS)
                && topology.offered.iter().all(|offered| *offered == expected)
                && topology.primaries.iter().all(|primaries| *primaries == topology.primaries[0]);
            for node in live {
                let info = Connection::tcp(node).await.query(&words("CLUSTER INFO")).await;
                is_settled &= text(&info).contains("cluster_state:ok");
                is_settled &= Topology::of(node).await.owners == topology.owners;
            }
            if is_settled {
                return topology;
            }

            let Topology { offered, primaries, .. } = topology;
            assert!(Instant::now() < deadline, "{live:?}: {offered:?}, {primaries:?}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    fn owner(&self, key: &str) -> &str {
        &self.owners[&slot_of(key.as_bytes())]
    }
}

/// A connection to each primary, by address.
struct Primaries(BTreeMap<String, Connection>);

impl Primaries {
    async fn connect(topology: &Topology) -> Primaries {
        let mut connections = BTreeMap::new();
        for address in &topology.primaries[0] {
            connections.insert(address.clone(), Connection::tcp(address).await);
        }
        Primaries(connections)
    }

    fn at(&mut self, address: &str) -> &mut Connection {
        self.0.get_mut(address).expect("a primary")
    }

    async fn replies(&mut self, words: &[&str]) -> Vec<Value> {
        let mut replies = Vec::new();
        for connection in self.0.values_mut() {
            replies.push(connection.query(&request(words)).await);
        }
        replies
    }

    /// Returns the distinct replies to a request.
    async fn agreed(&mut self, words: &[&str]) -> String {
        format!("{:?}", self.replies(words).await.iter().map(shown).collect::<BTreeSet<_>>())
    }

    async fn sum(&mut self, words: &[&str]) -> String {
        let count = |reply: &Value| integer(reply).unwrap_or_else(|| items(reply).len() as i64);
        self.replies(words).await.iter().map(count).sum::<i64>().to_string()
    }

    async fn scan(&mut self) -> String {
        let mut keys = Vec::new();
        for connection in self.0.values_mut() {
            let mut cursor = "0".to_owned();
            loop {
                let page = connection.query(&request(&["SCAN", &cursor, "COUNT", "7"])).await;
                keys.extend(items(&items(&page)[1]).iter().map(text));
                cursor = text(&items(&page)[0]);
                if cursor == "0" {
                    break;
                }
            }
        }
        keys.sort();
        keys.join(" ")
    }

    /// Returns the messages that have arrived, once there are at least `count`.
    async fn messages(&mut self, count: usize) -> String {
        let deadline = Instant::now() + TIMEOUT;
        let mut messages = Vec::new();
        loop {
            // One more round follows the last expected message, so that duplicates can arrive.
            let is_last_round = messages.len() >= count || Instant::now() > deadline;
            tokio::time::sleep(Duration::from_millis(100)).await;
            for connection in self.0.values_mut() {
                messages.extend(connection.drain().await.iter().map(shown));
            }
            if is_last_round {
                messages.sort();
                return messages.join(" ");
            }
        }
    }
}

/// Runs the per-node operations on the cluster that has the `live` nodes.
async fn observe(live: &[String]) -> Observation {
    let topology = Topology::settled(live).await;
    let mut found = Observation::from([("failures", format!("{:?}", topology.failures))]);
    let mut primaries = Primaries::connect(&topology).await;
    let mut subscribers = Primaries::connect(&topology).await;

    found.insert("flush", primaries.agreed(&["FLUSHALL"]).await);
    found.insert("count after a flush", primaries.sum(&["DBSIZE"]).await);
    primaries.replies(&["CONFIG", "SET", "notify-keyspace-events", "E$"]).await;
    subscribers.replies(&["SUBSCRIBE", "__keyevent@0__:set"]).await;

    for number in 0..KEYS {
        let key = format!("key:{number}");
        let owner = topology.owner(&key);
        subscribers.at(owner).query(&request(&["SSUBSCRIBE", &key])).await;
    }
    for number in 0..KEYS {
        let key = format!("key:{number}");
        let requests = [request(&["SET", &key, "1"]), request(&["SPUBLISH", &key, "hello"])];
        let replies = primaries.at(topology.owner(&key)).query_all(&requests).await;
        assert_eq!(replies, [Value::OK, Value::Integer(1)]);
    }
    found.insert("events and shard messages", subscribers.messages(2 * KEYS).await);
    found.insert("shard channels", primaries.sum(&["PUBSUB", "SHARDCHANNELS"]).await);

    found.insert("count", primaries.sum(&["DBSIZE"]).await);
    found.insert("keys", primaries.sum(&["KEYS", "*"]).await);
    found.insert("scan", primaries.scan().await);

    found.insert("script load", primaries.agreed(&["SCRIPT", "LOAD", "return 1"]).await);
    found.insert("script flush", primaries.agreed(&["SCRIPT", "FLUSH"]).await);
    found.insert("function load", primaries.agreed(&["FUNCTION", "LOAD", LIBRARY]).await);
    found.insert("function call", primaries.agreed(&["FCALL", "f", "0"]).await);
    found.insert("function delete", primaries.agreed(&["FUNCTION", "DELETE", "lib"]).await);

    let mut caches = Primaries::connect(&topology).await;
    for connection in caches.0.values_mut() {
        connection.set_protocol(Protocol::Resp3).await;
    }
    caches.replies(&["CLIENT", "TRACKING", "ON"]).await;
    caches.at(topology.owner("key:0")).query(&words("GET key:0")).await;
    primaries.at(topology.owner("key:0")).query(&words("DEL key:0")).await;
    found.insert("invalidations", caches.messages(1).await);
    found
}

/// Starts a Redis Cluster, and returns its three primaries followed by their replicas.
async fn start_redis_cluster() -> Vec<(String, RedisServer)> {
    let first_port = flin_kit::free_ports(12).expect("free ports");
    let mut nodes = Vec::new();
    for number in 0..6 {
        let port = first_port + 2 * number;
        let options = format!(
            "--bind 127.0.0.1 --port {port} --cluster-enabled yes --cluster-port {} \
             --cluster-node-timeout 5000 --repl-diskless-sync-delay 0 --repl-ping-replica-period 1",
            port + 1
        );
        nodes.push((format!("127.0.0.1:{port}"), RedisServer::start_recent(&options).await));
    }

    let mut ids = Vec::new();
    let meet = format!("CLUSTER MEET 127.0.0.1 {first_port} {}", first_port + 1);
    for (number, (_, server)) in nodes.iter().enumerate() {
        let mut connection = server.connect().await;
        ids.push(text(&connection.query(&words("CLUSTER MYID")).await));
        connection.query(&words(&meet)).await;
        let role = match ["0 5460", "5461 10922", "10923 16383"].get(number) {
            Some(slots) => format!("CLUSTER ADDSLOTSRANGE {slots}"),
            None => format!("CLUSTER REPLICATE {}", ids[number - 3]),
        };

        // A replica must first hear of its primary.
        let deadline = Instant::now() + TIMEOUT;
        while connection.query(&words(&role)).await.is_error() {
            assert!(Instant::now() < deadline, "{role} has failed");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    nodes
}

/// Observes a Redis Cluster while it is healthy, with a dead replica, and after a failover.
async fn observe_redis() -> [Observation; 3] {
    let mut nodes = start_redis_cluster().await;
    let addresses = |nodes: &[(String, _)]| nodes.iter().map(|node| node.0.clone()).collect();

    let live: Vec<_> = addresses(&nodes);
    let healthy = observe(&live).await;
    nodes.remove(5);
    let with_dead_replica = observe(&addresses(&nodes)).await;
    nodes.remove(0);
    [healthy, with_dead_replica, observe(&addresses(&nodes)).await]
}

/// Observes Flin in the same three states, and then on six nodes.
async fn observe_flin() -> [Observation; 4] {
    let mut cluster = Cluster::start(3, 12, &[]).await;
    let all_but = |cluster: &Cluster, nodes: usize, dead: Option<usize>| -> Vec<String> {
        let live = (0..nodes).filter(|node| Some(*node) != dead);
        live.map(|node| cluster.cluster_resp_address(node)).collect()
    };
    let healthy = observe(&all_but(&cluster, 3, None)).await;

    let leader = cluster.leader(0).await;
    let mut with_dead_node = Vec::new();
    for dead in [(leader + 1) % 3, leader] {
        cluster.kill(dead);
        with_dead_node.push(observe(&all_but(&cluster, 3, Some(dead))).await);
        cluster.launch(dead);
        cluster.ready().await;
    }

    for _ in 0..3 {
        cluster.add();
    }
    cluster.poll_status(0, |status| settled(status, 6)).await;
    cluster.regroup(6).await;
    let scaled = observe(&all_but(&cluster, 6, None)).await;
    [healthy, with_dead_node.remove(0), with_dead_node.remove(0), scaled]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: a Redis Cluster and six nodes"]
async fn cluster_client_finds_the_same_as_in_redis_cluster() {
    let ([healthy, with_dead_replica, failed_over], flin) =
        tokio::join!(observe_redis(), observe_flin());
    assert_eq!(healthy["count"], KEYS.to_string());

    let expected = [
        ("healthy", &healthy),
        ("with a dead replica", &with_dead_replica),
        ("after a failover", &failed_over),
        ("after a scale-up", &healthy),
    ];
    for ((state, expected), found) in expected.into_iter().zip(flin) {
        for (operation, expected) in expected {
            assert_eq!(&found[operation], expected, "{operation}, {state}");
        }
    }
}
