//! The RESP server: Redis clients on port 6380, topology-aware ones on 6384.
//!
//! One task for each connection ([`connection`]) decodes everything that has arrived into one [`pipeline`]. [`commands`] turns
//! each request into operations. Those of one partition are executed together, all partitions at the same time, and the replies
//! are sent in the order of the requests with as few writes to the socket as possible.
//!
//! Nothing here repeats a write or guesses its outcome; [`errors`] maps what the cluster reports to error codes.

mod atomic;
mod blocking;
mod clients;
mod commands;
mod connection;
mod context;
mod errors;
mod exec;
mod execution;
mod list_move;
mod operation;
mod pending;
mod pipeline;
mod reply;
mod session;
mod stale_reads;
mod stats;
mod subscriber;
mod transaction;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::requests::Requests;
use flin_resp::{Limits, Protocol, Value};
use rustix::net::sockopt;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

pub use stats::{CommandCounts, LATENCY_BOUNDS_US, LatencyCounts, Stats};

use crate::client_memory::ClientMemory;
use crate::keyspace::atomic_reads::CommitCounts;
use crate::keyspace::executor::Executor;
use crate::keyspace::shard_counts::ShardCounts;
use crate::pubsub::Broker;
use crate::settings::Secret;
use clients::Connections;
use commands::scripting::Scripting;

/// What a port does with keys that another node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Port 6380: the command is forwarded to that node.
    Proxy,
    /// Port 6384: the client is redirected with MOVED, as in Redis Cluster. After READONLY a replica on this node serves
    /// reads.
    Redirect,
}

/// The options of a RESP port.
#[derive(Clone)]
pub struct RespOptions {
    /// What it does with keys that another node leads.
    pub mode: Mode,
    /// The password of clients; `None`: they need none.
    pub password: Option<Secret>,
    /// The limits of one request.
    pub limits: Limits,
    /// The most clients of this port; one more gets an error and is disconnected.
    pub connections_max: usize,
    /// How long a client that holds memory may make no progress; see [`crate::client_memory::progress_timeout`].
    pub stall: Duration,
    /// The memory for requests and replies; the ports of a node share it.
    pub memory: Arc<ClientMemory>,
    /// The reply of CONFIG GET: names and values, none of them secret.
    pub settings: Arc<Vec<(String, String)>>,
    /// The clock of TIME.
    pub clock: Arc<dyn Clock>,
    /// The counters; the ports of a node share them.
    pub stats: Arc<Stats>,
    /// Publish and subscribe; the ports of a node share it.
    pub broker: Arc<Broker>,
}

/// What all connections of a port share.
struct Port<R> {
    requests: R,
    options: RespOptions,
    connections: Connections,
    address: SocketAddr,
    /// Cancelled when the node stops.
    shutdown: CancellationToken,
    started: Instant,
    services: Arc<Services>,
}

/// What running commands use of a port.
struct Services {
    options: RespOptions,
    executor: Executor,
    scripting: Scripting,
    /// How many shards queues have.
    shard_counts: ShardCounts,
    commit_counts: CommitCounts,
}

/// The least room made for a read. Every connection has so much for requests, and for replies, without borrowing it.
const INPUT_BYTES_MIN: usize = 16 << 10;

/// How long to wait when the system has no descriptor left for another connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An idle connection is probed after this long, this often, and given up after this many probes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 4;

/// How long one who is turned away may take to read why.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// How many are being turned away at once; others are just dropped.
const REFUSALS_MAX: usize = 64;

/// Serves clients on `listener` until `shutdown`: then it accepts no more, lets each connection answer what
/// it has begun, and returns when all are closed. Dropping the future closes them at once.
///
/// # Errors
/// Only when the listener itself cannot tell its address.
pub async fn serve<R: Requests>(
    listener: TcpListener,
    requests: R,
    options: RespOptions,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let address = listener.local_addr()?;
    let connections = Connections::default();
    let services = Arc::new(Services {
        options: options.clone(),
        executor: Executor::start(requests.clone(), options.clock.clone()),
        scripting: Scripting::default(),
        shard_counts: ShardCounts::default(),
        commit_counts: CommitCounts::default(),
    });
    let transactions_ended = services.executor.ended();
    let port = Arc::new(Port {
        requests,
        options,
        connections,
        address,
        shutdown: shutdown.clone(),
        started: Instant::now(),
        services,
    });
    let mut connections = JoinSet::new();
    let mut refusals = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            Some(ended) = connections.join_next(), if !connections.is_empty() => {
                report_panic(ended);
                continue;
            }
            Some(_) = refusals.join_next(), if !refusals.is_empty() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn!(%error, %address, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        if connections.len() >= port.options.connections_max {
            port.options.stats.connection_refused();
            if refusals.len() < REFUSALS_MAX {
                refusals.spawn(turn_away(stream));
            }
            continue;
        }
        prepare(&stream);
        debug!(%peer, %address, "client connected");
        connections.spawn(connection::run(port.clone(), stream, peer, shutdown.child_token()));
    }
    drop(listener);
    while let Some(ended) = connections.join_next().await {
        report_panic(ended);
    }
    drop(port);
    transactions_ended.await;
    Ok(())
}

/// Sends replies at once, and lets the system notice a peer that vanished without a word: an idle client may
/// stay as long as it likes, a dead one must not keep its place.
fn prepare(stream: &TcpStream) {
    let prepared = stream.set_nodelay(true).and_then(|()| {
        sockopt::set_socket_keepalive(stream, true)?;
        sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(stream, KEEPALIVE_PROBES)?;
        Ok(())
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

async fn turn_away(mut stream: TcpStream) {
    let words = "ERR max number of clients reached";
    let mut out = bytes::BytesMut::new();
    Value::error(words).encode(Protocol::Resp2, &mut out);
    let _ = tokio::time::timeout(REFUSAL_TIME, stream.write_all(&out)).await;
}
