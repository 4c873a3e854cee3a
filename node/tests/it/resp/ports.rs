//! RESP ports on the nodes of a test cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flin_commands::Mode;
use flin_dispatch::client_memory::ClientMemory;
use flin_meta::Change;
use flin_node::api::auth::Auth;
use flin_node::api::resp::{RespOptions, Stats, serve};
use flin_node::settings::Secret;
use flin_resp::Limits;
use flin_storage::ids::NodeId;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::test_cluster::{Layout, TestCluster};

/// A RESP port that shuts down when it is dropped, and keeps its cluster running until then.
pub struct Port {
    pub address: SocketAddr,
    pub stats: Arc<Stats>,
    pub shutdown: CancellationToken,
    pub serving: tokio::task::JoinHandle<std::io::Result<()>>,
    _stop: DropGuard,
    _cluster: Arc<TestCluster>,
}

pub fn password(text: &str) -> Arc<Auth> {
    Auth::standalone(Some(Secret::new(text.into())))
}

pub async fn open(cluster: &Arc<TestCluster>, node: u64, mode: Mode) -> Port {
    open_with(cluster, node, mode, |_| {}).await
}

/// Opens a port on `node`, letting `configure` adjust its options.
pub async fn open_with(
    cluster: &Arc<TestCluster>,
    node: u64,
    mode: Mode,
    configure: impl FnOnce(&mut RespOptions),
) -> Port {
    let node = cluster.node(node);
    let mut options = RespOptions {
        mode,
        server_name: "flin",
        auth: Auth::standalone(None),
        limits: Limits::default(),
        connections_max: 100,
        stall: Duration::from_secs(30),
        memory: node.memory.clone(),
        settings: Arc::new(vec![("max_request_bytes".into(), "32MiB".into())]),
        clock: cluster.clock.clone(),
        broker: node.broker.clone(),
        stats: Arc::new(Stats::default()),
        raft_metrics: node.metrics.clone(),
        handshakes: tokio::runtime::Handle::current(),
    };
    configure(&mut options);

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let stats = options.stats.clone();
    let shutdown = CancellationToken::new();
    let services = node.services.clone();
    let serving = tokio::spawn(serve(listener, services, options, shutdown.clone()));
    let _stop = shutdown.clone().drop_guard();
    Port { address, stats, shutdown, serving, _stop, _cluster: cluster.clone() }
}

/// Starts a single-node cluster and opens its equivalent of port 6380.
pub async fn proxy() -> (Arc<TestCluster>, Port) {
    proxy_with(|_| {}).await
}

/// Starts a cluster and a port like `proxy`, letting `configure` adjust the port's options.
pub async fn proxy_with(configure: impl FnOnce(&mut RespOptions)) -> (Arc<TestCluster>, Port) {
    let cluster = TestCluster::start(Layout::ONE_NODE).await;
    let port = open_with(&cluster, 1, Mode::Proxy, configure).await;
    (cluster, port)
}

/// Opens a port like `proxy`, but with a short timeout for stalled clients. Also returns the port's
/// client memory.
pub async fn proxy_with_stall_timeout() -> (Port, Arc<ClientMemory>) {
    let (cluster, port) = proxy_with(|options| options.stall = Duration::from_millis(50)).await;
    (port, cluster.node(1).memory.clone())
}

/// Starts a cluster and opens the equivalent of port 6380 on node 2, whose requests cross the
/// network to the leaders on node 1.
pub async fn follower(layout: Layout) -> (Arc<TestCluster>, Port) {
    let cluster = TestCluster::start(layout).await;
    let port = open(&cluster, 2, Mode::Proxy).await;
    (cluster, port)
}

/// Starts three nodes and opens the equivalent of port 6384 on each, advertised at its actual
/// address. Node `p % 3 + 1` leads partition `p`.
pub async fn cluster_ports() -> (Arc<TestCluster>, Vec<Port>) {
    let layout = Layout { leaders: [1, 2, 3, 1, 2, 3, 1, 2], ..Layout::MANY_GROUPS };
    let cluster = TestCluster::start(layout).await;
    let mut ports = Vec::new();
    for id in 1..=3 {
        let port = open(&cluster, id, Mode::Redirect).await;
        cluster.change(Change::DescribeMember {
            node: NodeId(id),
            peer_address: format!("node-{id}.example:6383"),
            client_address: port.address.to_string(),
            zone: String::new(),
        });
        ports.push(port);
    }
    (cluster, ports)
}
