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
    for word in ["AUTH", "EVAL", "lock", "... (3 more arguments)", &"k".repeat(128)] {
        assert!(log.contains(word), "{word} is not in {log}");
    }
}

#[tokio::test]
async fn slow_log_is_bounded_and_leaves_out_commands_that_wait() {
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
    assert_eq!(wire.query("SLOWLOG RESET").await, "OK");
    wire.query("BLPOP empty 0.01").await;
    assert_eq!(wire.query("SLOWLOG LEN").await, ":1", "RESET itself is logged");
}

#[tokio::test]
async fn key_with_many_requests_is_hot() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    // The probability that fewer than two of these reads are sampled is below 1e-15.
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
