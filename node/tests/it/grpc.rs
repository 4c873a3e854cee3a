//! Tests the gRPC port through real connections, backed by an in-memory cluster.

mod admin;
mod credentials;
mod fake;
mod memory_limit;
mod queues;
mod streams;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_dispatch::client_memory::ClientMemory;
use flin_node::api::auth::Auth;
use flin_node::api::grpc::{GrpcOptions, serve};
use flin_node::settings::Secret;
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{
    ConfigureRequest, ConfirmFormedRequest, GetClusterRequest, RebalanceSettings, RecoverRequest,
    RemoveMemberRequest, SetDrainingRequest, StepDownRequest, UpdateDrainingRequest,
    UpdateRebalanceRequest,
};
use flin_proto::keys::batch_request::{Write, write::Write as Body};
use flin_proto::keys::batch_response::result::Result as Outcome;
use flin_proto::keys::keys_client::KeysClient;
use flin_proto::keys::set_request::Condition;
use flin_proto::keys::{
    BatchRequest, CompareAndSetRequest, Consistency, DeleteRequest, GetManyRequest, GetRequest,
    IncrementRequest, ScanRequest, SetRequest,
};
use flin_storage::ids::ClusterId;
use flin_tls::{Connector, grpc_endpoint};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use crate::test_cluster::{
    ForwardOutcome, Layout, PARTITIONS, TestCluster, all_partitions, partition, wait_until,
};
use credentials::Credentials;
use fake::Fake;

const PASSWORD: &str = "hunter2";
/// The memory limit for all clients of the port.
const MEMORY_BYTES: u64 = 64 << 20;
/// The client's flow control window, which is how much of a reply it buffers before the test reads
/// any of it.
const WINDOW_BYTES: u32 = 64 << 10;
/// A stall timeout that is longer than any client in these tests stalls.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

type AuthenticatedChannel = InterceptedService<Channel, Credentials>;

struct TestServer {
    cluster: Arc<TestCluster>,
    node: Arc<Fake>,
    memory: Arc<ClientMemory>,
    channel: Channel,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl TestServer {
    async fn open() -> TestServer {
        TestServer::with_stall_timeout(STALL_TIMEOUT).await
    }

    /// Starts a server on node 2, so that its requests cross the network to the leaders on node 1.
    async fn on_follower(layout: Layout) -> TestServer {
        TestServer::start(layout, 2, STALL_TIMEOUT).await
    }

    /// Starts a server that disconnects a client once it has stalled for `stall`.
    async fn with_stall_timeout(stall: Duration) -> TestServer {
        TestServer::start(Layout::ONE_NODE, 1, stall).await
    }

    async fn start(layout: Layout, node_id: u64, stall: Duration) -> TestServer {
        let cluster = TestCluster::start(layout).await;
        let node = Arc::new(Fake { ready: Mutex::new(Ok(())), configured: Mutex::default() });

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let memory = ClientMemory::new(MEMORY_BYTES);
        let options = GrpcOptions {
            auth: Auth::standalone(Some(Secret::new(PASSWORD.to_owned()))),
            request_bytes_max: 1 << 20,
            connections_max: 2,
            routes: Default::default(),
            stall,
            memory: memory.clone(),
        };

        let stop = CancellationToken::new();
        let serving = serve(
            listener,
            cluster.node(node_id).services.clone(),
            node.clone(),
            node.clone(),
            options,
            stop.clone(),
        );
        let task = tokio::spawn(async move { serving.await.unwrap() });

        let endpoint = grpc_endpoint(&address.to_string(), Duration::from_secs(60)).unwrap();
        let endpoint = endpoint.initial_stream_window_size(WINDOW_BYTES);
        let channel = Connector::plain().channel(&endpoint).await.unwrap();
        TestServer { cluster, node, memory, channel, stop, task }
    }

    fn authenticated(&self) -> AuthenticatedChannel {
        InterceptedService::new(self.channel.clone(), Credentials(Some(PASSWORD)))
    }

    fn keys(&self) -> KeysClient<AuthenticatedChannel> {
        KeysClient::new(self.authenticated())
    }

    fn admin(&self) -> AdminClient<AuthenticatedChannel> {
        AdminClient::new(self.authenticated())
    }

    async fn close(self) {
        drop(self.channel);
        self.stop.cancel();
        self.task.await.unwrap();
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn set(key: &str, value: &str) -> SetRequest {
    SetRequest { key: bytes(key), value: bytes(value), ..Default::default() }
}

fn get(key: &str) -> GetRequest {
    GetRequest { key: bytes(key), ..Default::default() }
}

fn write(body: Body) -> Write {
    Write { write: Some(body) }
}

#[tokio::test]
async fn key_expires_after_its_ttl() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let request = SetRequest { ttl_ms: Some(1_000), ..set("k", "v") };
    assert!(keys.set(request).await.unwrap().into_inner().applied);
    let found = keys.get(get("k")).await.unwrap().into_inner();
    assert_eq!((found.found, &found.value[..], found.ttl_ms), (true, &b"v"[..], Some(1_000)));

    server.cluster.clock.advance_ms(1_000);
    let gone = keys.get(get("k")).await.unwrap().into_inner();
    assert_eq!((gone.found, gone.ttl_ms), (false, None));
    server.close().await;
}

#[tokio::test]
async fn many_keys_are_read_in_their_order_from_any_groups() {
    for layout in [Layout::ONE_GROUP, Layout::MANY_GROUPS] {
        let server = TestServer::on_follower(layout).await;
        let mut keys = server.keys();
        let names: Vec<_> = (0..60).map(|number| format!("k{}", number % 50)).collect();
        for name in names.iter().step_by(2) {
            keys.set(SetRequest { ttl_ms: Some(1_000), ..set(name, name) }).await.unwrap();
        }

        let request = |keys| GetManyRequest { keys, ..Default::default() };
        let found = keys.get_many(request(names.iter().map(|name| bytes(name)).collect())).await;
        let mut expected = Vec::new();
        for name in &names {
            expected.push(keys.get(get(name)).await.unwrap().into_inner());
        }
        assert_eq!(expected.iter().filter(|result| result.found).count(), 30);
        assert_eq!(found.unwrap().into_inner().results, expected);

        assert_eq!(keys.get_many(request(Vec::new())).await.unwrap().into_inner().results, []);
        keys.set(set("large", &"x".repeat(512 << 10))).await.unwrap();
        let large = |count| vec![bytes("large"); count];
        let mut client = keys.clone().max_decoding_message_size(usize::MAX);
        let at_limit = client.get_many(request(large(32))).await.unwrap().into_inner();
        assert_eq!(at_limit.results.len(), 32);

        let long_key = vec![bytes(&"k".repeat(100_000))];
        for wrong in [vec![bytes("k"); 10_001], long_key, large(33), large(200)] {
            let status = keys.get_many(request(wrong)).await.unwrap_err();
            assert_eq!(status.code(), Code::InvalidArgument);
        }
        drop((keys, client));
        server.close().await;
    }
}

#[tokio::test]
async fn write_has_no_effect_unless_its_conditions_hold() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let if_present = SetRequest { condition: Condition::IfPresent.into(), ..set("k", "x") };
    assert!(!keys.set(if_present).await.unwrap().into_inner().applied);
    let if_absent = SetRequest { condition: Condition::IfAbsent.into(), ..set("k", "v") };
    assert!(keys.set(if_absent.clone()).await.unwrap().into_inner().applied);
    assert!(!keys.set(if_absent).await.unwrap().into_inner().applied);

    let swap = |expected: Option<&str>, value: Option<&str>| CompareAndSetRequest {
        key: bytes("k"),
        expected: expected.map(bytes),
        value: value.map(bytes),
    };
    let refused = keys.compare_and_set(swap(None, Some("w"))).await.unwrap().into_inner();
    assert_eq!((refused.applied, refused.current), (false, Some(bytes("v"))));
    assert!(keys.compare_and_set(swap(Some("v"), None)).await.unwrap().into_inner().applied);
    assert!(!keys.get(get("k")).await.unwrap().into_inner().found);
    server.close().await;
}

#[tokio::test]
async fn counters_increment_and_a_non_numeric_value_is_a_failed_precondition() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let add = |key: &str, by| IncrementRequest { key: bytes(key), by };
    assert_eq!(keys.increment(add("n", 5)).await.unwrap().into_inner().value, 5);
    assert_eq!(keys.increment(add("n", -7)).await.unwrap().into_inner().value, -2);
    keys.set(set("text", "abc")).await.unwrap();
    let status = keys.increment(add("text", 1)).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert!(status.message().contains("not an integer"), "{status}");
    server.close().await;
}

#[tokio::test]
async fn batch_answers_every_write_in_order_over_all_partitions() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let names: Vec<String> = (0..40).map(|i| format!("key-{i}")).collect();
    let mut writes: Vec<Write> =
        names.iter().map(|name| write(Body::Set(set(name, "abc")))).collect();
    writes.push(write(Body::Increment(IncrementRequest { key: bytes("key-3"), by: 1 })));
    writes.push(write(Body::Increment(IncrementRequest { key: bytes("n"), by: 4 })));
    let to_delete = names.iter().take(30).map(|name| bytes(name)).chain([bytes("absent")]);
    writes.push(write(Body::Delete(DeleteRequest { keys: to_delete.collect() })));

    let results = keys.batch(BatchRequest { writes }).await.unwrap().into_inner().results;
    assert_eq!(results.len(), 43);
    let outcomes: Vec<Outcome> = results.into_iter().map(|r| r.result.unwrap()).collect();
    assert!(outcomes[..40].iter().all(|o| matches!(o, Outcome::Set(set) if set.applied)));
    assert!(matches!(&outcomes[40], Outcome::Refused(why) if why.contains("not an integer")));
    assert!(matches!(&outcomes[41], Outcome::Increment(n) if n.value == 4));
    assert!(matches!(&outcomes[42], Outcome::Delete(d) if d.deleted == 30));

    let rest = names.iter().map(|name| bytes(name)).collect();
    let deleted = keys.delete(DeleteRequest { keys: rest }).await.unwrap().into_inner().deleted;
    assert_eq!(deleted, 10);
    server.close().await;
}

#[tokio::test]
async fn transaction_writes_to_all_partitions_only_if_its_conditions_hold() {
    use flin_proto::keys::{TransactionRequest, transaction_request};

    let server = TestServer::open().await;
    let mut keys = server.keys();
    let increment =
        |i| write(Body::Increment(IncrementRequest { key: format!("key-{i}").into(), by: 1 }));

    for (expected, sum) in [(None, Some(1)), (None, None), (Some("7"), None), (Some("1"), Some(2))]
    {
        let conditions = vec![transaction_request::Condition {
            key: bytes("key-3"),
            expected: expected.map(bytes),
        }];
        let request = TransactionRequest { conditions, writes: (0..20).map(increment).collect() };
        let response = keys.transaction(request).await.unwrap().into_inner();
        assert_eq!(
            (response.applied, response.results.len()),
            (sum.is_some(), sum.map_or(0, |_| 20))
        );
        for result in response.results {
            assert!(matches!(result.result, Some(Outcome::Increment(n)) if Some(n.value) == sum));
        }
    }
    server.close().await;
}

#[tokio::test]
async fn exceeded_limits_are_reported_and_nothing_is_written() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let too_many = vec![write(Body::Set(set("k", "v"))); 10_001];
    let status = keys.batch(BatchRequest { writes: too_many }).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("10001 writes in one call, at most 10000"), "{status}");

    let long = SetRequest { key: vec![b'k'; 70_000].into(), ..set("", "v") };
    let writes = vec![write(Body::Set(set("k", "v"))), write(Body::Set(long.clone()))];
    let status = keys.batch(BatchRequest { writes }).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().starts_with("write 1: key exceeds"), "{status}");
    assert_eq!(keys.set(long).await.unwrap_err().code(), Code::InvalidArgument);

    let status = keys.set(SetRequest { ttl_ms: Some(0), ..set("k", "v") }).await.unwrap_err();
    assert!(status.message().contains("ttl_ms is 0"), "{status}");
    let status = keys.set(SetRequest { condition: 9, ..set("k", "v") }).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    let large = SetRequest { value: vec![0; 2 << 20].into(), ..set("k", "") };
    assert_eq!(keys.set(large).await.unwrap_err().code(), Code::OutOfRange);
    let scan = ScanRequest { limit: 10_001, ..Default::default() };
    assert_eq!(keys.scan(scan).await.unwrap_err().code(), Code::InvalidArgument);

    assert!(!keys.get(get("k")).await.unwrap().into_inner().found);
    server.close().await;
}

#[tokio::test]
async fn scan_walks_all_partitions_in_key_order_page_by_page() {
    let server = TestServer::open().await;
    let mut keys = server.keys();
    let mut expected = BTreeMap::new();
    for i in 0..500 {
        // Use a hash tag so that one partition holds far more than its share of the keys.
        let key = if i % 2 == 0 { format!("{i:03}") } else { format!("{i:03}{{same}}") };
        expected.insert(bytes(&key), bytes(&format!("value-{i}")));
        keys.set(set(&key, &format!("value-{i}"))).await.unwrap();
    }

    for limit in [1_000, 100, 7] {
        let mut seen = Vec::new();
        let mut from = Bytes::new();
        loop {
            let request = ScanRequest { from, limit, ..Default::default() };
            let page = keys.scan(request).await.unwrap().into_inner();
            assert!(page.pairs.len() <= limit as usize);
            seen.extend(page.pairs.into_iter().map(|pair| (pair.key, pair.value)));
            let Some(next) = page.next else { break };
            from = next;
        }
        assert!(seen.into_iter().eq(expected.clone()), "with pages of {limit}");
    }

    let part = ScanRequest { from: bytes("100"), to: bytes("102"), ..Default::default() };
    let page = keys.scan(part).await.unwrap().into_inner();
    let found: Vec<_> = page.pairs.iter().map(|pair| &pair.key[..]).collect();
    assert_eq!(found, [&b"100"[..], b"101{same}"]);
    assert_eq!(page.next, None);
    let backwards = ScanRequest { from: bytes("2"), to: bytes("1"), ..Default::default() };
    assert!(keys.scan(backwards).await.unwrap().into_inner().pairs.is_empty());
    server.close().await;
}

#[tokio::test]
async fn replicas_serve_reads_only_with_bounded_staleness() {
    let server = TestServer::on_follower(Layout::ONE_GROUP).await;
    let mut keys = server.keys();
    keys.set(set("k", "v")).await.unwrap();
    assert!(keys.get(get("k")).await.unwrap().into_inner().found);

    // From here on, only the local replica can answer. It may need a moment to find out how stale
    // it is.
    server.cluster.network.fail_requests(all_partitions(), ForwardOutcome::TryLater("busy".into()));
    let consistency: i32 = Consistency::BoundedStaleness.into();
    wait_until(async || {
        let local_read = keys.get(GetRequest { consistency, ..get("k") }).await;
        local_read.is_ok_and(|found| found.into_inner().found)
    })
    .await;
    wait_until(async || {
        let local_read = keys.scan(ScanRequest { consistency, ..Default::default() }).await;
        local_read.is_ok_and(|page| page.into_inner().pairs.len() == 1)
    })
    .await;
    assert_eq!(keys.get(get("k")).await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(keys.scan(ScanRequest::default()).await.unwrap_err().code(), Code::Unavailable);

    let status = keys.get(GetRequest { consistency: 9, ..get("k") }).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    server.close().await;
}

#[tokio::test]
async fn errors_describe_the_outcome() {
    let server = TestServer::on_follower(Layout::MANY_GROUPS).await;
    let mut keys = server.keys();
    let is_in_other_partition = |key: &String| partition(key) != partition("k");
    let other = (0..).map(|i| format!("o{i}")).find(is_in_other_partition).unwrap();

    server
        .cluster
        .network
        .fail_requests([partition("k")], ForwardOutcome::TryLater("no leader".into()));
    assert_eq!(keys.set(set("k", "v")).await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(keys.get(get("k")).await.unwrap_err().code(), Code::Unavailable);

    // Half of the batch is applied, so the error must not claim that the batch had no effect.
    let writes = vec![write(Body::Set(set("k", "v"))), write(Body::Set(set(&other, "v")))];
    let status = keys.batch(BatchRequest { writes }).await.unwrap_err();
    assert_eq!(status.code(), Code::Unknown);
    assert!(status.message().starts_with("1 of 2 partitions did their part"), "{status}");

    server.cluster.network.fail_requests(
        [partition("k")],
        ForwardOutcome::Unknown("no majority confirmed it".into()),
    );
    assert_eq!(keys.set(set("k", "v")).await.unwrap_err().code(), Code::Unknown);
    assert_eq!(keys.get(get("k")).await.unwrap_err().code(), Code::Unavailable);
    server.close().await;
}

#[tokio::test]
async fn unformed_cluster_reports_that_it_is_not_formed() {
    let server =
        TestServer::start(Layout { is_formed: false, ..Layout::ONE_NODE }, 1, STALL_TIMEOUT).await;
    let status = server.keys().set(set("k", "v")).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.message(), "the cluster is still forming; try again in a moment");
    server.close().await;
}

#[tokio::test]
async fn only_health_checks_work_without_the_password() {
    let server = TestServer::open().await;
    for credentials in [None, Some("guess")] {
        let channel = InterceptedService::new(server.channel.clone(), Credentials(credentials));
        let status = KeysClient::new(channel.clone()).get(get("k")).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated);
        let status = AdminClient::new(channel.clone()).get_cluster(GetClusterRequest {}).await;
        assert_eq!(status.unwrap_err().code(), Code::Unauthenticated);
        let listing = reflect(ServerReflectionClient::new(channel)).await;
        assert_eq!(listing.unwrap_err().code(), Code::Unauthenticated);
    }
    HealthClient::new(server.channel.clone()).check(HealthCheckRequest::default()).await.unwrap();
    server.close().await;
}

async fn reflect(
    mut client: ServerReflectionClient<AuthenticatedChannel>,
) -> Result<ServerReflectionResponse, Status> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let requests = tokio_stream::iter([request]);
    let mut responses = client.server_reflection_info(requests).await?.into_inner();
    Ok(responses.message().await?.unwrap())
}

#[tokio::test]
async fn reflection_lists_the_services() {
    let server = TestServer::open().await;
    let answer = reflect(ServerReflectionClient::new(server.authenticated())).await.unwrap();
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else {
        panic!("{answer:?}");
    };
    let names: Vec<_> = list.service.iter().map(|service| service.name.as_str()).collect();
    for name in ["flin.v1.Keys", "flin.admin.v1.Admin", "grpc.health.v1.Health"] {
        assert!(names.contains(&name), "{names:?}");
    }
    server.close().await;
}

#[tokio::test]
async fn health_matches_readiness() {
    let server = TestServer::open().await;
    let mut health = HealthClient::new(server.channel.clone());
    let of = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let status = |response: HealthCheckResponse| response.status();
    let check = health.check(of("")).await.unwrap().into_inner();
    assert_eq!(status(check), ServingStatus::Serving);
    let mut changes = health.watch(of("flin.v1.Keys")).await.unwrap().into_inner();
    assert_eq!(status(changes.message().await.unwrap().unwrap()), ServingStatus::Serving);

    *server.node.ready.lock().unwrap() = Err("catching up".into());
    assert_eq!(status(changes.message().await.unwrap().unwrap()), ServingStatus::NotServing);
    let check = health.check(of("flin.admin.v1.Admin")).await.unwrap().into_inner();
    assert_eq!(status(check), ServingStatus::Serving);
    assert_eq!(health.check(of("nonsense")).await.unwrap_err().code(), Code::NotFound);
    drop(changes);
    drop(health);
    server.close().await;
}
