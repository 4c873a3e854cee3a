//! The RESP server. It serves ordinary Redis clients on port 6380 and topology-aware clients on
//! port 6384.
//!
//! Each connection has its own task ([`connection`]), which decodes all received requests into a
//! [pipeline](flin_dispatch::pipeline) and sends the replies in request order, using as few socket
//! writes as possible. Only the [`commands`] that act on the connection or the node are defined
//! here.

mod access;
pub(crate) mod bursts;
mod client;
mod clients;
mod commands;
mod connection;
mod diagnostics;
pub(crate) mod monitor;
mod pause;
mod rates;
mod role;
mod session;
mod stale_reads;
mod stats;
mod subscriber;
mod tracking;
mod transaction;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use flin_commands::Mode;
use flin_dispatch::Services;
use flin_groups::clock::Clock;
use flin_groups::metrics::RaftMetrics;
use flin_resp::Limits;
use rustix::net::sockopt;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

pub(crate) use diagnostics::redaction::{may_see_recorded_key, redacted_words};
pub(crate) use diagnostics::report::diagnose;
pub(crate) use stats::percentile_us;
pub use stats::{CommandCounts, LATENCY_BOUNDS_US, LatencyCounts, Stats};

use crate::api::auth::Auth;
use crate::api::listener::{Incoming, Listener};
use crate::api::pubsub::Broker;
use crate::panics::essential;
use clients::Connections;
use flin_dispatch::client_memory::ClientMemory;
use rates::Rates;
use tracking::tracker::Tracker;

/// The options of a RESP port.
#[derive(Clone)]
pub struct RespOptions {
    /// How the port handles keys whose leader is another node.
    pub mode: Mode,
    /// The server name reported by HELLO.
    pub server_name: &'static str,
    /// The users, shared by all of a node's ports.
    pub auth: Arc<Auth>,
    /// The size limits for a single request.
    pub limits: Limits,
    /// The maximum number of clients on this port. Additional clients receive an error and are
    /// disconnected.
    pub connections_max: usize,
    /// How long a client that holds memory may stall without making progress. See
    /// [`flin_dispatch::client_memory::progress_timeout`].
    pub stall: Duration,
    /// The memory budget for requests and replies, shared by all of a node's ports.
    pub memory: Arc<ClientMemory>,
    /// The setting names and values reported by CONFIG GET. Contains no secrets.
    pub settings: Arc<Vec<(String, String)>>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The statistics counters, shared by all of a node's ports.
    pub stats: Arc<Stats>,
    /// The replication metrics reported by INFO.
    pub raft_metrics: RaftMetrics,
    /// The pub/sub broker, shared by all of a node's ports.
    pub broker: Arc<Broker>,
    /// The runtime for TLS handshakes. On an event loop, thousands of handshakes would block the
    /// loop's clients for seconds.
    pub handshakes: Handle,
}

impl RespOptions {
    /// Returns the mode name that HELLO and INFO report.
    fn redis_mode(&self) -> &'static str {
        if self.mode == Mode::Redirect { "cluster" } else { "standalone" }
    }
}

/// The state shared by all connections on a port.
struct Port {
    options: RespOptions,
    connections: Arc<Connections>,
    address: SocketAddr,
    /// Cancelled when the node stops.
    shutdown: CancellationToken,
    started: Instant,
    services: Arc<Services>,
    tracker: Arc<Tracker>,
    rates: Rates,
    /// Whether the cluster was recently demoted or a standby. Determining the role itself is too
    /// slow for every `PUBLISH`.
    may_be_closed: AtomicBool,
}

/// The minimum buffer space reserved for a read. Every connection may use this much for requests,
/// and this much for replies, without borrowing from the shared budget.
const INPUT_BYTES_MIN: usize = 16 << 10;

/// The TCP keep-alive settings: the idle time before the first probe, the interval between probes,
/// and the number of unanswered probes after which the connection is dropped.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 4;

/// How long a rejected client has to read the error message.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of connections being rejected concurrently. Further connections are dropped
/// without an error message.
const REFUSALS_MAX: usize = 64;

/// Serves clients on `listener` until `shutdown` is cancelled. It then stops accepting connections,
/// lets each connection finish its current requests, and returns once all connections are closed.
/// Dropping the future closes them immediately.
///
/// # Errors
/// Fails only if the listener's local address cannot be determined.
pub async fn serve(
    listener: impl Into<Listener>,
    services: Arc<Services>,
    options: RespOptions,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let listener = listener.into();
    let address = listener.local_addr()?;
    let connections = options.stats.add_port();
    let port = Arc::new(Port {
        options,
        connections,
        address,
        shutdown: shutdown.clone(),
        started: Instant::now(),
        services: services.clone(),
        tracker: Arc::default(),
        rates: Rates::default(),
        may_be_closed: AtomicBool::new(true),
    });

    let mut background = JoinSet::new();
    let tracker = port.tracker.clone();
    let requests = services.router().clone();
    background.spawn(essential(async move { tracker.run(requests).await }));
    background.spawn(essential(access::close_revoked(port.clone())));
    background.spawn(essential(role::close_subscribers(port.clone())));
    let measured = port.clone();
    background.spawn(async move { measured.rates.measure(&measured.options.stats).await });
    if port.options.mode == Mode::Proxy {
        commands::all_nodes::serve_peers(&port);
    }

    port.options.auth.started().await;
    accept(listener, port).await;

    background.shutdown().await;
    services.transactions().idle().await;
    Ok(())
}

/// Accepts connections until the node stops, then waits for all of them to close.
async fn accept(listener: Listener, port: Arc<Port>) {
    let mut connections = JoinSet::new();
    let mut refusals = JoinSet::new();
    let mut modes = listener.modes();
    let mut close_plain = port.shutdown.child_token();

    loop {
        let incoming = tokio::select! {
            biased;
            () = port.shutdown.cancelled() => break,
            Ok(()) = modes.changed() => {
                if *modes.borrow() == flin_tls::Mode::Required {
                    std::mem::replace(&mut close_plain, port.shutdown.child_token()).cancel();
                }
                continue;
            }
            Some(ended) = connections.join_next() => {
                report_panic(ended);
                continue;
            }
            Some(_) = refusals.join_next() => continue,
            incoming = listener.accept() => incoming,
        };

        if connections.len() < port.options.connections_max {
            connections.spawn(serve_client(port.clone(), incoming, close_plain.clone()));
        } else {
            port.options.stats.connections_refused.inc();
            if refusals.len() < REFUSALS_MAX {
                let refusal = tokio::time::timeout(REJECTION_TIMEOUT, reject_connection(incoming));
                refusals.spawn_on(refusal, &port.options.handshakes);
            }
        }
    }

    drop(listener);
    while let Some(ended) = connections.join_next().await {
        report_panic(ended);
    }
}

/// Serves a client. A plaintext connection is closed when `close_plain` is cancelled.
async fn serve_client(port: Arc<Port>, incoming: Incoming, close_plain: CancellationToken) {
    let peer = incoming.address;
    enable_keepalive(&incoming.tcp);

    let handshake = AbortOnDropHandle::new(port.options.handshakes.spawn(incoming.establish()));
    let established = tokio::select! {
        biased;
        established = handshake => established.ok().flatten(),
        () = port.shutdown.cancelled() => None,
    };
    let Some(socket) = established else { return };

    debug!(%peer, address = %port.address, "client connected");
    let close = if socket.is_plain() { &close_plain } else { &port.shutdown }.child_token();
    connection::run(port, socket, close).await;
}

/// Enables TCP keep-alive so that the kernel detects peers that vanish silently. An idle client may
/// stay connected indefinitely, but a dead client must not keep its connection slot.
fn enable_keepalive(stream: &TcpStream) {
    let prepared = sockopt::set_socket_keepalive(stream, true).and_then(|()| {
        sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES)
    });
    if let Err(error) = prepared {
        debug!(%error, "a socket option is not available");
    }
}

fn report_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a connection's task panicked; the connection is closed");
    }
}

async fn reject_connection(incoming: Incoming) -> io::Result<()> {
    let Some(mut socket) = incoming.establish().await else { return Ok(()) };
    socket.write_all(b"-ERR max number of clients reached\r\n").await?;
    socket.shutdown().await
}
