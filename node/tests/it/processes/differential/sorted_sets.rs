//! Compares random requests for sorted sets and geospatial indexes.

use bytes::Bytes;
use flin_resp::{Protocol, Value};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::connection::Connection;
use super::server::RedisServer;
use super::{Request, format_request, seed};
use crate::processes::cluster::Cluster;

/// Request templates, one per line. `a|b` picks one of the words, `a,b` uses both, and [`expand`]
/// defines the variables.
const SORTED_SETS: &str = "\
    zadd $key $score $member $score $member $score $member $score $member
    zadd a|b 1 $member 2 $member 2 $member 3 $member
    zadd $key |nx|xx |gt|lt |ch |incr $score|nan|1e999 $member ||1|1,m
    zincrby $key $score $member
    zrem|zmscore $key $member $member
    zscore|zrank|zrevrank $key $member
    zcard|type $key
    zcount|zremrangebyscore $key $bound $bound
    zremrangebyrank $key $rank $rank
    zrange|zrevrange $key $rank $rank ||rev |withscores |||limit,1,1
    zrange $key $bound $bound byscore |rev $limit |withscores
    zrangebyscore|zrevrangebyscore $key $bound $bound $limit |withscores
    zrangestore c $key $bound $bound byscore |rev $limit
    zrange c 0 -1 withscores
    zadd lex 0 $member 0 $member 0 $member
    zlexcount|zremrangebylex lex $lex $lex
    zrangebylex|zrevrangebylex lex $lex $lex $limit ||withscores
    zpopmin|zpopmax $key |$rank
    zmpop|bzmpop,0.01 1,$key|2,none,$key|0,a min|max |count,$rank
    bzpopmin|bzpopmax |none $key 0.01|0.01|-1
    sadd set $member
    zunion|zinter|zunionstore,c|zinterstore,c 2 $key $key |weights,2,0.5 |aggregate,min|aggregate,max
    zunion|zinter|zdiff 2 $key|big $key|big withscores
    zdiffstore c 2|2|0|3 $key $key
    zintercard 2 $key $key |limit,$rank
    zadd one $score m
    zrandmember one|none|set |0|2|-3|-2,withscores
    zscan one|none 0 |match,x*
    zrank|zrevrank|zscore big $member
    zrange|zrevrange big $rank $rank";

const GEO: &str = "\
    geoadd places |nx|xx|nx,xx |ch $point|$point|181,0 $member
    geopos|geohash places|none $member missing
    zscore places $member
    geodist places $member $member|missing |km|ft|mi|yd
    geosearch places|none fromlonlat,$point|frommember,$member $area asc|desc|count,3 |withdist |withhash |withcoord
    geosearchstore near places fromlonlat $point $area |count,5|count,0|any|withdist |storedist
    georadius|georadius_ro places $point 400|-1|x km asc |store,near|storedist,near
    georadiusbymember|georadiusbymember_ro places $member|missing 200 mi desc withdist
    zrange near 0 -1";

fn expand(template: &str, rng: &mut StdRng) -> Request {
    let choices: Vec<&str> = template.split('|').collect();
    let words = choices.choose(rng).unwrap().split(',').filter(|word| !word.is_empty());
    let expand_word = |word: &str| {
        let template = match word {
            "$key" => "a|a|a|b|b|c|set",
            "$score" => "0|1|2|-1|0.1|2.5|1e30|inf|-inf",
            "$bound" => "-inf|-inf|+inf|+inf|(inf|0|1|(1|2|(2|x",
            "$rank" => "0|0|1|2|-1|-1|-3|70|-70",
            "$lex" => "-|-|+|+|[m1|(m1|[m5|(m5|[|m",
            "$limit" => "||limit,1,2|limit,1,-1|limit,-1,1|limit,0,0",
            "$area" => "byradius,150,km|byradius,500,km|bybox,900,300,km",
            "$member" => &format!("m{}", rng.random_range(0..12)),
            "$point" => {
                // Generate points on both sides of the antimeridian.
                let longitude = rng.random_range(350.0..370.0) % 360.0 - 180.0;
                &format!("{longitude},{}", rng.random_range(35.0..50.0))
            }
            word => return vec![Bytes::from(word.to_owned())],
        };
        expand(template, rng)
    };
    words.flat_map(expand_word).collect()
}

fn request(line: &str, rng: &mut StdRng) -> Request {
    line.split_whitespace().flat_map(|word| expand(word, rng)).collect()
}

/// Normalizes the numbers in a reply, because different Redis versions format the same number with
/// different digits.
fn normalized(value: Value) -> Value {
    match value {
        Value::Array(values) => Value::Array(values.into_iter().map(normalized).collect()),
        Value::Bulk(text) => match String::from_utf8_lossy(&text).parse::<f64>() {
            Ok(number) => Value::bulk(number.to_string()),
            Err(_) => Value::Bulk(text),
        },
        value => value,
    }
}

/// Sends `fill` once for each of 300 members, followed by random requests from `templates`, and
/// compares the replies.
async fn compare(fill: &str, templates: &str) {
    let (server, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    let rng = &mut StdRng::seed_from_u64(seed());
    let lines: Vec<&str> = templates.lines().collect();

    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        tokio::join!(redis.set_protocol(protocol), flin.set_protocol(protocol));
        let mut requests = vec![request("sadd set m1", rng)];
        requests.extend((0..300).map(|member| request(&format!("{fill} m{member}"), rng)));
        requests.extend((0..30 * lines.len()).map(|_| request(lines.choose(rng).unwrap(), rng)));

        for batch in requests.chunks(20) {
            let (expected, replies) = tokio::join!(redis.query_all(batch), flin.query_all(batch));
            for ((request, expected), reply) in batch.iter().zip(expected).zip(replies) {
                assert_eq!(
                    normalized(reply),
                    normalized(expected),
                    "{} in {protocol:?}",
                    format_request(request)
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn sorted_sets_answer_as_in_redis() {
    compare("zadd big $score", SORTED_SETS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn geospatial_indexes_answer_as_in_redis() {
    compare("geoadd places $point", GEO).await;
}
