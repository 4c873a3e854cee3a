//! A connection to a RESP server that sends one request at a time.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use futures::stream::{BoxStream, unfold};
use futures::{FutureExt, StreamExt};
use redis::{Cmd, RedisResult, Value, parse_redis_value_async};
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::credentials::Credentials;
use super::reply::Reply as _;
use super::stream::{Stream, wrap_in_tls};

/// Limits concurrent handshakes. If thousands ran concurrently, none would finish before its
/// timeout.
static CONNECTING: Semaphore = Semaphore::const_new(256);
/// How long the TLS handshake and the login may take.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long opening a TCP connection may take, including the name lookup.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The size of the read buffer.
const READ_BYTES: usize = 16 * 1024;

/// A connection with at most one request in flight. It must be dropped after a [`Fault`], because
/// the reply to an earlier request could still arrive.
pub struct Connection {
    requests: WriteHalf<Box<dyn Stream>>,
    replies: BoxStream<'static, RedisResult<Value>>,
    /// Whether the last reply was an error after which a node closes the connection.
    pub(super) has_ended: bool,
    pub(super) opened: Instant,
    /// The remote address, or `None` for a port-forward.
    pub(super) peer: Option<SocketAddr>,
}

/// The reason why a request got no reply.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// Nothing was sent.
    #[error("{0}")]
    Unsent(String),
    /// The request was sent in whole or in part, so it may have been executed.
    #[error("{0}")]
    Unanswered(String),
}

impl Connection {
    /// Connects to `address` (`host:port`), and authenticates if there is a password.
    ///
    /// # Errors
    /// Returns [`Fault::Unsent`] for any failure.
    pub async fn open(address: &str, credentials: &Credentials) -> Result<Self, Fault> {
        Self::open_at(address, None, credentials).await
    }

    /// Connects like [`Connection::open`], but skips the name lookup if `peer` is known.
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
        let stream = connect.await.context("timed out connecting")??;
        stream.set_nodelay(true)?;
        let peer = Some(stream.peer_addr()?);

        let (host, _) = address.rsplit_once(':').context("the address has no port")?;
        let log_in = async {
            let stream = wrap_in_tls(stream, host, credentials.ca.as_deref()).await?;
            Self::log_in(stream, credentials).await.map_err(anyhow::Error::msg)
        };
        Ok(Self { peer, ..timeout(LOGIN_TIMEOUT, log_in).await.context("timed out logging in")?? })
    }

    /// Creates a connection from an open stream, and authenticates if there is a password.
    ///
    /// # Errors
    /// Returns the server's error, or the reason why there was no reply.
    pub async fn log_in(
        stream: Box<dyn Stream>,
        credentials: &Credentials,
    ) -> Result<Self, String> {
        let (incoming, requests) = tokio::io::split(stream);
        let replies = parse_replies(BufReader::with_capacity(READ_BYTES, incoming));
        let mut connection =
            Self { requests, replies, has_ended: false, opened: Instant::now(), peer: None };

        if let Some(command) = credentials.auth_command() {
            let reply = connection.exchange(&encode(&command)).await?;
            if reply != Value::Okay {
                return Err(reply.error().unwrap_or_else(|| format!("AUTH returned {reply:?}")));
            }
        }
        Ok(connection)
    }

    /// Returns whether the server has closed the connection. Like most client libraries, the client
    /// checks this before it sends a request.
    pub fn is_closed(&mut self) -> bool {
        self.has_ended || self.replies.next().now_or_never().is_some()
    }

    /// Sends a request and waits up to `time_limit` for the reply.
    ///
    /// # Errors
    /// Returns [`Fault::Unanswered`] if the connection closes, the reply is malformed, or no reply
    /// arrives in time.
    pub async fn call(&mut self, parts: &[&[u8]], time_limit: Duration) -> Result<Value, Fault> {
        let request = encode(parts);
        self.send_raw(&request, time_limit).await
    }

    /// Sends raw bytes and waits for one reply. This is for input that no well-behaved client would
    /// send.
    ///
    /// # Errors
    /// Returns [`Fault::Unanswered`] in the same cases as [`Connection::call`].
    pub async fn send_raw(&mut self, bytes: &[u8], time_limit: Duration) -> Result<Value, Fault> {
        match timeout(time_limit, self.exchange(bytes)).await {
            Ok(answer) => answer.map_err(Fault::Unanswered),
            Err(_) => {
                Err(Fault::Unanswered(format!("no reply within {} ms", time_limit.as_millis())))
            }
        }
    }

    async fn exchange(&mut self, request: &[u8]) -> Result<Value, String> {
        self.requests.write_all(request).await.map_err(|e| e.to_string())?;
        self.requests.flush().await.map_err(|e| e.to_string())?;
        let reply = self.replies.next().await.expect("the reply stream never ends");
        let reply = reply.map_err(|e| e.to_string())?;

        self.has_ended = reply.error().is_some_and(|error| {
            error.starts_with("TRYAGAIN ") || error.starts_with("UNKNOWNOUTCOME ")
        });
        Ok(reply)
    }
}

fn encode(parts: &[&[u8]]) -> Vec<u8> {
    Cmd::new().arg(parts).get_packed_command()
}

/// Returns a stream of the server's replies, which yields errors once the server has closed the
/// connection. The stream holds the parser's state, so it can be polled without waiting for a
/// complete reply.
fn parse_replies(
    incoming: impl AsyncRead + Send + Unpin + 'static,
) -> BoxStream<'static, RedisResult<Value>> {
    let replies =
        unfold((Default::default(), incoming), |(mut decoder, mut incoming)| async move {
            let reply = parse_redis_value_async(&mut decoder, &mut incoming).await;
            Some((reply, (decoder, incoming)))
        });
    replies.boxed()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, DuplexStream, duplex};

    use super::*;

    const REPLIES: &[u8] =
        b"+OK\r\n-ERR no\r\n:-7\r\n$5\r\nhe\r\no\r\n$-1\r\n*2\r\n*1\r\n:1\r\n$0\r\n\r\n";

    /// Parses `bytes` in chunks of `piece_bytes`, and returns the replies up to the first error.
    async fn parsed(bytes: &'static [u8], piece_bytes: usize) -> Vec<Value> {
        let (incoming, mut server) = duplex(piece_bytes);
        let replies = parse_replies(incoming).scan((), |(), reply| std::future::ready(reply.ok()));
        tokio::join!(replies.collect(), async move { server.write_all(bytes).await }).0
    }

    async fn connect() -> (Connection, DuplexStream) {
        let (client, server) = duplex(READ_BYTES);
        let connection = Connection::log_in(Box::new(client), &Credentials::default()).await;
        (connection.expect("there is no password"), server)
    }

    #[tokio::test]
    async fn every_reply_type_is_parsed() {
        let mut replies = parsed(REPLIES, READ_BYTES).await;
        assert_eq!(replies.remove(1).error().as_deref(), Some("ERR no"));
        let bulk = |bytes: &[u8]| Value::BulkString(bytes.to_vec());
        let nested = Value::Array(vec![Value::Array(vec![Value::Int(1)]), bulk(b"")]);
        assert_eq!(replies, [Value::Okay, Value::Int(-7), bulk(b"he\r\no"), Value::Nil, nested]);
    }

    #[tokio::test]
    async fn replies_received_byte_by_byte_are_parsed_the_same() {
        assert_eq!(parsed(REPLIES, 1).await, parsed(REPLIES, READ_BYTES).await);
    }

    #[tokio::test]
    async fn invalid_input_is_rejected() {
        for bytes in [&b"?\r\n"[..], b"$x\r\n", b"$1\r\nabc", b"*99999999999\r\n", b"\r\n"] {
            assert_eq!(parsed(bytes, READ_BYTES).await, [], "{bytes:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn request_is_sent_once_and_its_outcome_is_unknown_without_a_reply() {
        let (mut connection, mut server) = connect().await;
        let answer = connection.call(&[b"GET", b""], LOGIN_TIMEOUT).await;
        assert!(matches!(answer, Err(Fault::Unanswered(_))), "{answer:?}");

        drop(connection);
        let mut sent = Vec::new();
        server.read_to_end(&mut sent).await.expect("the stream ends");
        assert_eq!(sent, b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n");
    }

    #[tokio::test]
    async fn connection_counts_as_closed_after_an_error_that_ends_it() {
        let (mut connection, mut server) = connect().await;
        server.write_all(b"-TRYAGAIN later\r\n").await.expect("there is room");
        connection.call(&[b"PING"], LOGIN_TIMEOUT).await.expect("there is a reply");
        assert!(connection.is_closed());
    }

    #[tokio::test]
    async fn closed_connection_is_noticed_before_a_request() {
        let (mut connection, mut server) = connect().await;
        assert!(!connection.is_closed());
        server.write_all(b"+OK\r\n").await.expect("there is room");
        assert_eq!(connection.call(&[b"PING"], LOGIN_TIMEOUT).await.ok(), Some(Value::Okay));

        drop(server);
        assert!(connection.is_closed());
    }
}
