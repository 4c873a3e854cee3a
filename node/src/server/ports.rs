//! Opens and serves a node's five ports.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flin_commands::Mode;
use flin_data::operation::VALUE_BYTES_MAX;
use flin_dispatch::transaction::Transactions;
use flin_dispatch::{Dependencies, Services};
use flin_groups::clock::Clock as _;
use flin_groups::routing::in_flight::InFlightBytes;
use flin_membership::answer::Responder;
use flin_proto::peer::peer_server::PeerServer;
use flin_resp::Limits;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::service::InterceptorLayer;
use tonic::transport::Server;
use tracing::{error, info};

use super::{Node, NodeContext, ServerError};
use crate::api::auth::{self, UserStore};
use crate::api::console::{self, Console, ConsoleSlot};
use crate::api::grpc::admin::AdminResult;
use crate::api::grpc::{self, GrpcOptions};
use crate::api::http;
use crate::api::listener::{CONNECTIONS_MAX, Listener, PortKind};
use crate::api::resp::{self, RespOptions};
use crate::bootstrap::Phase;
use crate::peer::administration::AdminHandler;
use crate::peer::backup::{BackupService, LocalReplicas, report_standby_progress};
use crate::peer::transport::inbox::Inbox;
use crate::peer::transport::link;
use crate::peer::transport::server::PeerService;
use crate::peer::transport::snapshot::{self, SnapshotReceiver};
use crate::peer::transport::{
    CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX,
    STREAM_WINDOW_BYTES,
};
use crate::{metrics, standalone};

/// The maximum number of pending connections, which the kernel may cap further. It is large because
/// all clients of a failed node reconnect at the same time, and a client that overflows the backlog
/// only retries after a second.
const LISTEN_BACKLOG: u32 = 4_096;
/// How long a client that holds memory may stall without making progress.
const CLIENT_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of arguments in one request.
const ARGUMENTS_MAX: usize = 1 << 20;
/// How long a stopping node may take to finish answering its clients.
const CLIENTS_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a node whose RESP ports are closed checks whether it is ready.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A node's running servers.
pub(super) struct Ports {
    servers: JoinSet<&'static str>,
    /// The RESP ports, while they are waiting for the node to become ready.
    closed: Option<RespPorts>,
    /// The task that forms a standalone node's cluster.
    forming: JoinSet<AdminResult<()>>,
}

/// Everything that is needed to open and serve the two RESP ports.
struct RespPorts {
    context: Arc<NodeContext>,
    services: Arc<Services>,
    options: [(PortKind, RespOptions); 2],
    loops: Handle,
    stop: CancellationToken,
}

impl RespPorts {
    fn open(self, servers: &mut JoinSet<&'static str>) -> Result<(), ServerError> {
        for (kind, options) in self.options {
            let listener = listen(kind, &self.context)?;
            let serving = resp::serve(listener, self.services.clone(), options, self.stop.clone());
            servers.spawn_on(run(kind.name(), serving), &self.loops);
        }
        self.context.readiness.set_resp_closed(false);
        Ok(())
    }
}

impl Ports {
    /// Waits until a server exits, which servers normally do only when they are told to. Meanwhile,
    /// opens the RESP ports once the node is ready, if they are still closed.
    pub(super) async fn failed(&mut self) -> ServerError {
        let ended = loop {
            tokio::select! {
                ended = self.servers.join_next() => break ended.expect("the servers were started"),
                Some(formed) = self.forming.join_next() => match formed {
                    Ok(Ok(())) => {}
                    Ok(Err(refusal)) => return ServerError::Forming(refusal.to_string()),
                    Err(panic) => return ServerError::Forming(panic.to_string()),
                },
                () = tokio::time::sleep(READY_POLL_INTERVAL), if self.closed.is_some() => {}
            }

            let is_ready =
                |closed: &mut RespPorts| closed.context.readiness.check_serving().is_ok();
            if let Some(closed) = self.closed.take_if(is_ready) {
                if let Err(error) = closed.open(&mut self.servers) {
                    return error;
                }
                // Tools that start Redis in a container wait for exactly these words.
                info!("Ready to accept connections");
            }
        };
        ServerError::Port(ended.unwrap_or("panicked"))
    }

    /// Waits until the servers have stopped, for at most [`CLIENTS_DRAIN_TIMEOUT`].
    pub(super) async fn drain(mut self) {
        let all = async { while self.servers.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(CLIENTS_DRAIN_TIMEOUT, all).await;
    }
}

/// Opens the HTTP port, which is served until the process exits. The console has no data until
/// [`open`] has filled the returned slot.
pub(super) fn open_http(context: &NodeContext) -> Result<ConsoleSlot, ServerError> {
    let settings = &context.settings;
    let listener = listen(PortKind::Http, context)?;

    let routes = http::routes(context.readiness.clone(), context.metrics.registry.clone());
    let routes =
        if settings.http_auth { auth::guard(routes, context.auth.clone()) } else { routes };
    let slot = ConsoleSlot::default();
    let routes = routes.merge(console::backlog::routes(slot.clone()));
    let routes = if settings.console { console::add_routes(routes, slot.clone()) } else { routes };
    let routes = http::with_tls_status(routes, settings.tls.clone(), &context.metrics.tls);

    context.http_tasks.spawn(run("HTTP", http::serve(listener, routes, context.stop_http.clone())));
    Ok(slot)
}

/// Opens all other ports of `node`. Peers are served until the process exits, and clients until
/// `stop_clients` is cancelled.
pub(super) fn open(node: &Node, console_slot: ConsoleSlot) -> Result<Ports, ServerError> {
    let settings = &node.settings;
    let peer = listen(PortKind::Peer, node)?;
    let rpc = listen(PortKind::Grpc, node)?;

    let engine = node.data.engine.clone();
    let log = node.data.log.clone();
    let replicas = LocalReplicas::new(
        node.router.clone(),
        engine,
        log,
        settings.log_budget_bytes,
        node.tasks.clone(),
        node.stop.clone(),
    );
    let services = Services::new(Dependencies {
        incarnation: rand::random(),
        router: node.router.clone(),
        clock: node.clock.clone(),
        messages: node.peers.broker.clone(),
        memory: node.metrics.client_memory.clone(),
        metrics: node.metrics.resp.transactions.clone(),
        transactions: Transactions::start(node.router.clone(), node.clock.clone()),
    });

    node.spawn_stoppable(serve_peers(node, peer, replicas.clone(), services.clone()));
    follow_users(node);
    node.spawn(report_standby_progress(node.cluster_view.clone(), node.data.engine.clone()));
    let broker = node.peers.broker.clone();
    let followed = services.clone();
    node.spawn(async move { broker.event_setting.follow(followed).await });

    let resp_ports = RespPorts {
        context: node.context.clone(),
        services: services.clone(),
        options: [
            (PortKind::Resp, resp_options(node, Mode::Proxy)),
            (PortKind::ClusterResp, resp_options(node, Mode::Redirect)),
        ],
        loops: node.threads.loops.handle.clone(),
        stop: node.stop_clients.clone(),
    };
    let mut ports = Ports { servers: JoinSet::new(), closed: None, forming: JoinSet::new() };
    if node.readiness.is_resp_closed() {
        ports.closed = Some(resp_ports);
    } else {
        resp_ports.open(&mut ports.servers)?;
    }

    let admin_handler = Arc::new(AdminHandler {
        name: settings.node_name.clone(),
        genesis: node.bootstrap.genesis.clone(),
        cluster_view: node.cluster_view.clone(),
        groups: node.groups.clone(),
        router: node.router.clone(),
        clock: node.clock.clone(),
        log: node.data.log.clone(),
        rebalance: node.metrics.rebalance.clone(),
        recovery: node.recovery.clone(),
        upgrade: node.upgrade.clone(),
        health: node.readiness.clone(),
        key_families: settings.key_families.clone(),
    });
    if settings.is_standalone && node.bootstrap.phase == Phase::Forming {
        let form = standalone::form(admin_handler.clone(), settings.bootstrap_file.clone());
        ports.forming.spawn(form);
    }

    let console = start_console(node, admin_handler.clone(), services.clone());
    console_slot.get_or_init(|| console.clone());

    let routes = BackupService::routes(
        replicas,
        node.peers.clone(),
        node.auth.clone(),
        node.clock.clone(),
        settings.key_families.is_some(),
    );
    let options = GrpcOptions {
        routes: routes.add_service(console.catalog_service()),
        auth: node.auth.clone(),
        request_bytes_max: settings.max_request_bytes,
        connections_max: settings.max_connections,
        stall: CLIENT_STALL_TIMEOUT,
        memory: node.metrics.client_memory.clone(),
    };
    let health = node.readiness.clone();
    let serving =
        grpc::serve(rpc, services, admin_handler, health, options, node.stop_clients.clone());
    ports.servers.spawn(run("gRPC", serving));
    Ok(ports)
}

/// Starts the console backend. It runs even if the web console is disabled, because `flin top`
/// needs it.
fn start_console(node: &Node, admin: Arc<AdminHandler>, services: Arc<Services>) -> Arc<Console> {
    node.spawn(metrics::load::measure(
        node.metrics.clone(),
        services.clone(),
        node.threads.loops.handle.clone(),
        node.cluster_view.clone(),
    ));
    Console::start(console::Dependencies {
        admin,
        services,
        auth: node.auth.clone(),
        peers: node.peers.clone(),
        metrics: node.metrics.clone(),
        cluster_id: node.bootstrap.genesis.cluster_id,
        peer_secret: node.settings.secrets.peer_secret.clone(),
        tasks: node.tasks.clone(),
        stop: node.stop_clients.clone(),
    })
}

fn follow_users(node: &Node) {
    let store = UserStore {
        cluster_view: node.cluster_view.clone(),
        router: node.router.clone(),
        peers: node.peers.clone(),
        clock: node.clock.clone(),
    };
    node.spawn(auth::follow(node.auth.clone(), store));
}

pub(super) fn listen(kind: PortKind, context: &NodeContext) -> Result<Listener, ServerError> {
    let NodeContext { settings, metrics, .. } = context;
    let address = match kind {
        PortKind::Resp => settings.resp_address,
        PortKind::Grpc => settings.grpc_address,
        PortKind::Http => settings.http_address,
        PortKind::Peer => settings.peer_address,
        PortKind::ClusterResp => settings.cluster_resp_address,
    };
    let failed = |source| ServerError::Listen { port: kind.name(), address, source };
    let tcp = bind(address).map_err(failed)?;
    Ok(Listener::new(tcp, kind, settings.tls.clone(), &metrics.tls, metrics.client_memory.clone()))
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

async fn run<E: std::error::Error>(
    name: &'static str,
    serving: impl Future<Output = Result<(), E>>,
) -> &'static str {
    if let Err(error) = serving.await {
        error!(%error, server = name, "a server failed");
    }
    name
}

fn resp_options(node: &Node, mode: Mode) -> RespOptions {
    RespOptions {
        mode,
        server_name: if node.settings.identify_as_redis { "redis" } else { "flin" },
        auth: node.auth.clone(),
        limits: Limits {
            request_bytes_max: node.settings.max_request_bytes,
            bulk_bytes_max: VALUE_BYTES_MAX,
            arguments_max: ARGUMENTS_MAX,
            ..Limits::default()
        },
        connections_max: node.settings.max_connections,
        stall: CLIENT_STALL_TIMEOUT,
        memory: node.metrics.client_memory.clone(),
        settings: Arc::new(config_get_settings(node)),
        clock: node.clock.clone(),
        broker: node.peers.broker.clone(),
        stats: node.metrics.resp.clone(),
        raft_metrics: node.metrics.core.clone(),
        handshakes: Handle::current(),
    }
}

/// Returns the settings that CONFIG GET reports: the names that Redis clients ask for, followed by
/// all of this node's settings.
fn config_get_settings(node: &Node) -> Vec<(String, String)> {
    let limit = node.settings.evict_above_bytes;
    let known_to_redis: [(&str, String); 7] = [
        ("appendfsync", "always".into()),
        ("appendonly", "yes".into()),
        ("maxclients", node.settings.max_connections.to_string()),
        ("maxmemory", limit.unwrap_or(0).to_string()),
        ("maxmemory-policy", limit.map_or("noeviction", |_| &node.settings.eviction_policy).into()),
        ("proto-max-bulk-len", VALUE_BYTES_MAX.to_string()),
        ("save", String::new()),
    ];
    let mut shown: Vec<_> = known_to_redis.map(|(name, value)| (name.to_owned(), value)).into();
    shown.extend(node.settings.listing());
    shown
}

fn serve_peers(
    node: &Node,
    listener: Listener,
    replicas: Arc<LocalReplicas>,
    services: Arc<Services>,
) -> impl Future<Output = ()> + use<> {
    let view = node.cluster_view.clone();
    let reserve = node.settings.disk_reserve_bytes;
    let data_dir = node.settings.data_dir.clone();
    let free_bytes = move || {
        super::disk_space::free_for_snapshots(&data_dir, reserve, view.disk(view.node()).is_short)
    };

    let unread = InFlightBytes::new(node.metrics.client_memory.bytes_max() / 2);
    let inbox = Inbox { groups: node.groups.clone(), unread };
    let links = node.peers.links.clone();
    let groups = node.groups.clone();
    let snapshots = SnapshotReceiver::new(
        node.data.engine.clone(),
        Arc::new(move |input| groups.send_blocking(input)),
        Arc::new(free_bytes),
        snapshot::Limits::default(),
        node.tasks.clone(),
        node.stop.clone(),
    );

    let service = PeerService {
        peers: node.peers.clone(),
        stats: node.metrics.resp.clone(),
        services,
        inbox,
        responder: Responder {
            cluster_view: node.cluster_view.clone(),
            groups: node.groups.clone(),
            router: node.router.clone(),
            clock: node.clock.clone(),
            address_book: node.network.address_book.clone(),
            started_ms: node.clock.monotonic_ms(),
        },
        snapshots: Arc::new(snapshots),
        clock: node.clock.clone(),
        recovery: node.recovery.clone(),
        upgrade: node.upgrade.clone(),
        founded_again: node.founded_again.clone(),
    };
    let service = PeerServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let credentials = node.peers.credentials.clone();
    let secret = credentials.dialer.shared_secret();
    let replicas = replicas.peer_service(credentials.clone());
    let stop = node.stop.clone();

    async move {
        let server = Server::builder()
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(flin_tls::FRAME_BYTES_MAX)
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
            .layer(InterceptorLayer::new(move |request| credentials.authenticate(request)))
            .add_service(service)
            .add_service(replicas);
        let incoming = listener.sockets(CONNECTIONS_MAX).with_secret(secret);
        let accept_link = move |first, incoming| links.accept(first, incoming);
        let incoming = incoming.with_diversion(link::FIRST_BYTES, accept_link).into_stream();
        run("peer", server.serve_with_incoming_shutdown(incoming, stop.cancelled_owned())).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    #[tokio::test]
    async fn hundreds_of_clients_connect_before_the_first_is_accepted() {
        let listener = bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let address = listener.local_addr().unwrap();

        let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(10));
        let clients: io::Result<Vec<_>> = (0..300).map(connect).collect();
        assert_eq!(clients.unwrap().len(), 300);
    }
}
