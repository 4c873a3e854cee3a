//! Compares random subscriptions and messages from several clients.

use flin_resp::Protocol;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::connection::Connection;
use super::server::RedisServer;
use super::{seed, words};
use crate::processes::cluster::Cluster;
use crate::resp::wire::shown;

const CHANNELS: [&str; 5] = ["a", "b", "news", "news.1", "a*"];
const PATTERNS: [&str; 5] = ["*", "news*", "[ab]", "a\\*", "n?ws.[^2]"];
/// Request templates. `C` stands for a channel and `P` for a pattern. Unsubscribing from all
/// channels is omitted, because the order of the replies is undefined.
const REQUESTS: [&str; 20] = [
    "SUBSCRIBE C",
    "SUBSCRIBE C C",
    "PSUBSCRIBE P P",
    "SSUBSCRIBE C",
    "UNSUBSCRIBE C C",
    "PUNSUBSCRIBE P P",
    "SUNSUBSCRIBE C",
    "PUBLISH C hello",
    "PUBLISH C P",
    "SPUBLISH C hello",
    "PUBSUB NUMSUB C C",
    "PUBSUB SHARDNUMSUB C",
    "PUBSUB NUMPAT",
    "PUBSUB CHANNELS news.*",
    "PUBSUB SHARDCHANNELS b",
    "EVAL return(redis.call('publish',ARGV[1],'hello')) 0 C",
    "PUBLISH C",
    "GET a",
    "PING",
    "RESET",
];

fn random_request(rng: &mut StdRng) -> String {
    let template = REQUESTS.choose(rng).unwrap();
    let word = |word| match word {
        "C" => *CHANNELS.choose(rng).unwrap(),
        "P" => *PATTERNS.choose(rng).unwrap(),
        word => word,
    };
    template.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Sends a request and returns what each client has received since the previous request. Messages
/// are sorted, because the order among patterns is undefined.
async fn step(clients: &mut [Connection], sender: usize, request: &str) -> Vec<Vec<String>> {
    clients[sender].send(&[words(request)]).await;
    let mut received = vec![Vec::new(); clients.len()];
    // Drain the sender twice, because Flin sends a client its own messages after all the replies to
    // its pipeline.
    for client in [sender].into_iter().chain(0..clients.len()) {
        received[client].extend(clients[client].drain().await.iter().map(shown));
    }
    if !request.contains("SUBSCRIBE") {
        received.iter_mut().for_each(|values| values.sort());
    }
    received
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn subscribers_receive_the_same_messages_as_in_redis() {
    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    cluster.ready().await;
    let mut expected = Vec::new();
    let mut actual = Vec::new();
    for _ in 0..4 {
        expected.push(redis.connect().await);
        actual.push(Connection::tcp(&cluster.resp_address(0)).await);
    }

    let mut rng = StdRng::seed_from_u64(seed());
    let mut messages = 0;
    for _ in 0..1_500 {
        let sender = rng.random_range(0..4);
        let request = random_request(&mut rng);
        let received = step(&mut expected, sender, &request).await;
        let answer = step(&mut actual, sender, &request).await;
        assert_eq!(answer, received, "client {sender}: {request}");
        messages += received.iter().flatten().filter(|value| value.contains("message")).count();
        // Switch to RESP3, in which a subscriber may send any command.
        if request == "RESET" && sender < 3 {
            expected[sender].set_protocol(Protocol::Resp3).await;
            actual[sender].set_protocol(Protocol::Resp3).await;
        }
    }
    assert!(messages > 100, "{messages}");
}
