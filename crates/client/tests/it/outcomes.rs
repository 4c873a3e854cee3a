//! Tests how the client behaves when a node rejects a request or does not reply.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flin_client::{Client, Error, NewMessage, Outcome, Push};
use flin_resp::Value;

use crate::server::{Action, Server, greeting, slots_reply};

async fn client_of(server: &Server) -> Client {
    Client::connect(&format!("redis://{}", server.address)).await.unwrap()
}

/// Starts a server that responds to the first key request with `act`, and replies 7 to all later
/// ones.
fn server_with_first_action(act: impl Fn() -> Action + Send + Sync + 'static) -> Server {
    let count = AtomicUsize::new(0);
    Server::start(move |request| match &request[0][..] {
        b"HELLO" | b"CLUSTER" => Action::Reply(Value::Null),
        _ if count.fetch_add(1, Ordering::SeqCst) == 0 => act(),
        _ => Action::Reply(Value::text("7")),
    })
}

fn says(words: &'static str) -> impl Fn() -> Action {
    move || Action::Reply(Value::error(words))
}

#[tokio::test]
async fn write_with_a_lost_reply_is_not_retried() {
    let server = server_with_first_action(|| Action::HangUp);
    let outcome = client_of(&server).await.increment("a", 1).await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
    assert_eq!(server.count("INCRBY"), 1);
}

#[tokio::test]
async fn write_with_an_unknown_outcome_is_not_retried() {
    let server = server_with_first_action(says("UNKNOWNOUTCOME the leader is gone"));
    let outcome = client_of(&server).await.increment("a", 1).await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
    assert_eq!(server.count("INCRBY"), 1);
}

#[tokio::test]
async fn read_with_a_lost_reply_is_retried() {
    let server = server_with_first_action(|| Action::HangUp);
    let value = client_of(&server).await.get("a").await.unwrap();
    assert_eq!(value, Some(Bytes::from("7")));
    assert_eq!(server.count("GET"), 2);
}

#[tokio::test]
async fn request_that_definitely_did_not_execute_is_retried() {
    let refusals = ["MOVED 1 a:1", "TRYAGAIN busy", "CLUSTERDOWN no leader", "LOADING not yet"];
    for error in refusals {
        let server = server_with_first_action(says(error));
        assert_eq!(client_of(&server).await.increment("a", 1).await, Ok(7), "{error}");
        assert_eq!(server.count("INCRBY"), 2);
    }
}

#[tokio::test]
async fn unknown_outcome_stays_unknown_regardless_of_later_replies() {
    let count = AtomicUsize::new(0);
    let server = Server::start(move |request| match &request[0][..] {
        b"HELLO" | b"CLUSTER" => Action::Reply(Value::Null),
        _ if count.fetch_add(1, Ordering::SeqCst) == 0 => Action::HangUp,
        _ => says("OOM the disk is nearly full")(),
    });
    let push = Push { deduplication: Some("once".into()), ..Push::default() };
    let outcome = client_of(&server).await.queue("a").push_with("b", push).await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
    assert_eq!(server.count("Q.PUSH"), 2);
}

#[tokio::test]
async fn add_with_a_lost_reply_is_retried_with_the_same_token() {
    let first = OnceLock::new();
    let server = Server::start(move |request| match &request[0][..] {
        b"HELLO" | b"CLUSTER" => Action::Reply(Value::Null),
        _ if first.set(request.to_vec()).is_ok() => Action::HangUp,
        _ if first.get().unwrap() != request => says("ERR another request")(),
        _ => {
            let added = Value::Array(vec![Value::Integer(7), Value::text("added")]);
            Action::Reply(Value::Array(vec![added]))
        }
    });
    let added = client_of(&server).await.queue("a").add(NewMessage::new("b")).await.unwrap();
    assert_eq!((added.id, added.outcome), (7, Outcome::Added));
    assert_eq!(server.count("Q.ADD a TOKEN"), 2);
}

#[tokio::test]
async fn batch_with_an_invalid_message_is_not_sent() {
    let server = server_with_first_action(|| Action::HangUp);
    let queue = client_of(&server).await.queue("a");
    let valid = || NewMessage::new("b");
    for invalid in [valid().id(""), valid().unique(""), valid().group(""), valid().priority(10)] {
        let results = queue.push_many([valid(), invalid]).await.unwrap_err().results;
        assert!(matches!(results[..], [Err(Error::TryLater(_)), Err(Error::Refused(_))]));
    }
    assert!(matches!(queue.group("").push("b").await, Err(Error::Refused(_))));
    assert_eq!(server.count("Q."), 0);
}

#[tokio::test]
async fn write_to_a_slow_node_ends_at_the_clients_timeout() {
    let server = server_with_first_action(|| {
        std::thread::sleep(Duration::from_secs(10));
        Action::Reply(Value::Array(vec![Value::Integer(7)]))
    });
    let client = client_of(&server).await.with_timeout(Duration::from_millis(100));
    let outcome = client.queue("a").push("b").await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
}

#[tokio::test]
async fn full_disk_is_reported_immediately() {
    let server = server_with_first_action(says("OOM command not allowed: the disk is nearly full"));
    let outcome = client_of(&server).await.set("a", "1").await;
    assert!(matches!(outcome, Err(Error::Full(_))), "{outcome:?}");
    assert_eq!(server.count("SET"), 1);
}

#[tokio::test]
async fn write_is_never_sent_on_a_closed_connection() {
    let server = server_with_first_action(|| Action::ReplyAndClose(Value::Integer(6)));
    let client = client_of(&server).await;
    assert_eq!(client.increment("a", 1).await, Ok(6));
    while !server.has_left() {
        tokio::task::yield_now().await;
    }
    assert_eq!(client.increment("a", 1).await, Ok(7));
}

#[tokio::test]
async fn client_contacts_the_leader_directly_and_falls_back_to_other_nodes() {
    let leader = server_with_first_action(says("MOVED 1 a:1"));
    let address = leader.address.clone();
    let seed = Server::start(move |request| match &request[0][..] {
        b"HELLO" => Action::Reply(Value::Null),
        b"CLUSTER" => Action::Reply(slots_reply(&address)),
        _ => Action::Reply(Value::Integer(1)),
    });
    let client = client_of(&seed).await;
    assert_eq!(client.increment("a", 1).await, Ok(1), "the leader has just lost the key");
    assert_eq!(client.increment("a", 1).await, Ok(7));
    assert_eq!((leader.count("INCRBY"), seed.count("INCRBY")), (2, 1));

    let nobody = Server::start(|request| match &request[0][..] {
        b"HELLO" => Action::Reply(Value::Null),
        b"CLUSTER" => Action::Reply(slots_reply("127.0.0.1:1")),
        _ => Action::Reply(Value::Integer(2)),
    });
    assert_eq!(client_of(&nobody).await.increment("a", 1).await, Ok(2));
}

#[tokio::test]
async fn client_uses_other_hosts_when_one_is_down() {
    let server = server_with_first_action(|| Action::Reply(Value::Integer(6)));
    let url = format!("redis://127.0.0.1:1,{}", server.address);
    assert_eq!(Client::connect(&url).await.unwrap().increment("a", 1).await, Ok(6));
}

#[tokio::test]
async fn wrong_password_and_wrong_port_are_reported_immediately() {
    let strict = Server::start(|_| Action::Reply(Value::error("WRONGPASS invalid password")));
    let outcome = Client::connect(&format!("redis://:x@{}", strict.address)).await;
    assert!(matches!(outcome, Err(Error::NotLetIn(_))), "{outcome:?}");

    let single = Server::start(|_| Action::Reply(greeting("cluster")));
    let outcome = Client::connect(&format!("redis://{}", single.address)).await;
    assert!(matches!(outcome, Err(Error::Address(_))), "{outcome:?}");
}
