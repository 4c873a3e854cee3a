//! Accepts the connections of a port, with or without TLS as the mode of the node allows.
//!
//! The first byte of a connection tells which it is. A plain client of a node that requires TLS
//! gets an error in its own protocol: here for RESP, and for each request of gRPC and HTTP
//! ([`Origin::check`]).

mod metrics;
mod port;
mod socket;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flin_tls::{Acceptor, Mode, NodeTls, Refusal, Stream, is_handshake};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

pub(crate) use metrics::TlsMetrics;
pub(crate) use port::{Origin, PortKind};
pub(crate) use socket::Socket;

use flin_dispatch::client_memory::ClientMemory;
use port::{Port, resp_error};

/// How long to wait when the system has no descriptor left for another connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The keys and the read buffer of a TLS connection. Its other buffers exist only while a request
/// or reply passes.
const TLS_CONNECTION_BYTES: u64 = 12 << 10;
/// The most connections of the ports that have no setting for it.
pub(crate) const CONNECTIONS_MAX: usize = 10_000;

/// A listening port. One that is made from a [`TcpListener`] has no TLS.
pub struct Listener {
    tcp: TcpListener,
    port: Arc<Port>,
}

impl Listener {
    pub(crate) fn new(
        tcp: TcpListener,
        kind: PortKind,
        tls: NodeTls,
        metrics: &TlsMetrics,
        memory: Arc<ClientMemory>,
    ) -> Listener {
        Listener { tcp, port: Arc::new(Port::new(kind, tls, metrics.port(kind.name()), memory)) }
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    /// The TLS mode, and its changes.
    pub(crate) fn modes(&self) -> watch::Receiver<Mode> {
        self.port.tls.modes()
    }

    /// Waits for the next connection. It can be cancelled without losing one.
    pub(crate) async fn accept(&self) -> Incoming {
        loop {
            match self.tcp.accept().await {
                Ok((tcp, address)) => {
                    // With Nagle's algorithm a reply may wait 40 ms for the acknowledgement of the
                    // one before.
                    let _ = tcp.set_nodelay(true);
                    return Incoming { tcp, address, port: self.port.clone() };
                }
                Err(error) => {
                    warn!(%error, port = self.port.kind.name(), "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Established connections. While `connections_max` are open or in their handshake, more wait
    /// in the system's queue.
    pub(crate) fn sockets(self, connections_max: usize) -> Sockets {
        let permits = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        Sockets { listener: self, permits, handshakes: JoinSet::new(), diversion: None }
    }
}

impl From<TcpListener> for Listener {
    fn from(tcp: TcpListener) -> Listener {
        let tls = NodeTls::default();
        let metrics = TlsMetrics::default();
        Listener::new(tcp, PortKind::Resp, tls, &metrics, ClientMemory::new(0))
    }
}

/// A connection before its handshake.
pub(crate) struct Incoming {
    pub(crate) tcp: TcpStream,
    pub(crate) address: SocketAddr,
    port: Arc<Port>,
}

impl Incoming {
    /// Does the handshake, if the client begins one. `None`: it left, or was refused.
    pub(crate) async fn establish(self) -> Option<Socket> {
        let wants_tls = self.wants_tls().await?;
        let Incoming { tcp, address, port } = self;
        let origin = Origin { address, is_plain: !wants_tls, port: port.clone() };
        let stream = if wants_tls {
            port.acceptor.accept(tcp).await.inspect_err(|refusal| origin.record(*refusal)).ok()?
        } else {
            Stream::Plain(tcp)
        };
        let admitted = if wants_tls && port.kind.is_for_clients() {
            port.memory.reserve_connection(TLS_CONNECTION_BYTES).map(Some).ok_or(Refusal::Memory)
        } else if port.kind.is_resp() && origin.lacks_tls() {
            Err(Refusal::Plain)
        } else {
            Ok(None)
        };
        match admitted {
            Ok(memory) => Some(Socket::new(stream, origin, memory)),
            Err(refusal) => {
                origin.record(refusal);
                Acceptor::refuse(stream, resp_error(refusal).as_bytes()).await;
                None
            }
        }
    }

    /// The same connection, whose events the runtime of the caller gets.
    pub(crate) fn into_current_runtime(self) -> io::Result<Incoming> {
        Ok(Incoming { tcp: TcpStream::from_std(self.tcp.into_std()?)?, ..self })
    }

    /// Reads the first byte if it is `prefix`, and returns whether it is; `None` if none comes.
    async fn take_prefix(&mut self, prefix: u8) -> Option<bool> {
        let mut first = [0];
        timeout(Acceptor::TIMEOUT, self.tcp.peek(&mut first)).await.ok()?.ok()?;
        if first == [prefix] {
            self.tcp.read_u8().await.ok()?;
        }
        Some(first == [prefix])
    }

    /// Looks at the first byte; `None` if none comes.
    async fn wants_tls(&self) -> Option<bool> {
        let mut first = [0];
        let peeked = match self.port.tls.mode() {
            Mode::Off => return Some(false),
            // Pools of plain Redis clients connect long before their first command.
            Mode::Optional if self.port.kind.is_resp() => self.tcp.peek(&mut first).await,
            _ => timeout(Acceptor::TIMEOUT, self.tcp.peek(&mut first)).await.ok()?,
        };
        (peeked.ok()? > 0).then(|| is_handshake(&first))
    }
}

/// The established connections of a port. Each handshake is a task, so that a slow one delays no
/// other.
pub(crate) struct Sockets {
    listener: Listener,
    permits: Arc<Semaphore>,
    handshakes: JoinSet<Option<Socket>>,
    diversion: Option<(u8, Arc<Accept>)>,
}

type Accept = dyn Fn(Incoming) + Send + Sync;

impl Sockets {
    /// Gives the connections that begin with `byte` to `accept` instead, without that byte.
    pub(crate) fn diverting(
        self,
        byte: u8,
        accept: impl Fn(Incoming) + Send + Sync + 'static,
    ) -> Self {
        Sockets { diversion: Some((byte, Arc::new(accept))), ..self }
    }

    /// The connections as tonic takes them.
    pub(crate) fn into_stream(self) -> impl futures::Stream<Item = io::Result<Socket>> {
        futures::stream::unfold(self, async |mut sockets| Some((Ok(sockets.next().await), sockets)))
    }

    async fn next(&mut self) -> Socket {
        loop {
            let accept = async {
                let permit = self.permits.clone().acquire_owned().await;
                (permit.expect("the semaphore is never closed"), self.listener.accept().await)
            };
            tokio::select! {
                biased;
                Some(ended) = self.handshakes.join_next() => if let Ok(Some(socket)) = ended {
                    return socket;
                },
                (permit, mut incoming) = accept => {
                    let diversion = self.diversion.clone();
                    self.handshakes.spawn(async move {
                        if let Some((byte, accept)) = diversion && incoming.take_prefix(byte).await? {
                            accept(incoming);
                            return None;
                        }
                        Some(incoming.establish().await?.holding(permit))
                    });
                }
            }
        }
    }
}

impl axum::serve::Listener for Sockets {
    type Io = Socket;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Socket, SocketAddr) {
        let socket = self.next().await;
        let address = socket.origin().address;
        (socket, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}
