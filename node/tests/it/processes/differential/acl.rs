//! Tests that users with random ACL rules have the same permissions in Flin and in Redis.

use std::collections::BTreeSet;

use flin_commands::Keys;
use flin_commands::acl::CommandInfo;
use flin_resp::Value;
use rand::prelude::*;

use super::connection::Connection;
use super::server::RedisServer;
use super::{Request, format_request, seed};
use crate::processes::cluster::Cluster;

const NAMES: &str = "a a1 b b1 c a*";
const PATTERN_RULES: &str = "~a* ~b ~?1 ~[bc] %R~a* %W~a* %R~b* %W~b* %W~c %RW~c %R~* allkeys \
    resetkeys &a* &b &?1 allchannels resetchannels";
const OTHER_RULES: &str =
    "+@all allcommands -@all +select|a -debug +nonsense -@nonsense +client|nonsense %X~a";
/// The commands for which Flin is stricter than Redis. A flush requires permission to write all
/// keys, and claiming entries requires permission to read them.
const STRICTER: [&str; 4] = ["flushall", "flushdb", "xautoclaim", "xclaim"];

fn words(line: &str) -> Request {
    line.split_whitespace().map(|word| word.to_owned().into()).collect()
}

async fn names(server: &mut Connection, request: &str) -> BTreeSet<String> {
    let name = |value| match value {
        Value::Bulk(name) => String::from_utf8_lossy(&name).into_owned(),
        other => panic!("{request}: {other:?}"),
    };
    match server.query(&words(request)).await {
        Value::Array(values) => values.into_iter().map(name).collect(),
        other => panic!("{request}: {other:?}"),
    }
}

/// A generator of random rules and requests, limited to the commands and categories that both
/// servers have.
struct Generator {
    random: StdRng,
    commands: Vec<&'static CommandInfo>,
    categories: BTreeSet<String>,
}

impl Generator {
    fn pick(&mut self, words: &'static str) -> &'static str {
        words.split(' ').choose(&mut self.random).unwrap()
    }

    fn rule(&mut self) -> String {
        let sign = self.pick("+ + -");
        match self.random.random_range(0..20) {
            0 => self.pick(OTHER_RULES).to_owned(),
            1..5 => format!("{sign}{}", self.commands.choose(&mut self.random).unwrap().name),
            5..10 => format!("{sign}@{}", self.categories.iter().choose(&mut self.random).unwrap()),
            _ => self.pick(PATTERN_RULES).to_owned(),
        }
    }

    fn selector(&mut self) -> String {
        let rules: Vec<_> = (0..6).map(|_| self.rule()).collect();
        format!("{} {}", self.pick("+@all +@read +@write"), rules.join(" "))
    }

    fn user(&mut self) -> Request {
        let mut line = format!(
            "ACL SETUSER u {} {}",
            self.pick("reset reset clearselectors"),
            self.selector()
        );
        while self.random.random_bool(0.3) {
            line += &format!(" ({})", self.selector());
        }
        words(&line)
    }

    fn dry_run(&mut self, info: &CommandInfo) -> Request {
        let mut request = words(&info.name.replace('|', " "));
        let count = info.command.arity.unsigned_abs() as usize;
        request.resize_with(count, || self.pick(NAMES).into());
        let first = self.pick(NAMES);
        let second = self.pick(NAMES);

        let more = match (info.name.as_str(), info.command.keys) {
            (name, Keys::AfterStreams) => {
                request.truncate(1);
                let group = if name == "xreadgroup" { "GROUP g c" } else { "" };
                format!("{group} STREAMS {first} {second} 0 0")
            }
            (_, Keys::Counted { at, .. }) => {
                request[at] = self.pick("1 2").into();
                format!("{first} {second}")
            }
            (_, Keys::CountedPairs) => {
                request[1] = self.pick("1 2").into();
                format!("{first} {second}")
            }
            // With a condition, Flin also requires read permission.
            ("delex", _) => String::new(),
            // Redis 7.0 expects different numbers of arguments for these commands, and does not
            // check any key of a `PFMERGE` without sources.
            ("zrank" | "zrevrank", _) => String::new(),
            ("command|getkeys" | "command|getkeysandflags" | "pfmerge", _) => first.to_owned(),
            _ if info.command.arity > 0 || self.random.random_bool(0.4) => String::new(),
            ("bitfield", _) => {
                ["GET u8 0", "SET u8 0 1"].choose(&mut self.random).unwrap().to_string()
            }
            ("set", _) => self.pick("GET NX").to_owned(),
            ("sort" | "georadius" | "georadiusbymember", _) => format!("STORE {first}"),
            _ => format!("{first} {second}"),
        };
        [words("ACL DRYRUN u"), request, words(&more)].concat()
    }
}

/// Reduces a reply to `OK`, `error`, or the kind of thing that was denied: `command`, `key` or
/// `channel`. The rest of the message depends on the Redis version.
fn classify_reply(reply: &Value) -> &str {
    match reply {
        Value::Simple(ok) => ok,
        Value::Bulk(words) => str::from_utf8(words).unwrap().rsplit(' ').next().unwrap(),
        _ => "error",
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn users_have_the_same_permissions_as_in_redis() {
    // Redis 8 puts these commands in `@blocking`. In Flin they never block, so users keep their
    // permission to run them.
    compare_permissions(RedisServer::start().await, &["wait", "waitaof"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn users_have_the_same_permissions_as_in_redis_7() {
    compare_permissions(RedisServer::start_with("").await, &[]).await;
}

async fn compare_permissions(server: RedisServer, left_out: &[&str]) {
    let cluster = Cluster::start(1, 1, &[]).await;
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    let known = names(&mut redis, "COMMAND LIST").await;
    let commands: Vec<_> = CommandInfo::all()
        .filter(|info| known.contains(&info.name) && !left_out.contains(&info.name.as_str()))
        .collect();
    let mut categories = names(&mut redis, "ACL CAT").await;
    // Flin does not have the array type.
    categories.remove("array");

    let mut differences = Vec::new();
    for request in categories.iter().map(|category| format!("ACL CAT {category}")) {
        let different = &names(&mut redis, &request).await ^ &names(&mut flin, &request).await;
        let different = commands.iter().filter(|info| different.contains(&info.name));
        differences.extend(different.map(|info| format!("{request}: {}", info.name)));
    }

    let random = StdRng::seed_from_u64(seed());
    let mut generator = Generator { random, commands: commands.clone(), categories };
    let mut verdicts = BTreeSet::new();
    for _ in 0..150 {
        let mut requests = vec![generator.user()];
        let compared = commands.iter().filter(|info| !STRICTER.contains(&info.name.as_str()));
        requests.extend(compared.map(|info| generator.dry_run(info)));
        let (expected, replies) =
            tokio::join!(redis.query_all(&requests), flin.query_all(&requests));
        for ((request, expected), reply) in requests.iter().zip(expected).zip(replies) {
            verdicts.insert(classify_reply(&reply).to_owned());
            if classify_reply(&expected) != classify_reply(&reply) {
                differences.push(format!(
                    "{}: {expected:?}, not {reply:?}, after {}",
                    format_request(request),
                    format_request(&requests[0])
                ));
            }
        }
    }

    differences.truncate(20);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert_eq!(
        verdicts.into_iter().collect::<Vec<_>>(),
        ["OK", "channel", "command", "error", "key"]
    );
}
