use std::time::Duration;

use flin_commands::Mode;
use flin_meta::Change;
use tokio::net::TcpStream;

use super::ports::{follower, open, proxy, proxy_with, proxy_with_stall_timeout};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{CLUSTER_ID, ForwardOutcome, Layout, TestCluster, partition};

#[tokio::test]
async fn invalid_commands_get_the_same_errors_as_in_redis() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        "
        GET => -ERR wrong number of arguments for 'get' command
        GET a b => -ERR wrong number of arguments for 'get' command
        MSET a => -ERR wrong number of arguments for 'mset' command
        SET a b FROB => -ERR syntax error
        SET a b EX 0 => -ERR invalid expire time in 'set' command
        SET a b EX never FROB => -ERR syntax error
        EXPIRE a never FROB => -ERR Unsupported option FROB
        SET a b NX NX PX never PX 100000 => OK
        PERSIST a => :1
        RPUSH l x => :1
        SET l b EX 9223372036854775 GET => -ERR invalid expire time in 'set' command
        SET l b IFEQ c EX 9223372036854775 => -ERR invalid expire time in 'set' command
        ASKING => -ERR ASKING is not needed: this server never answers ASK
        PING => PONG
        ",
    )
    .await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(
        wire.query("NONSENSE a b").await,
        "-ERR unknown command 'NONSENSE', with args beginning with: 'a' 'b' "
    );
    assert_eq!(port.stats.unknown_commands.get(), 1);
    let get = port.stats.commands().find(|counts| counts.name == "get").unwrap();
    assert_eq!((get.calls, get.errors), (2, 2));
}

#[tokio::test]
async fn errors_describe_the_outcome_of_a_write() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    for (answer, write, read) in [
        (ForwardOutcome::TryLater("too busy".into()), "-TRYAGAIN too busy", "-TRYAGAIN too busy"),
        (
            ForwardOutcome::Unknown("the connection broke".into()),
            "-UNKNOWNOUTCOME the write may or may not have been applied: the connection broke",
            "-TRYAGAIN the connection broke",
        ),
        (
            ForwardOutcome::NoSpace("the disk is nearly full".into()),
            "-OOM command not allowed: the disk is nearly full",
            "-OOM command not allowed: the disk is nearly full",
        ),
        (ForwardOutcome::Refused("too large".into()), "-ERR too large", "-ERR too large"),
    ] {
        cluster.network.fail_requests([partition("a")], answer);
        for (request, expected) in [("SET a 1", write), ("GET a", read)] {
            let reply = match read.starts_with("-TRYAGAIN") {
                true => wire.query_failing(request).await,
                false => wire.query(request).await,
            };
            assert_eq!(reply, expected);
        }
    }
    cluster.network.heal();
    assert_eq!(wire.query("SET a 1").await, "OK");
}

#[tokio::test]
async fn multi_partition_command_fails_if_any_partition_fails() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    cluster.network.fail_requests([partition("b")], ForwardOutcome::TryLater("busy".into()));
    assert_eq!(wire.query("MGET a c").await, "[nil nil]");
    for request in ["MGET a b c", "EXISTS a b c", "DBSIZE", "SCAN 0"] {
        assert_eq!(wire.query_failing(request).await, "-TRYAGAIN busy", "{request}");
    }
}

#[tokio::test]
async fn write_to_several_groups_has_no_effect_if_one_group_fails() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("MSET a 0 b 0 c 0").await, "OK");

    // The transaction has finished everywhere once its keys can be read.
    assert_eq!(wire.query("EXISTS a b c").await, ":3");
    cluster.network.fail_requests([partition("b")], ForwardOutcome::TryLater("busy".into()));
    for request in ["FLUSHALL", "DEL a b c", "UNLINK a b c", "MSET a 1 b 2 c 3", "DEL {b}1 {b}2"] {
        assert_eq!(wire.query_failing(request).await, "-TRYAGAIN busy", "{request}");
    }

    cluster.network.heal();
    assert_eq!(wire.query("MGET a b c").await, r#"["0" "0" "0"]"#);
}

#[tokio::test]
async fn unformed_cluster_reports_that_it_is_not_formed() {
    let cluster = TestCluster::start(Layout { is_formed: false, ..Layout::ONE_NODE }).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    converse(
        port.address,
        "
        GET a => -LOADING the cluster is still forming; try again in a moment
        SET a 1 => -LOADING the cluster is still forming; try again in a moment
        PING => PONG
        CLUSTER KEYSLOT foo => :12182
        ",
    )
    .await;
    cluster.change(Change::ConfirmFormed { cluster_id: CLUSTER_ID });
    converse(port.address, "SET a 1 => OK").await;
}

#[tokio::test]
async fn malformed_stream_gets_one_error_and_is_closed() {
    let (_cluster, port) = proxy().await;
    for (input, words) in [
        ("*1\r\nGET\r\n", "-ERR Protocol error: expected '$', got 'G'"),
        ("*-2x\r\n", "-ERR Protocol error: invalid multibulk length"),
        (
            "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$999999999\r\n",
            "-ERR Protocol error: request too big: an argument exceeds 16777216 bytes; split the \
             value",
        ),
    ] {
        let mut wire = Wire::connect(port.address).await;
        wire.send(format!("SET a 1\r\n{input}SET a 2\r\n")).await;
        assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
        assert_eq!(shown(&wire.reply().await.unwrap()), words);
        assert_eq!(wire.reply().await, None);
        converse(port.address, r#"GETDEL a => "1""#).await;
    }
    assert_eq!(port.stats.protocol_errors.get(), 3);
}

#[tokio::test]
async fn a_client_that_is_still_sending_reads_why_it_is_disconnected() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$600000000\r\n").await;
    wire.send(vec![b'x'; 1 << 20]).await;
    assert!(shown(&wire.reply().await.unwrap()).contains("an argument exceeds"));
}

#[tokio::test]
async fn oversized_request_fails_its_transaction_but_keeps_the_connection() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("MULTI\r\nSET b 1\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$20000000\r\n").await;
    wire.send(vec![b'x'; 20_000_000]).await;
    wire.send("\r\nEXEC\r\nEXISTS a b\r\n").await;

    for expected in ["OK", "QUEUED", "-ERR Protocol error: request too big", "-EXECABORT", ":0"] {
        let reply = shown(&wire.reply().await.unwrap());
        assert!(reply.starts_with(expected), "{reply}");
    }
}

#[tokio::test]
async fn http_request_is_disconnected_without_a_reply() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a 1\r\n").await;
    assert_eq!(wire.reply().await, None);
    converse(port.address, "EXISTS a => :0").await;
}

#[tokio::test]
async fn keys_and_values_beyond_their_limits_are_rejected_without_being_replicated() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let before = cluster.network.raft_bytes();

    let mut wire = Wire::connect(port.address).await;
    let key = "k".repeat(70_000);
    for request in ["GET k", "SET k v", "DEL a k", "MGET a k", "MSET a 1 k 2", "EXPIRE k 1"] {
        let words: Vec<&str> =
            request.split(' ').map(|w| if w == "k" { &key } else { w }).collect();
        wire.send(encode(&words)).await;
        let reply = shown(&wire.reply().await.unwrap());
        assert_eq!(reply, "-ERR key exceeds maximum allowed size (65536 bytes)", "{request}");
    }

    let replicated = cluster.network.raft_bytes() - before;
    assert!(replicated < key.len(), "{replicated} bytes were replicated");
}

#[tokio::test]
async fn client_beyond_the_connection_limit_gets_an_error() {
    let (_cluster, port) = proxy_with(|options| options.connections_max = 1).await;
    let mut first = Wire::connect(port.address).await;
    assert_eq!(first.query("PING").await, "PONG");
    let mut second = Wire::connect(port.address).await;
    assert_eq!(shown(&second.reply().await.unwrap()), "-ERR max number of clients reached");
    assert_eq!(second.reply().await, None);
    assert_eq!(port.stats.connections_refused.get(), 1);

    drop(first);
    // The connection slot becomes free once the node notices that the first client has
    // disconnected.
    loop {
        let mut third = Wire::connect(port.address).await;
        third.send("PING\r\n").await;
        match third.reply().await {
            Some(reply) if shown(&reply) == "PONG" => break,
            _ => tokio::task::yield_now().await,
        }
    }
}

#[tokio::test]
async fn client_that_reads_no_replies_is_disconnected() {
    let (port, memory) = proxy_with_stall_timeout().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query(&format!("SET a {}", "x".repeat(10_000))).await, "OK");
    let mut stream: TcpStream = wire.stream;
    let flood = "GET a\r\n".repeat(1_000);
    // Keep sending without ever reading, until the server closes the connection.
    let gone = async {
        while tokio::io::AsyncWriteExt::write_all(&mut stream, flood.as_bytes()).await.is_ok() {}
    };
    tokio::time::timeout(Duration::from_secs(60), gone).await.expect("it is disconnected");
    assert_eq!(memory.slow_clients(), 1);
}

#[tokio::test]
async fn shutdown_answers_requests_in_progress() {
    let (cluster, mut port) = follower(Layout::ONE_GROUP).await;
    cluster.network.hold_requests([partition("a")]);
    let mut idle = Wire::connect(port.address).await;
    assert_eq!(idle.query("PING").await, "PONG");
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\n").await;
    cluster.network.wait_for_held_request().await;

    port.shutdown.cancel();
    assert_eq!(idle.reply().await, None);
    assert!(!port.serving.is_finished());

    cluster.network.heal();
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
    assert_eq!(wire.reply().await, None);
    drop(wire);
    (&mut port.serving).await.unwrap().unwrap();
    assert_eq!(port.stats.connections(), 0);
}

/// Most client libraries check whether the connection has been closed before they send the next
/// request. Such a client never sends a request that a stopping node leaves unanswered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_answers_every_request_of_a_busy_client() {
    let (_cluster, mut port) = proxy().await;
    let mut clients = tokio::task::JoinSet::new();
    let mut first_replies = Vec::new();
    for client in 0..20 {
        let mut wire = Wire::connect(port.address).await;
        let (sender, first_reply) = tokio::sync::oneshot::channel::<()>();
        first_replies.push(first_reply);
        clients.spawn(async move {
            let mut sender = Some(sender);
            for request in 0_u64.. {
                // Some clients pipeline several requests.
                let requests = client % 3 + 1;
                wire.send(format!("SET {client} {request}\r\n").repeat(requests)).await;
                for _ in 0..requests {
                    let reply = wire.reply().await.expect("every request is answered");
                    assert_eq!(shown(&reply), "OK");
                }

                match wire.stream.try_read(&mut [0]) {
                    Ok(0) => return request,
                    Ok(_) => panic!("more replies than requests"),
                    Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock),
                }
                // Tell the test to start the shutdown only now, so that the check above cannot see
                // a closed connection in the first round.
                if let Some(sender) = sender.take() {
                    sender.send(()).expect("the test waits for it");
                }
            }
            0
        });
    }

    for first_reply in first_replies {
        first_reply.await.expect("every client gets a first reply");
    }

    port.shutdown.cancel();
    for requests in clients.join_all().await {
        assert!(requests > 0);
    }
    (&mut port.serving).await.unwrap().unwrap();
}
