//! Tests how a node accounts for the memory of replies that a client is slow to read.

use std::time::Instant;

use flin_data::operation::Write;
use flin_groups::routing::requests::Requests;
use flin_proto::keys::GetResponse;
use tonic::Streaming;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

use super::*;

/// A value size that exceeds the flow control window of a [`TestServer`]'s client.
const VALUE_BYTES: usize = 8 * WINDOW_BYTES as usize;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Requests a value of [`VALUE_BYTES`] bytes and returns the reply unread.
async fn query(server: &TestServer) -> Streaming<GetResponse> {
    let write = Write::set("large", vec![b'x'; VALUE_BYTES]);
    let router = &server.cluster.node(1).router;
    router.write(partition("large"), vec![write]).await.expect("it is written");

    let mut client = Grpc::new(server.authenticated());
    client.ready().await.expect("the server is ready");
    let path = PathAndQuery::from_static("/flin.v1.Keys/Get");
    let codec = ProstCodec::<GetRequest, GetResponse>::default();
    let answer = client.server_streaming(Request::new(get("large")), path, codec).await;
    answer.expect("it is answered").into_inner()
}

/// Waits until the server has released all reserved memory.
async fn all_released(server: &TestServer) {
    let deadline = Instant::now() + TIMEOUT;
    while server.memory.reserved_bytes() > 0 {
        assert!(
            Instant::now() < deadline,
            "{} bytes are still reserved",
            server.memory.reserved_bytes()
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn reply_counts_against_memory_until_the_client_reads_it() {
    let server = TestServer::open().await;
    let mut answer = query(&server).await;
    let reserved = server.memory.reserved_bytes();
    assert!(reserved >= VALUE_BYTES as u64, "{reserved} bytes are reserved");
    let found = answer.message().await.expect("it comes").expect("it is there");
    assert_eq!(found.value.len(), VALUE_BYTES);
    all_released(&server).await;
    assert_eq!(server.memory.slow_clients(), 0);
}

#[tokio::test]
async fn client_that_reads_no_replies_is_disconnected() {
    let server = TestServer::with_stall_timeout(Duration::from_secs(1)).await;
    let mut answer = query(&server).await;
    all_released(&server).await;
    assert_eq!(server.memory.slow_clients(), 1);
    answer.message().await.expect_err("part of the reply never arrived");
}

#[tokio::test]
async fn request_fails_with_try_later_when_memory_is_exhausted() {
    let server = TestServer::open().await;
    let others = server.memory.reservation();
    others.try_resize(MEMORY_BYTES).expect("no other client holds any memory");
    let refused = server.keys().set(set("k", "v")).await.expect_err("there is no memory");
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    assert!(refused.message().ends_with("try later"), "{refused}");
    drop(others);
    assert!(!server.keys().get(get("k")).await.expect("there is memory").into_inner().found);
    assert_eq!(server.memory.refusals(), 1);
}
