//! Tests how the client behaves when a node rejects a request or does not reply.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use flin_client::{Client, Error, Push};
use flin_resp::Value;

use crate::server::{Action, Server, greeting, led_by};

async fn client_of(server: &Server) -> Client {
    Client::connect(&format!("redis://{}", server.address)).await.unwrap()
}

/// Starts a server that responds to the first key request with `act`, and replies 7 to all later
/// ones.
fn at_first(act: impl Fn() -> Action + Send + Sync + 'static) -> Server {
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
async fn write_whose_answer_is_lost_is_not_sent_again() {
    let server = at_first(|| Action::HangUp);
    let outcome = client_of(&server).await.increment("a", 1).await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
    assert_eq!(server.count("INCRBY"), 1);
}

#[tokio::test]
async fn write_whose_outcome_no_node_knows_is_not_sent_again() {
    let server = at_first(says("UNKNOWNOUTCOME the leader is gone"));
    let outcome = client_of(&server).await.increment("a", 1).await;
    assert!(matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
    assert_eq!(server.count("INCRBY"), 1);
}

#[tokio::test]
async fn read_whose_answer_is_lost_is_sent_again() {
    let server = at_first(|| Action::HangUp);
    let value = client_of(&server).await.get("a").await.unwrap();
    assert_eq!(value, Some(Bytes::from("7")));
    assert_eq!(server.count("GET"), 2);
}

#[tokio::test]
async fn what_surely_was_not_done_is_sent_again() {
    let refusals = ["MOVED 1 a:1", "TRYAGAIN busy", "CLUSTERDOWN no leader", "LOADING not yet"];
    for error in refusals {
        let server = at_first(says(error));
        assert_eq!(client_of(&server).await.increment("a", 1).await, Ok(7), "{error}");
        assert_eq!(server.count("INCRBY"), 2);
    }
}

#[tokio::test]
async fn what_may_have_been_done_stays_unknown_whatever_comes_after() {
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
async fn full_disk_is_told_at_once() {
    let server = at_first(says("OOM command not allowed: the disk is nearly full"));
    let outcome = client_of(&server).await.set("a", "1").await;
    assert!(matches!(outcome, Err(Error::Full(_))), "{outcome:?}");
    assert_eq!(server.count("SET"), 1);
}

#[tokio::test]
async fn no_write_is_sent_into_a_connection_that_was_closed() {
    let server = at_first(|| Action::ReplyAndClose(Value::Integer(6)));
    let client = client_of(&server).await;
    assert_eq!(client.increment("a", 1).await, Ok(6));
    while !server.has_left() {
        tokio::task::yield_now().await;
    }
    assert_eq!(client.increment("a", 1).await, Ok(7));
}

#[tokio::test]
async fn leader_is_asked_itself_and_others_when_it_is_away() {
    let leader = at_first(says("MOVED 1 a:1"));
    let address = leader.address.clone();
    let seed = Server::start(move |request| match &request[0][..] {
        b"HELLO" => Action::Reply(Value::Null),
        b"CLUSTER" => Action::Reply(led_by(&address)),
        _ => Action::Reply(Value::Integer(1)),
    });
    let client = client_of(&seed).await;
    assert_eq!(client.increment("a", 1).await, Ok(1), "the leader has just lost the key");
    assert_eq!(client.increment("a", 1).await, Ok(7));
    assert_eq!((leader.count("INCRBY"), seed.count("INCRBY")), (2, 1));

    let nobody = Server::start(|request| match &request[0][..] {
        b"HELLO" => Action::Reply(Value::Null),
        b"CLUSTER" => Action::Reply(led_by("127.0.0.1:1")),
        _ => Action::Reply(Value::Integer(2)),
    });
    assert_eq!(client_of(&nobody).await.increment("a", 1).await, Ok(2));
}

#[tokio::test]
async fn other_hosts_are_used_when_one_is_away() {
    let server = at_first(|| Action::Reply(Value::Integer(6)));
    let url = format!("redis://127.0.0.1:1,{}", server.address);
    assert_eq!(Client::connect(&url).await.unwrap().increment("a", 1).await, Ok(6));
}

#[tokio::test]
async fn wrong_password_and_wrong_port_are_told_at_once() {
    let strict = Server::start(|_| Action::Reply(Value::error("WRONGPASS invalid password")));
    let outcome = Client::connect(&format!("redis://:x@{}", strict.address)).await;
    assert!(matches!(outcome, Err(Error::NotLetIn(_))), "{outcome:?}");

    let single = Server::start(|_| Action::Reply(greeting("cluster")));
    let outcome = Client::connect(&format!("redis://{}", single.address)).await;
    assert!(matches!(outcome, Err(Error::Address(_))), "{outcome:?}");
}
