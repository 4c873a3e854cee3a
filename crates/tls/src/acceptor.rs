//! The server side of TLS handshakes, with limits on their concurrency and duration.

use std::time::Duration;

use rustls::server::ClientHello;
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use crate::configuration::MUTUAL;
use crate::socket::Socket;
use crate::{NodeTls, Protocol, Refusal, Stream};

/// The maximum number of concurrent handshakes on one port. Additional handshakes wait.
const HANDSHAKES_MAX: usize = 1_024;
/// The maximum number of handshakes that may compute their keys and signature before all other
/// tasks get a turn to run.
const HANDSHAKES_PER_TURN: usize = 4;
/// How long a rejected client is given to read the alert.
const LINGER_TIME: Duration = Duration::from_millis(200);

/// Returns whether the first bytes of a connection start a TLS handshake. No RESP or HTTP request
/// begins with the same byte.
pub fn is_handshake(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x16)
}

/// Performs the TLS handshakes for one port.
#[derive(Debug)]
pub struct Acceptor {
    tls: NodeTls,
    protocol: Protocol,
    in_progress: Semaphore,
    computing: Semaphore,
}

impl Acceptor {
    /// The time limit for a handshake, including the time that it waits for its turn.
    pub const TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates an acceptor for a port that speaks `protocol`.
    pub fn new(tls: NodeTls, protocol: Protocol) -> Acceptor {
        let in_progress = Semaphore::new(HANDSHAKES_MAX);
        Acceptor { tls, protocol, in_progress, computing: Semaphore::new(HANDSHAKES_PER_TURN) }
    }

    /// Performs a handshake using the current certificates.
    ///
    /// # Errors
    /// Returns the reason why either side rejected the connection.
    pub async fn accept(&self, tcp: TcpStream) -> Result<Stream, Refusal> {
        // Box the handshake so that the connection's task does not hold kilobytes of handshake
        // state for its entire lifetime.
        timeout(Self::TIMEOUT, Box::pin(self.handshake(tcp))).await.map_err(|_| Refusal::Timeout)?
    }

    async fn handshake(&self, tcp: TcpStream) -> Result<Stream, Refusal> {
        let _in_progress = self.in_progress.acquire().await;
        let local = tcp.local_addr().map_err(|error| Refusal::of(&error))?.ip();
        let hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), Socket(tcp)).await;
        let hello = hello.map_err(|error| Refusal::of(&error))?;

        // This step is CPU-intensive, so limit how many handshakes run it at a time, and let other
        // tasks run first.
        let rest = {
            let _computing = self.computing.acquire().await;
            tokio::task::yield_now().await;
            let current = self.tls.current();
            let certificates = current.certificates.as_ref().ok_or(Refusal::Off)?;
            let public = self.tls.public_for(hello.client_hello().server_name(), local);
            let protocol = self.protocol_for(&hello.client_hello());
            hello.into_stream(certificates.server(protocol, public.as_deref()))
        };

        match rest.into_fallible().await {
            Ok(tls) => Ok(Stream::Tls(Box::new(tls.into()))),
            Err((error, Socket(tcp))) => {
                Acceptor::refuse(Stream::Plain(tcp), b"").await;
                Err(Refusal::of(&error))
            }
        }
    }

    /// Returns the port's protocol, except for a gRPC client that asks for mutual TLS.
    fn protocol_for(&self, hello: &ClientHello<'_>) -> Protocol {
        let wants_mutual = hello.alpn().into_iter().flatten().any(|name| name == MUTUAL);
        if self.protocol == Protocol::Grpc && wants_mutual { Protocol::Peer } else { self.protocol }
    }

    /// Sends `message` and closes the connection. Input is briefly read and discarded, because
    /// closing a socket with unread input resets the connection, and the client might then never
    /// see the message.
    pub async fn refuse(mut stream: Stream, message: &[u8]) {
        let close = async {
            stream.write_all(message).await?;
            stream.shutdown().await?;
            copy(&mut stream, &mut sink()).await
        };
        let _ = timeout(LINGER_TIME, close).await;
    }
}
