//! Accepts a port's connections, with or without TLS, as the node's TLS mode allows.
//!
//! The first byte of a connection shows whether it uses TLS. If the port requires TLS, a plaintext
//! client receives an error in its own protocol. This module sends that error for RESP, while gRPC
//! and HTTP check each request with [`Origin::check`].

mod metrics;
mod port;
mod socket;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flin_tls::{Acceptor, Mode, NodeTls, PROOF_BYTE, Refusal, SharedSecret, Stream, is_handshake};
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

/// How long to wait when the system has run out of file descriptors for new connections.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The memory for a TLS connection's keys and read buffer. Its other buffers exist only while a
/// request or reply is in transit.
const TLS_CONNECTION_BYTES: u64 = 12 << 10;
/// The maximum number of connections on ports that have no setting for it.
pub(crate) const CONNECTIONS_MAX: usize = 10_000;

/// A listening port. A listener created from a [`TcpListener`] does not use TLS.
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

    /// Returns a receiver for the current TLS mode and its changes.
    pub(crate) fn modes(&self) -> watch::Receiver<Mode> {
        self.port.tls.modes()
    }

    /// Waits for the next connection. This method is cancel-safe.
    pub(crate) async fn accept(&self) -> Incoming {
        loop {
            match self.tcp.accept().await {
                Ok((tcp, address)) => {
                    // With Nagle's algorithm, a reply can wait 40 ms for the previous reply to be
                    // acknowledged.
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

    /// Returns a source of established connections. While `connections_max` connections are open or
    /// handshaking, new ones wait in the operating system's backlog.
    pub(crate) fn sockets(self, connections_max: usize) -> Sockets {
        let permits = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        Sockets {
            listener: self,
            permits,
            handshakes: JoinSet::new(),
            diversion: None,
            secret: None,
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(tcp: TcpListener) -> Listener {
        let tls = NodeTls::default();
        let metrics = TlsMetrics::default();
        Listener::new(tcp, PortKind::Resp, tls, &metrics, ClientMemory::new(0))
    }
}

/// A connection that has not completed its handshake yet.
pub(crate) struct Incoming {
    pub(crate) tcp: TcpStream,
    pub(crate) address: SocketAddr,
    port: Arc<Port>,
}

impl Incoming {
    /// Performs the TLS handshake if the client starts one. Returns `None` if the client
    /// disconnected or was rejected.
    pub(crate) async fn establish(self) -> Option<Socket> {
        let wants_tls = self.wants_tls().await?;
        let Incoming { tcp, address, port } = self;
        let origin =
            Origin { address, is_plain: !wants_tls, has_proven_secret: false, port: port.clone() };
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

    /// Performs the handshake in which both ends prove that they know `secret`. Returns `None` if
    /// the client disconnected or was rejected.
    pub(crate) async fn establish_with_secret(self, secret: &SharedSecret) -> Option<Socket> {
        let Incoming { tcp, address, port } = self;
        let stream = timeout(Acceptor::TIMEOUT, secret.accept(tcp)).await.ok()?.ok()?;
        let origin = Origin { address, is_plain: true, has_proven_secret: true, port };
        Some(Socket::new(stream, origin, None))
    }

    /// Moves the connection to the caller's runtime, which then receives its I/O events.
    pub(crate) fn into_current_runtime(self) -> io::Result<Incoming> {
        Ok(Incoming { tcp: TcpStream::from_std(self.tcp.into_std()?)?, ..self })
    }

    /// Returns the first byte without consuming it, or `None` if no byte arrives.
    async fn peek(&self) -> Option<u8> {
        let mut first = [0];
        timeout(Acceptor::TIMEOUT, self.tcp.peek(&mut first)).await.ok()?.ok()?;
        Some(first[0])
    }

    /// Peeks at the first byte and returns whether it starts a TLS handshake. Returns `None` if no
    /// byte arrives.
    async fn wants_tls(&self) -> Option<bool> {
        let mut first = [0];
        let peeked = match self.port.tls.mode() {
            Mode::Off => return Some(false),
            // Wait without a timeout, because plaintext Redis connection pools connect long before
            // they send their first command.
            Mode::Optional | Mode::Internal if self.port.kind.is_resp() => {
                self.tcp.peek(&mut first).await
            }
            _ => timeout(Acceptor::TIMEOUT, self.tcp.peek(&mut first)).await.ok()?,
        };
        (peeked.ok()? > 0).then(|| is_handshake(&first))
    }
}

/// A port's established connections. Each handshake runs in its own task, so that a slow handshake
/// does not delay the others.
pub(crate) struct Sockets {
    listener: Listener,
    permits: Arc<Semaphore>,
    handshakes: JoinSet<Option<Socket>>,
    diversion: Option<(&'static [u8], Arc<Accept>)>,
    secret: Option<SharedSecret>,
}

type Accept = dyn Fn(u8, Incoming) + Send + Sync;

impl Sockets {
    /// Diverts connections that start with one of `bytes` to `accept`, after consuming that byte.
    pub(crate) fn with_diversion(
        self,
        bytes: &'static [u8],
        accept: impl Fn(u8, Incoming) + Send + Sync + 'static,
    ) -> Self {
        Sockets { diversion: Some((bytes, Arc::new(accept))), ..self }
    }

    /// Lets clients without TLS prove that they know `secret`, if there is one.
    pub(crate) fn with_secret(self, secret: Option<SharedSecret>) -> Self {
        Sockets { secret, ..self }
    }

    /// Returns the connections as a stream, which is the form that tonic expects.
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
                    let secret = self.secret.clone();
                    self.handshakes.spawn(async move {
                        if let Some((bytes, accept)) = diversion
                            && bytes.contains(&incoming.peek().await?)
                        {
                            accept(incoming.tcp.read_u8().await.ok()?, incoming);
                            return None;
                        }

                        let socket = match secret {
                            Some(secret) if incoming.peek().await? == PROOF_BYTE => {
                                incoming.establish_with_secret(&secret).await?
                            }
                            _ => incoming.establish().await?,
                        };
                        Some(socket.with_permit(permit))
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
