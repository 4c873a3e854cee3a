//! Tests the commands that administration tools use, such as `INFO`, `CONFIG` and `LATENCY`.

use super::ports::proxy;
use super::wire::{Wire, converse};

#[tokio::test]
async fn each_read_is_one_hit_or_miss() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let mut hits = 0;
    let mut misses = 0;
    for (requests, new_hits, new_misses) in [
        ("SET a 1;INCR a;LLEN a;PING;DBSIZE", 0, 0),
        ("GET a;TTL a;EXISTS a", 3, 0),
        ("GET b;TTL b;EXISTS b;HGETALL b;TYPE b;XREAD STREAMS b 0", 0, 6),
        ("MGET a b c;MGET a {a}b", 2, 3),
        ("MULTI;GET a;INCR a;GET {a}b;EXEC", 1, 1),
        ("MULTI;GET a;GET b;GET c;EXEC", 1, 2),
        ("DUMP a", 1, 0),
        (
            "EVAL_RO \"redis.call('GET','a') redis.call('INFO') return redis.call('GET','b')\" 1 a",
            1,
            1,
        ),
    ] {
        for request in requests.split(';') {
            wire.query(request).await;
        }
        hits += new_hits;
        misses += new_misses;
        let info = wire.query("INFO stats").await;
        assert!(
            info.contains(&format!(r"hits:{hits}\r\nkeyspace_misses:{misses}\r")),
            "{requests}: {info}"
        );
    }
}

#[tokio::test]
async fn codes_of_errors_are_counted_up_to_a_limit() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("NONSENSE").await;
    for letter in 'A'..='Z' {
        for length in 1..=5 {
            let code = letter.to_string().repeat(length);
            wire.query(&format!("EVAL \"return redis.error_reply(ARGV[1])\" 0 \"{code} x\"")).await;
        }
    }
    let info = wire.query("INFO errorstats").await;
    assert_eq!(info.matches("errorstat_").count(), 128);
    assert!(info.contains(r"errorstat_ERR:count=4\r"), "{info}");
}

#[tokio::test]
async fn config_set_accepts_only_the_current_value_of_a_setting() {
    let (_cluster, port) = proxy().await;
    let script = r#"
        CONFIG SET TIMEOUT 0kb databases 16 => OK
        CONFIG SET timeout 0 notify-keyspace-events Kg slowlog-log-slower-than 2500 => OK
        CONFIG SET notify-keyspace-events "" slowlog-log-slower-than soon => -ERR slowlog-log-slower-than must be a number of microseconds, or -1
        CONFIG GET slowlog-log-* => ["slowlog-log-slower-than" "2500"]
        CONFIG GET notify-* => ["notify-keyspace-events" "gK"]
        CONFIG SET hz 10 => -ERR CONFIG SET is not supported: change a setting that CONFIG GET * lists; there is no hz
        CONFIG SET timeout 0 databases => -ERR syntax error
    "#;
    converse(port.address, script).await;
}

#[tokio::test]
async fn harmless_commands_are_answered() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    // This port counts every request as slow.
    for (request, beginning) in [
        ("LATENCY LATEST", "[]"),
        ("LATENCY LATEST", r#"[["command" :1700000000 :"#),
        ("LATENCY HISTORY command", "[[:1700000000 :"),
        ("LATENCY HISTORY fork", "[]"),
        ("LATENCY RESET fork", ":0"),
        ("LATENCY RESET", ":1"),
        ("MODULE LIST", r#"[["name" "ReJSON" "ver" :80000 "path" "" "args" []]]"#),
        ("BGSAVE SCHEDULE", "Background saving started"),
        ("BGSAVE NOW", "-ERR syntax error"),
        ("CLIENT PAUSE -1", "-ERR timeout is negative"),
        ("CLIENT PAUSE 9223372036854775807", "OK"),
        ("CLIENT UNPAUSE", "OK"),
        ("EVAL \"return server.call('INFO', 'cpu')\" 0", r##""# CPU\r\nused_cpu_user:"##),
        ("EVAL \"local t = os.clock() for n = 1, 1e5 do end return os.clock() > t\" 0", ":1"),
        ("EVAL \"local n = 0 for _ in pairs(os) do n = n + 1 end return n\" 0", ":1"),
    ] {
        let reply = wire.query(request).await;
        assert!(reply.starts_with(beginning), "{request}: {reply}");
    }
}
