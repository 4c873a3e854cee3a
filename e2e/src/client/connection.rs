//! One connection to a RESP server, one request at a time.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use bytes::BytesMut;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::credentials::Credentials;
use super::resp::{self, Value};
use super::stream::{Stream, secure};

/// Limits the handshakes at the same time: of thousands, none would end before its timeout.
static CONNECTING: Semaphore = Semaphore::const_new(256);
/// How long the TLS handshake and the login may take.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long making a TCP connection may take, name lookup included.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// What is read at a time.
const READ_BYTES: usize = 16 * 1024;

/// A connection with at most one request in flight. After a [`Fault`] it must be dropped: an answer to an
/// earlier request could still arrive.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    pub(super) opened: Instant,
    /// The other end; none for a port-forward.
    pub(super) peer: Option<SocketAddr>,
    incoming: BytesMut,
    outgoing: Vec<u8>,
}

/// A request without an answer.
#[derive(Debug)]
pub(crate) enum Fault {
    /// Nothing was sent.
    Unsent(String),
    /// The request was sent, wholly or in part: it may have been done.
    Unanswered(String),
}

impl Connection {
    /// Connects to `address` (`host:port`) and names the password, if there is one.
    ///
    /// # Errors
    /// [`Fault::Unsent`], whatever went wrong.
    pub(crate) async fn open(address: &str, credentials: &Credentials) -> Result<Self, Fault> {
        Self::open_at(address, None, credentials).await
    }

    /// As [`Connection::open`], without a name lookup if the `peer` is known.
    pub(super) async fn open_at(
        address: &str,
        peer: Option<SocketAddr>,
        credentials: &Credentials,
    ) -> Result<Self, Fault> {
        let opened = Self::try_open(address, peer, credentials).await;
        opened.map_err(|why| Fault::Unsent(format!("{address}: {why:#}")))
    }

    async fn try_open(
        address: &str,
        peer: Option<SocketAddr>,
        credentials: &Credentials,
    ) -> anyhow::Result<Self> {
        let _permit = CONNECTING.acquire().await?;
        let target = peer.map_or_else(|| address.to_owned(), |peer| peer.to_string());
        let connect = timeout(CONNECT_TIMEOUT, TcpStream::connect(target));
        let stream = connect.await.context("no connection in time")??;
        stream.set_nodelay(true)?;
        let peer = Some(stream.peer_addr()?);
        let (host, _) = address.rsplit_once(':').context("the address has no port")?;
        let log_in = async {
            let stream = secure(stream, host, credentials.ca.as_deref()).await?;
            Self::log_in(stream, credentials).await.map_err(anyhow::Error::msg)
        };
        Ok(Self { peer, ..timeout(LOGIN_TIMEOUT, log_in).await.context("no login in time")?? })
    }

    /// Names the password on a stream that is already open, if there is one.
    ///
    /// # Errors
    /// The server's error, or why there was no answer.
    pub(crate) async fn log_in(
        stream: Box<dyn Stream>,
        credentials: &Credentials,
    ) -> Result<Self, String> {
        let (incoming, outgoing) = (BytesMut::with_capacity(READ_BYTES), Vec::new());
        let mut connection =
            Self { stream, opened: Instant::now(), peer: None, incoming, outgoing };
        if let Some(command) = credentials.auth_command() {
            match connection.exchange(&command).await? {
                reply if reply.is_ok() => {}
                Value::Error(why) => return Err(why),
                other => return Err(format!("AUTH was answered {other:?}")),
            }
        }
        Ok(connection)
    }

    /// Whether the server has closed the connection. Like most client libraries, a client looks before it sends a request.
    pub(crate) fn is_closed(&mut self) -> bool {
        self.stream.read(&mut [0]).now_or_never().is_some()
    }

    /// Sends a request and waits at most `time_limit` for its answer.
    ///
    /// # Errors
    /// [`Fault::Unanswered`] when the connection ended, spoke nonsense or kept silent.
    pub(crate) async fn call(
        &mut self,
        parts: &[&[u8]],
        time_limit: Duration,
    ) -> Result<Value, Fault> {
        match timeout(time_limit, self.exchange(parts)).await {
            Ok(answer) => answer.map_err(Fault::Unanswered),
            Err(_) => Err(Fault::Unanswered(format!("no answer in {} ms", time_limit.as_millis()))),
        }
    }

    /// Sends bytes as they are and waits for one reply: for what no proper client would send.
    ///
    /// # Errors
    /// [`Fault::Unanswered`] as in [`Connection::call`].
    pub(crate) async fn send_raw(
        &mut self,
        bytes: &[u8],
        time_limit: Duration,
    ) -> Result<Value, Fault> {
        let exchange = async {
            self.stream.write_all(bytes).await.map_err(|e| e.to_string())?;
            self.reply().await
        };
        match timeout(time_limit, exchange).await {
            Ok(answer) => answer.map_err(Fault::Unanswered),
            Err(_) => Err(Fault::Unanswered(format!("no answer in {} ms", time_limit.as_millis()))),
        }
    }

    async fn exchange(&mut self, parts: &[&[u8]]) -> Result<Value, String> {
        self.outgoing.clear();
        resp::encode(parts, &mut self.outgoing);
        self.stream.write_all(&self.outgoing).await.map_err(|e| e.to_string())?;
        self.reply().await
    }

    async fn reply(&mut self) -> Result<Value, String> {
        self.stream.flush().await.map_err(|e| e.to_string())?;
        loop {
            if let Some(value) = resp::take(&mut self.incoming)? {
                return Ok(value);
            }
            self.incoming.reserve(READ_BYTES);
            let read = self.stream.read_buf(&mut self.incoming).await;
            if read.map_err(|e| e.to_string())? == 0 {
                return Err("the server closed the connection".to_owned());
            }
        }
    }
}
