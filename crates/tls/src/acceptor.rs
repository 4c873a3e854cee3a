//! The server side of handshakes, limited in number and time.

use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use crate::socket::Socket;
use crate::{NodeTls, Protocol, Refusal, Stream};

/// The handshakes of one port that may be in progress; more wait.
const HANDSHAKES_MAX: usize = 1_024;
/// How many of them compute keys and a signature before all other tasks have had a turn.
const HANDSHAKES_PER_TURN: usize = 4;
/// How long a refused client may take to read the alert.
const LINGER_TIME: Duration = Duration::from_millis(200);

/// Whether the first bytes of a connection are a TLS handshake. No request of RESP or HTTP begins
/// like one.
pub fn is_handshake(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x16)
}

/// Does the handshakes of one port.
#[derive(Debug)]
pub struct Acceptor {
    tls: NodeTls,
    protocol: Protocol,
    in_progress: Semaphore,
    computing: Semaphore,
}

impl Acceptor {
    /// How long a handshake may take, with the wait for its turn.
    pub const TIMEOUT: Duration = Duration::from_secs(10);

    /// The acceptor of a port that speaks `protocol`.
    pub fn new(tls: NodeTls, protocol: Protocol) -> Acceptor {
        let in_progress = Semaphore::new(HANDSHAKES_MAX);
        Acceptor { tls, protocol, in_progress, computing: Semaphore::new(HANDSHAKES_PER_TURN) }
    }

    /// Does a handshake with the current certificates.
    ///
    /// # Errors
    /// Why either side refused.
    pub async fn accept(&self, tcp: TcpStream) -> Result<Stream, Refusal> {
        // Boxed, so that the task of a connection does not keep these kilobytes for its whole life.
        timeout(Self::TIMEOUT, Box::pin(self.handshake(tcp))).await.map_err(|_| Refusal::Timeout)?
    }

    async fn handshake(&self, tcp: TcpStream) -> Result<Stream, Refusal> {
        let _in_progress = self.in_progress.acquire().await;
        let hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), Socket(tcp)).await;
        let hello = hello.map_err(|error| Refusal::of(&error))?;
        let rest = {
            let _computing = self.computing.acquire().await;
            tokio::task::yield_now().await;
            let current = self.tls.current();
            let certificates = current.certificates.as_ref().ok_or(Refusal::Off)?;
            hello.into_stream(certificates.server(self.protocol))
        };
        match rest.into_fallible().await {
            Ok(tls) => Ok(Stream::Tls(Box::new(tls.into()))),
            Err((error, Socket(tcp))) => {
                Acceptor::refuse(Stream::Plain(tcp), b"").await;
                Err(Refusal::of(&error))
            }
        }
    }

    /// Sends `message` and closes. Input is discarded for a moment: closing with unread input
    /// resets the connection, and the client might never see the message.
    pub async fn refuse(mut stream: Stream, message: &[u8]) {
        let close = async {
            stream.write_all(message).await?;
            stream.shutdown().await?;
            copy(&mut stream, &mut sink()).await
        };
        let _ = timeout(LINGER_TIME, close).await;
    }
}
