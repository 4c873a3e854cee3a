//! Streams and topics over gRPC.

use std::io::Write as _;
use std::time::Duration;

use bytes::Bytes;
use flin_proto::keys::publish_request::{Entry, Producer};
use flin_proto::keys::streams_client::StreamsClient;
use flin_proto::keys::{
    Batch, CommitRequest, CreateTopicRequest, DeleteGroupRequest, DrainRequest, FetchRequest,
    Field, JoinRequest, LeaveRequest, ListTopicsRequest, PublishRequest, SeekGroupRequest,
    StreamSettings, TopicRequest, commit_request,
};
use lz4_flex::frame::FrameEncoder;
use prost::Message as _;
use tonic::Code;

use super::{TestServer, bytes, set};

fn entry(key: &str, value: &str) -> Entry {
    Entry { key: bytes(key), fields: vec![Field { name: bytes("n"), value: bytes(value) }] }
}

fn orders() -> TopicRequest {
    TopicRequest { name: bytes("orders") }
}

fn create(shards: u32) -> CreateTopicRequest {
    let settings = Some(StreamSettings { max_length: Some(500), ..Default::default() });
    CreateTopicRequest { name: bytes("orders"), shards, settings }
}

fn join(member: &str) -> JoinRequest {
    let group = "billing".into();
    let member = member.into();
    JoinRequest { topic: bytes("orders"), group, member, session_ms: 0, start: String::new() }
}

#[tokio::test]
async fn member_reads_published_entries_and_commits_its_position() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    let topic = streams.create_topic(create(3)).await.unwrap().into_inner();
    assert_eq!((topic.shards.len(), topic.has_groups), (3, true));
    assert_eq!(topic.settings.unwrap().max_length, Some(500));

    let publish = || PublishRequest {
        name: bytes("orders"),
        entries: (0..30).map(|n| entry(&format!("k{}", n % 5), &n.to_string())).collect(),
        producer: Some(Producer { name: bytes("shop"), sequence: 1 }),
        ..Default::default()
    };
    let places = streams.publish(publish()).await.unwrap().into_inner().places;
    assert!(places.iter().all(|place| !place.id.is_empty()));
    assert!(places.iter().zip(&places[5..]).all(|(earlier, later)| earlier.stream == later.stream));
    let again = streams.publish(publish()).await.unwrap().into_inner().places;
    assert!(again.iter().all(|place| place.id.is_empty()), "all of it was there");

    let shares = streams.join(join("ada")).await.unwrap().into_inner().shares;
    let mut positions = Vec::new();
    let mut read = 0;
    for share in &shares {
        let fetch = FetchRequest {
            stream: share.stream.clone(),
            after: share.position.clone(),
            ..Default::default()
        };
        let entries = streams.fetch(fetch).await.unwrap().into_inner().entries;
        read += entries.len();
        positions.push(commit_request::Position {
            shard: share.shard,
            generation: share.generation,
            id: entries.last().map(|entry| entry.id.clone()).unwrap_or_default(),
            release: false,
        });
    }
    assert_eq!(read, 30);
    let commit = CommitRequest { topic: bytes("orders"), group: "billing".into(), positions };
    assert_eq!(streams.commit(commit).await.unwrap().into_inner().good, [true; 3]);
    let groups = streams.list_groups(orders()).await.unwrap().into_inner().groups;
    assert!(groups[0].shards.iter().all(|shard| shard.lag == 0 && shard.owner == "ada"));
    let leave =
        LeaveRequest { topic: bytes("orders"), group: "billing".into(), member: "ada".into() };
    assert!(streams.leave(leave).await.unwrap().into_inner().left);

    let seek =
        SeekGroupRequest { topic: bytes("orders"), group: "billing".into(), start: "0".into() };
    let group = streams.seek_group(seek).await.unwrap().into_inner();
    assert_eq!(group.shards.iter().map(|shard| shard.lag).sum::<u64>(), 30);
    let delete = DeleteGroupRequest { topic: bytes("orders"), group: "billing".into() };
    assert!(streams.delete_group(delete).await.unwrap().into_inner().deleted);
    assert!(streams.delete_topic(orders()).await.unwrap().into_inner().deleted);
    assert_eq!(streams.get_topic(orders()).await.unwrap_err().code(), Code::NotFound);
    server.close().await;
}

#[tokio::test]
async fn waiting_fetch_receives_a_later_entry() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    let fetch = |wait_ms| FetchRequest { stream: bytes("log"), wait_ms, ..Default::default() };
    assert!(streams.fetch(fetch(1)).await.unwrap().into_inner().entries.is_empty());
    let mut fetcher = streams.clone();
    let waiting = tokio::spawn(async move { fetcher.fetch(fetch(60_000)).await });
    let publish =
        PublishRequest { name: bytes("log"), entries: vec![entry("", "1")], ..Default::default() };
    streams.publish(publish).await.unwrap();
    let entries = waiting.await.unwrap().unwrap().into_inner().entries;
    assert_eq!(entries[0].fields[0].value, bytes("1"));
    server.close().await;
}

#[tokio::test]
async fn waiting_fetch_fails_when_its_topic_is_deleted() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    streams.create_topic(create(1)).await.unwrap();
    let fetch = FetchRequest { stream: bytes("orders[0]"), wait_ms: 60_000, ..Default::default() };
    let mut fetcher = streams.clone();
    let mut waiting = Box::pin(fetcher.fetch(fetch));
    assert!(tokio::time::timeout(Duration::from_millis(500), &mut waiting).await.is_err());

    streams.delete_topic(TopicRequest { name: bytes("orders") }).await.unwrap();
    assert_eq!(waiting.await.unwrap_err().code(), Code::NotFound);
    server.close().await;
}

#[tokio::test]
async fn batch_is_encoded_and_decoded_with_the_protobuf_messages_of_the_service() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    let entries: Vec<_> = (0..5).map(|n| entry("ada", &n.to_string())).collect();
    let content = Batch { entries: entries.clone() }.encode_to_vec();
    let mut encoder = FrameEncoder::new(Vec::new());
    encoder.write_all(&content).unwrap();
    let frame = Bytes::from(encoder.finish().unwrap());

    let publish = |batch: &Bytes| PublishRequest {
        name: bytes("log"),
        batch: batch.clone(),
        ..Default::default()
    };
    let places = streams.publish(publish(&frame)).await.unwrap().into_inner().places;
    let [place] = &places[..] else { panic!("{places:?}") };

    let fetch = |batches, after: &str| FetchRequest {
        stream: bytes("log"),
        after: after.into(),
        batches,
        ..Default::default()
    };
    let found = streams.fetch(fetch(false, "")).await.unwrap().into_inner().entries;
    assert!(found.iter().map(|entry| &entry.fields).eq(entries.iter().map(|entry| &entry.fields)));
    assert_eq!(found[0].id, place.id);
    let rest = streams.fetch(fetch(true, &found[1].id)).await.unwrap().into_inner().entries;
    let [rest] = &rest[..] else { panic!("{rest:?}") };
    assert_eq!((&rest.id, rest.skip, &rest.batch), (&found[2].id, 2, &frame));

    let error = streams.publish(publish(&frame.slice(9..))).await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument, "{error}");
    let both = PublishRequest { entries, ..publish(&frame) };
    assert_eq!(streams.publish(both).await.unwrap_err().code(), Code::InvalidArgument);
    server.close().await;
}

#[tokio::test]
async fn entries_are_fetched_with_their_keys_from_a_topic_that_must_exist() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    let publish = || PublishRequest {
        name: bytes("orders"),
        entries: vec![entry("ada", "1"), entry("", "2")],
        must_exist: true,
        ..Default::default()
    };
    assert_eq!(streams.publish(publish()).await.unwrap_err().code(), Code::NotFound);
    streams.create_topic(create(1)).await.unwrap();
    streams.publish(publish()).await.unwrap();

    for batches in [false, true] {
        let fetch = FetchRequest { stream: bytes("orders[0]"), batches, ..Default::default() };
        let entries = streams.fetch(fetch).await.unwrap().into_inner().entries;
        assert_eq!(entries.into_iter().map(|entry| entry.key).collect::<Vec<_>>(), ["ada", ""]);
    }
    server.close().await;
}

#[tokio::test]
async fn draining_member_does_not_get_a_released_shard_back() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    streams.create_topic(create(1)).await.unwrap();
    let generation = streams.join(join("ada")).await.unwrap().into_inner().shares[0].generation;

    let JoinRequest { topic, group, member, .. } = join("ada");
    let drain = DrainRequest { topic: topic.clone(), group: group.clone(), member, cancel: false };
    assert!(streams.drain(drain).await.unwrap().into_inner().is_member);
    let positions =
        vec![commit_request::Position { generation, release: true, ..Default::default() }];
    streams.commit(CommitRequest { topic, group, positions }).await.unwrap();
    assert!(streams.join(join("ada")).await.unwrap().into_inner().shares.is_empty());
    server.close().await;
}

#[tokio::test]
async fn invalid_stream_requests_return_descriptive_errors() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    let code = |result: Result<_, tonic::Status>| result.map(drop).unwrap_err().code();
    assert_eq!(code(streams.create_topic(create(0)).await), Code::InvalidArgument);
    streams.create_topic(create(2)).await.unwrap();
    assert_eq!(code(streams.create_topic(create(3)).await), Code::FailedPrecondition);
    let nowhere = JoinRequest { topic: bytes("nowhere"), ..join("ada") };
    assert_eq!(streams.join(nowhere).await.unwrap_err().code(), Code::NotFound);
    let malformed = FetchRequest { stream: bytes("log"), after: "x".into(), ..Default::default() };
    assert_eq!(streams.fetch(malformed).await.unwrap_err().code(), Code::InvalidArgument);
    let mut keys = flin_proto::keys::keys_client::KeysClient::new(server.authenticated());
    keys.set(set("word", "value")).await.unwrap();
    let word = TopicRequest { name: bytes("word") };
    assert_eq!(code(streams.get_topic(word).await), Code::FailedPrecondition);
    server.close().await;
}

#[tokio::test]
async fn topics_are_listed_without_their_shards() {
    let server = TestServer::open().await;
    let mut streams = StreamsClient::new(server.authenticated());
    streams.create_topic(create(2)).await.unwrap();
    let listed = streams.list_topics(ListTopicsRequest {}).await.unwrap();
    assert_eq!(listed.into_inner().names, ["orders"]);
    server.close().await;
}
