//! Compares scripts and functions, using hand-picked requests and random Lua patterns.

use bytes::Bytes;
use flin_resp::Protocol;
use rand::prelude::*;

use super::connection::Connection;
use super::server::RedisServer;
use super::{Request, seed};
use crate::processes::cluster::Cluster;

fn request(words: &[&str]) -> Request {
    words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

/// Sends `requests` one by one in RESP2, and then as a pipeline in RESP3.
async fn compare(requests: Vec<Request>) {
    let (server, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    let mut wrong = Vec::new();
    for (protocol, pipeline_depth) in [(Protocol::Resp2, 1), (Protocol::Resp3, 100)] {
        tokio::join!(redis.set_protocol(protocol), flin.set_protocol(protocol));
        for requests in requests.chunks(pipeline_depth) {
            let (expected, replies) =
                tokio::join!(redis.query_all(requests), flin.query_all(requests));
            for ((request, expected), reply) in requests.iter().zip(expected).zip(replies) {
                if reply != expected {
                    wrong.push(format!(
                        "{request:?} in {protocol:?}\n  Redis: {expected:?}\n  Flin:  {reply:?}"
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn scripts_reply_as_in_redis() {
    let scripts = include_str!("scripts.lua")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("--"));
    compare(scripts.map(|script| request(&["EVAL", script, "2", "a", "b", "1", "two"])).collect())
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn random_patterns_match_as_in_redis() {
    const SCRIPT: &str = "
        local s, p = ARGV[1], ARGV[2]
        local function all() local t = {} for a, b in s:gmatch(p) do t[#t + 1] = {a, b} end return t end
        local ok, found = pcall(all)
        return {{pcall(string.find, s, p)}, {pcall(string.match, s, p, 2)}, {pcall(string.gsub, s, p, '<%1>')}, ok and found}";
    const PARTS: &str = "a a b . . %a %D %p [ab] [^a] []a-c] [%d-] * * + - ? ( ) (.) (a*) () ^ $ \
        %1 %b() %f[%w] % [";
    let mut rng = SmallRng::seed_from_u64(seed());
    let mut text = |parts: &str, max_parts| -> String {
        (0..rng.random_range(0..=max_parts))
            .filter_map(|_| parts.split(' ').choose(&mut rng))
            .collect()
    };
    compare(
        (0..1_000)
            .map(|_| request(&["EVAL", SCRIPT, "0", &text("a a b 1 ( ) - ]", 10), &text(PARTS, 5)]))
            .collect(),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn scripts_are_managed_as_in_redis() {
    const DIGEST: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let requests: &[&[&str]] = &[
        &["EVALSHA", DIGEST, "0"],
        &["SCRIPT", "LOAD", "return 1"],
        &["EVALSHA_RO", &DIGEST.to_uppercase(), "0"],
        &["SCRIPT", "EXISTS", DIGEST, "other"],
        &["SCRIPT", "FLUSH", "now"],
        &["SCRIPT", "FLUSH", "ASYNC"],
        &["EVALSHA", DIGEST, "0"],
        &["EVAL", "return 1", "0"],
        &["FLUSHALL"],
        &["DBSIZE"],
        &["SCAN", "0", "COUNT", "1000"],
        &["SCRIPT", "EXISTS", DIGEST],
        &["EVALSHA", DIGEST, "0"],
        &["SCRIPT", "KILL"],
        &["SCRIPT", "LOAD"],
        &["SCRIPT", "nope"],
        &["EVAL", "return 1", "x"],
        &["EVAL", "return 1", "-1"],
        &["EVAL", "return 1", "1"],
        &["EVAL_RO", "redis.call('del', 'a')", "0"],
        &["EVAL_RO", "#!lua\nreturn 1", "0"],
        &["EVAL", "#!lua flags=no-writes,allow-oom\nredis.call('del', 'a')", "0"],
        &["EVAL", "#!lua", "0"],
        &["EVAL", "#!other\n", "0"],
        &["EVAL", "#!lua a=b\n", "0"],
        &["EVAL", "#!lua flags=nope\n", "0"],
        &["MULTI"],
        &["SET", "a", "1"],
        &["EVAL", "return redis.call('incr', 'a')", "0"],
        &["EVAL", "error('failed')", "0"],
        &["GET", "a"],
        &["EXEC"],
    ];
    compare(requests.iter().map(|words| request(words)).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn functions_are_managed_as_in_redis() {
    const WRITER: &str = "#!lua name=one\nredis.register_function('f', function(keys, args) return \
        redis.call('incrby', keys[1], args[1]) end)";
    const READER: &str = "#!lua name=one\nredis.register_function{function_name = 'g', description \
        = 'd', flags = {'no-writes'}, callback = function(_, args) return redis.call(unpack(args)) \
        end}";
    let requests: &[&[&str]] = &[
        &["FUNCTION", "LOAD", WRITER],
        &["FUNCTION", "LOAD", WRITER],
        &["FUNCTION", "LOAD", &WRITER.replace("one", "two")],
        &["FUNCTION", "LOAD", "nope", WRITER],
        &["FCALL", "F", "1", "a", "5"],
        &["FCALL", "f", "1", "a", "five"],
        &["FCALL", "f", "x"],
        &["FCALL_RO", "f", "0"],
        &["FUNCTION", "LOAD", "REPLACE", READER],
        &["FCALL", "f", "0"],
        &["FCALL_RO", "g", "0", "get", "a"],
        &["FCALL", "g", "0", "del", "a"],
        &["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", "O*"],
        &["FUNCTION", "LIST", "LIBRARYNAME", "x*"],
        &["FUNCTION", "LIST", "nope"],
        &["FUNCTION", "STATS"],
        &["FUNCTION", "KILL"],
        &["FUNCTION", "RESTORE", "junk"],
        &["FUNCTION", "DELETE", "one"],
        &["FUNCTION", "DELETE", "one"],
        &["FUNCTION", "LOAD", WRITER],
        &["FUNCTION", "FLUSH"],
        &["FUNCTION", "LIST"],
    ];
    let shebangs =
        ["", "#!lua", "#!lua\n", "#!x name=a\n", "#!lua name=a name=b\n", "#!lua name=a-\n"]
            .map(String::from);
    let codes = [
        "",
        "+",
        "x = 1",
        "redis.call('ping')",
        "return math",
        "redis.register_function('f', 1)",
        "redis.register_function{flags = {'x'}}",
    ];
    let invalid = shebangs.into_iter().chain(codes.map(|code| format!("#!lua name=a\n{code}")));
    let invalid = invalid.map(|source| request(&["FUNCTION", "LOAD", &source]));
    compare(requests.iter().map(|words| request(words)).chain(invalid).collect()).await;
}
