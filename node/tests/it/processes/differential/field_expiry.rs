//! Compares `HEXPIRE` and related commands.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::connection::Connection;
use super::server::RedisServer;
use super::{seed, words};
use crate::processes::cluster::Cluster;
use crate::resp::wire::shown;

/// Request templates. `K` stands for a key, `F` for a field, `S` and `M` for a time in seconds and
/// in milliseconds, and `C` and `E` for an optional condition.
const REQUESTS: [&str; 25] = [
    "HSET K F 1",
    "HSET K F 1 F 2",
    "HSETNX K F 3",
    "HINCRBY K F 1",
    "HDEL K F",
    "HLEN K",
    "HMGET K F F",
    "EXISTS K",
    "HEXPIREAT K S C FIELDS 2 F F",
    "HPEXPIREAT K M C FIELDS 1 F",
    "HEXPIRE K 0 C FIELDS 1 F",
    "HPERSIST K FIELDS 2 F F",
    "HEXPIRETIME K FIELDS 3 a b c",
    "HPEXPIRETIME K FIELDS 3 a b c",
    "HGETDEL K FIELDS 2 F F",
    "HGETEX K FIELDS 1 F",
    "HGETEX K EXAT S FIELDS 2 F F",
    "HGETEX K FIELDS 1 F PERSIST",
    "HSETEX K E FIELDS 2 F 4 F 5",
    "HSETEX K E PXAT M FIELDS 2 F 6 F 7",
    "HSETEX K FIELDS 1 F 8 EXAT S E",
    "HSETEX K E KEEPTTL FIELDS 2 F 8 F 9",
    "HSETEX h EX 99999999999999 FIELDS 1 F 0",
    "COPY h i REPLACE",
    "RENAME i h",
];

fn random_request(rng: &mut StdRng) -> String {
    let template = REQUESTS.choose(rng).unwrap();
    let word = |word| {
        let choices: &[&str] = match word {
            "K" if rng.random_ratio(1, 20) => &["text"],
            "K" => &["h", "i"],
            "F" => &["a", "b", "c"],
            "S" => &["1", "4102444800", "4102444801", "4102444802"],
            "M" => &["1", "4102444800000", "4102444800001", "4102444801500"],
            "E" => &["", "", "FNX", "FXX"],
            "C" => &["", "", "NX", "XX", "GT", "LT"],
            word => return word,
        };
        choices.choose(rng).unwrap()
    };
    template.split(' ').map(word).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn fields_expire_as_in_redis() {
    let redis = RedisServer::start_recent("").await;
    let cluster = Cluster::start(1, 8, &[]).await;
    cluster.ready().await;
    let mut redis = redis.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    let mut rng = StdRng::seed_from_u64(seed());
    let requests = std::iter::repeat_with(|| random_request(&mut rng)).take(3_000);
    for line in ["SET text 1".to_owned()].into_iter().chain(requests) {
        let request = words(&line);
        assert_eq!(
            shown(&flin.query(&request).await),
            shown(&redis.query(&request).await),
            "{line}"
        );
    }
}
