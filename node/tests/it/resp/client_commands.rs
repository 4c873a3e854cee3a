//! Tests `CLIENT REPLY`, `CLIENT KILL`, and clients that delay reading their replies.

use flin_resp::Value;

use super::ports::proxy;
use super::wire::Wire;

#[tokio::test]
async fn replies_can_be_skipped_and_turned_off() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("CLIENT REPLY SKIP\r\nINCR n\r\nINCR n").await, ":2");
    assert_eq!(wire.query("CLIENT REPLY OFF\r\nINCR n\r\nINCR n\r\nCLIENT REPLY ON").await, "OK");
    assert_eq!(wire.query("INCR n").await, ":5");
}

#[tokio::test]
async fn clients_are_chosen_by_type_and_address() {
    let (_cluster, port) = proxy().await;
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SUBSCRIBE a").await;
    let mut other = Wire::connect(port.address).await;
    let list = other.query("CLIENT LIST TYPE pubsub").await;
    assert!(list.contains("flags=P db=0 sub=1 psub=0") && !list.contains("flags=N"), "{list}");
    assert_eq!(other.query("CLIENT KILL TYPE normal").await, ":0");
    assert_eq!(other.query("CLIENT KILL nobody:1").await, "-ERR No such client");
    let address = subscriber.stream.local_addr().unwrap();
    assert_eq!(other.query(&format!("CLIENT KILL {address}")).await, "OK");
    assert_eq!(subscriber.reply().await, None);
}

#[tokio::test]
async fn client_may_write_a_long_pipeline_before_it_reads() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let value = "x".repeat(100_000);
    wire.send(format!("*2\r\n$4\r\nECHO\r\n$100000\r\n{value}\r\n").repeat(500)).await;
    for _ in 0..500 {
        assert_eq!(wire.reply().await, Some(Value::bulk(value.clone())));
    }
}
