//! Tests that the slow log, `flin top --by` and `flin du` cover the whole cluster, and show users
//! only their own keys.

use serde_json::{Value, json};

use super::cli::{answer, failure};
use super::cluster::Cluster;
use crate::resp::wire::Wire;

/// A script that runs for the given number of microseconds.
const SPIN: &str = "local function now() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end \
    local ends = now() + ARGV[1] redis.call('INCR', KEYS[1]) while now() < ends do end";

async fn connect(cluster: &Cluster, node: usize) -> Wire {
    Wire::connect(cluster.resp_address(node).parse().expect("an address")).await
}

async fn json_answer(cluster: &Cluster, line: &str) -> Value {
    answer(cluster, &format!("{line} -o json")).await.parse().expect("the output is JSON")
}

/// Creates a user who may do everything with the keys under `a:`, and returns the options for it.
async fn limited_user(cluster: &Cluster, admin: &mut Wire) -> String {
    assert_eq!(admin.query("ACL SETUSER ada on >password-of-ada +@all ~a:*").await, "OK");
    format!("--address redis://ada:password-of-ada@{}", cluster.resp_address(0))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_that_receives_a_slow_script_logs_it_without_the_requests_around_it() {
    let cluster = Cluster::start(3, 4, &[("slowlog-threshold-ms", "3600000")]).await;
    cluster.ready().await;
    let mut admin = connect(&cluster, 0).await;
    assert_eq!(admin.query("CONFIG SET slowlog-log-slower-than 300000").await, "OK");
    let sha = admin.query(&format!("SCRIPT LOAD \"{SPIN}\"")).await.replace('"', "");

    // Two of the three nodes forward the pipeline.
    for node in 0..3 {
        let mut wire = connect(&cluster, node).await;
        let requests = format!("SET {{k}}1 1\r\nEVALSHA {sha} 1 k 300000\r\nSET {{k}}2 1\r\n");
        wire.send(requests).await;
        for _ in 0..3 {
            wire.reply().await.expect("a reply");
        }

        let log = wire.query("SLOWLOG GET").await;
        assert!(log.contains(&format!(r#"["EVALSHA" "{sha}" "k" "... (2 more"#)), "{log}");
        assert!(!log.contains("SET"), "{log}");
    }

    let log = json_answer(&cluster, "slowlog").await;
    let entries = log.as_array().unwrap().iter().filter(|entry| entry["request"][1] == sha);
    let mut nodes: Vec<_> = entries.map(|entry| entry["node"].as_str().unwrap()).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, ["n0", "n1", "n2"]);

    for (by, name) in [("user", "default"), ("command", &format!("evalsha {sha}")), ("key", "k")] {
        admin.query(&format!("EVALSHA {sha} 1 k 300000")).await;
        let activity = json_answer(&cluster, &format!("top --by {by} --count 1")).await;
        assert_eq!(activity["rows"][0]["name"], name, "{activity}");
    }

    let as_ada = limited_user(&cluster, &mut admin).await;
    let log = json_answer(&cluster, &format!("slowlog {as_ada}")).await.to_string();
    assert!(log.contains(&format!(r#""{sha}","(redacted)""#)) && !log.contains(r#""k""#), "{log}");
    let keys = json_answer(&cluster, &format!("top --by key --count 1 {as_ada}")).await;
    assert_eq!(keys["rows"], json!([]));

    assert_eq!(admin.query("ACL SETUSER ada -@admin").await, "OK");
    for command in ["slowlog", "top --by user --count 1"] {
        let message = failure(&cluster, &format!("{command} {as_ada}")).await;
        assert!(message.contains("permission"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn du_adds_up_the_visible_keys_by_database_and_prefix() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let mut admin = connect(&cluster, 0).await;
    for first in [1_000, 2_000, 3_000] {
        let pairs: Vec<_> = (first..first + 1_000).map(|n| format!("a:x:{n} vv")).collect();
        assert_eq!(admin.query(&format!("MSET {}", pairs.join(" "))).await, "OK");
    }
    for request in [r#"SET "b\x1b\xff:1" value"#, "SET a:y 1", "SELECT 2", "SET single 1234"] {
        assert_eq!(admin.query(request).await, "OK");
    }

    let table = "\
DB  KEYS      SIZE  NAME
0   3001  29.3 KiB  a:*
0      1      10 B  b\\u{1b}\\xff:*
0   3002  29.3 KiB  (total)
2      1      10 B  single
2      1      10 B  (total)
";
    assert_eq!(answer(&cluster, "du").await, table);

    let largest = json!([{"name": "a:x:", "isPrefix": true, "keys": 3000, "bytes": 30_000}]);
    let usage =
        json!({"database": 0, "keys": 3001, "bytes": 30_004, "largest": largest, "gaps": []});
    assert_eq!(json_answer(&cluster, "du a: --count 1").await, json!([usage]));

    let as_ada = limited_user(&cluster, &mut admin).await;
    let visible = json_answer(&cluster, &format!("du {as_ada}")).await;
    let largest = json!([{"name": "a:", "isPrefix": true, "keys": 3001, "bytes": 30_004}]);
    let usage =
        json!({"database": 0, "keys": 3001, "bytes": 30_004, "largest": largest, "gaps": []});
    assert_eq!(visible, json!([usage]));
    assert!(failure(&cluster, "du --delimiter ::").await.contains("one ASCII character"));
}
