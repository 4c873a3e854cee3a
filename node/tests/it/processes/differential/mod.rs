//! Differential tests that send the same requests to Flin and to a real Redis, and check that the
//! replies have the same types and the same text.
//!
//! Known differences are listed in [`differences`] with their reasons, and any other difference
//! fails the test. Every run uses the same seed unless `DIFFERENTIAL_SEED` overrides it. A
//! long-running test tries new seeds and prints them.

mod acl;
mod collections;
mod comparison;
mod connection;
mod coverage;
mod databases;
mod differences;
mod field_expiry;
mod lists;
mod migration;
mod notifications;
mod pubsub;
mod redis_cluster;
mod requests;
mod scripts;
mod server;
mod sorted_sets;
mod streams;
mod transactions;
mod values;
mod watch;

use bytes::Bytes;
use flin_resp::Value;

use crate::processes::cluster::Cluster;
use comparison::Comparison;
use connection::Connection;
use server::RedisServer;

/// A request, which consists of the command name and its arguments.
type Request = Vec<Bytes>;

fn seed() -> u64 {
    let given = std::env::var("DIFFERENTIAL_SEED").ok();
    let seed = given.map_or(43, |seed| seed.parse().expect("a number"));
    println!("the seed is {seed}");
    seed
}

/// Sends about `requests` requests to both Redis and one node of a cluster, and compares the
/// replies.
async fn compare(redis: RedisServer, nodes: usize, node: usize, requests: usize, seed: u64) {
    let cluster = Cluster::start(nodes, 8, &[]).await;
    let mut comparison = Comparison::begin(&redis, &cluster.resp_address(node), seed).await;
    comparison.run(requests).await;
    println!("{}", comparison.summary());
    let found = comparison.undeclared();
    assert!(found.is_empty(), "{} undeclared differences:\n{}", found.len(), found.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn one_node_answers_as_redis_does() {
    compare(RedisServer::start().await, 1, 0, 5_000, seed()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn one_node_answers_as_redis_7_does() {
    compare(RedisServer::start_with("").await, 1, 0, 5_000, seed()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn three_nodes_answer_as_redis_does() {
    compare(RedisServer::start().await, 3, 1, 1_500, seed()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: many seeds"]
async fn new_seeds_are_answered_as_redis_does() {
    for seed in rand::random::<[u64; 20]>() {
        println!("the seed is {seed}");
        compare(RedisServer::start().await, 1, 0, 5_000, seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn broken_and_inline_requests_are_answered_as_redis_does() {
    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let address = cluster.resp_address(0);
    let mut wrong = Vec::new();
    for (stream, reason) in differences::STREAMS {
        let expected = redis.connect().await.wire.send_and_read_to_end(stream).await;
        let answer = Connection::tcp(&address).await.wire.send_and_read_to_end(stream).await;
        if (expected == answer) != reason.is_none() {
            let [stream, expected, answer] =
                [*stream, &expected, &answer].map(|bytes| bytes.escape_ascii().to_string());
            wrong.push(format!("{stream}\n  Redis: {expected}\n  Flin:  {answer}\n  {reason:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_declared_difference_has_a_reason() {
    for difference in differences::REQUESTS {
        assert!(difference.reason.ends_with('.'), "{}", difference.what);
    }
}

/// Parses a request from the space-separated words in `line`.
fn words(line: &str) -> Request {
    requests::request(&line.split(' ').collect::<Vec<_>>())
}

/// Formats a request as one readable line, truncating long words.
fn format_request(request: &[Bytes]) -> String {
    const WORD_BYTES_MAX: usize = 40;
    let word = |word: &Bytes| match word.get(..WORD_BYTES_MAX) {
        Some(prefix) => format!("\"{}\"...({})", prefix.escape_ascii(), word.len()),
        None => format!("\"{}\"", word.escape_ascii()),
    };
    request.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Returns the request's command name in lower case.
fn name(request: &[Bytes]) -> String {
    String::from_utf8_lossy(&request[0]).to_ascii_lowercase()
}

fn integer(value: &Value) -> Option<i64> {
    if let Value::Integer(number) = value { Some(*number) } else { None }
}
