//! Tests `SLOWLOG`, `LATENCY` and `FLIN.HOTKEYS`. The ports in these tests log every request as
//! slow.

use super::ports::proxy;
use super::wire::Wire;

#[tokio::test]
async fn slow_log_has_commands_and_keys_but_no_other_arguments() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for request in
        ["AUTH hunter2", "HELLO 2 AUTH me hunter2", "hunter2", "EVAL hunter2 1 lock hunter2"]
    {
        wire.query(request).await;
    }
    wire.query(&format!("SET {} hunter2", "k".repeat(500))).await;
    let log = wire.query("SLOWLOG GET").await;
    assert!(!log.to_lowercase().contains("hunter2") && !log.contains(&"k".repeat(129)), "{log}");
    let digest = "f3bbbd66a63d4bf1747940578ec3d0103530e21d";
    for word in ["AUTH", "EVAL", digest, "lock", "... (2 more arguments)", &"k".repeat(128)] {
        assert!(log.contains(word), "{word} is not in {log}");
    }
}

#[tokio::test]
async fn slow_log_is_bounded_and_leaves_out_the_time_that_commands_wait() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for _ in 0..130 {
        wire.query("RPUSH list a").await;
    }
    assert_eq!(wire.query("SLOWLOG LEN").await, ":128");
    assert_eq!(
        wire.query("SLOWLOG GET -2").await,
        "-ERR count should be greater than or equal to -1"
    );
    assert_eq!(wire.query("CONFIG SET slowlog-log-slower-than 1").await, "OK");
    assert_eq!(wire.query("SLOWLOG RESET").await, "OK");
    wire.query("BLPOP empty 0.01").await;
    assert_eq!(wire.query("SLOWLOG LEN").await, ":0");
}

#[tokio::test]
async fn key_with_many_requests_is_hot() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let reads = "GET hot\r\n".repeat(10_000);
    wire.query(&format!("CLIENT REPLY OFF\r\nGET cold\r\n{reads}CLIENT REPLY ON")).await;
    let keys = wire.query("FLIN.HOTKEYS").await;
    assert!(keys.contains("hot") && !keys.contains("cold"), "{keys}");
}

#[tokio::test]
async fn latency_histogram_counts_the_calls_of_the_named_commands() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for request in ["SET a 1", "SET a 2", "GET a"] {
        wire.query(request).await;
    }
    let reply = wire.query("LATENCY HISTOGRAM SET del nonsense").await;
    assert!(reply.starts_with(r#"["set" ["calls" :2 "histogram_usec" [:"#), "{reply}");
    assert!(reply.ends_with(" :2]]]"), "{reply}");
}

#[tokio::test]
async fn slow_transaction_is_named_after_a_command_that_can_be_slow() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for request in ["MULTI", "INCR count", "LRANGE list 0 -1", "INCR count", "EXEC"] {
        wire.query(request).await;
    }
    let entry = wire.query("SLOWLOG GET 1").await;
    let next = wire.query("SLOWLOG GET 1").await;
    assert!(next.contains(r#"["SLOWLOG" "GET" "... (1 more arguments)"]"#), "{next}");
    let words = r#"["LRANGE" "list" "... (2 more arguments)" "... (2 more commands in EXEC)"]"#;
    assert!(entry.contains(words), "{entry}");
}

#[tokio::test]
async fn client_list_counts_commands_bytes_and_unread_output() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("PING").await;
    wire.query("GET a").await;
    let line = wire.query("CLIENT INFO").await;
    assert!(line.contains(" omem=0 "), "{line}");
    assert!(line.contains(" tot-net-in=26 tot-net-out=12 tot-cmds=2"), "{line}");

    // The reply is larger than the socket's buffers, and its client does not read it.
    wire.query("SETRANGE large 16000000 x").await;
    let mut stalled = Wire::connect(port.address).await;
    stalled.send("GET large\r\n").await;
    let has_unread_output = async {
        while wire.query("CLIENT LIST").await.matches(" omem=0 ").count() != 1
            || wire.query("CLIENT LIST").await.matches(" omem=").count() != 2
        {}
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), has_unread_output).await.unwrap();
}

#[tokio::test]
async fn scan_finds_the_few_keys_of_a_prefix_in_one_call() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for database in [0, 1] {
        wire.query(&format!("SELECT {database}")).await;
        wire.query(r#"EVAL "for n = 1, 5000 do redis.call('SET', 'many:' .. n, 1) end" 0"#).await;
        for request in ["SET few*:1 1", "SADD few*:2 a", "SET few*:3 1 PX 1", "SET fewer:4 1"] {
            wire.query(request).await;
        }
        cluster.clock.advance_ms(2);

        assert_eq!(wire.query(r"SCAN 0 MATCH few\*:* TYPE string").await, r#"["0" ["few*:1"]]"#);
        assert_eq!(wire.query("SCAN 0 MATCH few*:[24] TYPE set").await, r#"["0" ["few*:2"]]"#);
        assert_eq!(wire.query("SCAN 0 MATCH none:*").await, r#"["0" []]"#);
        assert!(!wire.query("SCAN 0 MATCH many:*").await.starts_with(r#"["0" "#));
        assert_eq!(wire.query("KEYS many:*").await.matches("many:").count(), 5_000);
    }
}
